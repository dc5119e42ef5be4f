package avro

import (
	"encoding/hex"
	"errors"
	"fmt"
	"math/big"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/schemas/format"
	"github.com/millrace/millrace/internal/schemas/jsontree"
)

// logical is the logical type of a node. It is zero for an unknown or invalid one, which the
// specification says to ignore.
type logical struct {
	precision, scale int // precision is above 0 for a decimal
	isUUID           bool
	layout           string        // layout of package time; not empty for dates, times and timestamps
	unit             time.Duration // unit of the stored number
}

// maxDecimalDigits limits the conversion of a decimal, which takes quadratic time. It is the largest
// precision of a column of PostgreSQL.
const maxDecimalDigits = 1000

const (
	dateLayout  = "2006-01-02"
	clockLayout = "15:04:05"
	zoneLayout  = "Z07:00"
	day         = 24 * time.Hour
)

func logicalOf(n *node) logical {
	typ := n.source.Get("logicalType").Text()
	switch {
	case typ == "decimal" && (n.kind == kindBytes || n.kind == kindFixed):
		precision, _ := strconv.Atoi(n.source.Get("precision").Text()) // 0 is invalid
		scale, err := strconv.Atoi(n.source.Get("scale").Text())
		if (err == nil || n.source.Get("scale") == nil) && 0 <= scale && scale <= precision && precision <= maxDecimalDigits {
			return logical{precision: precision, scale: scale}
		}
	case typ == "uuid" && n.kind == kindFixed && n.size == 16:
		return logical{isUUID: true}
	case typ == "date" && n.kind == kindInt:
		return logical{layout: dateLayout, unit: day}
	case typ == "time-millis" && n.kind == kindInt:
		return logical{layout: clockLayout + ".000", unit: time.Millisecond}
	case typ == "time-micros" && n.kind == kindLong:
		return logical{layout: clockLayout + ".000000", unit: time.Microsecond}
	case n.kind == kindLong:
		typ, isLocal := strings.CutPrefix(typ, "local-")
		zone := zoneLayout
		if isLocal {
			zone = ""
		}
		switch start := dateLayout + "T" + clockLayout; typ {
		case "timestamp-millis":
			return logical{layout: start + ".000" + zone, unit: time.Millisecond}
		case "timestamp-micros":
			return logical{layout: start + ".000000" + zone, unit: time.Microsecond}
		case "timestamp-nanos":
			return logical{layout: start + ".000000000" + zone, unit: time.Nanosecond}
		}
	}
	return logical{}
}

func (l logical) isTimeOfDay() bool { return strings.HasPrefix(l.layout, clockLayout) }

// appendInteger appends an int or a long, as a date or a time if it is one.
func (l logical) appendInteger(dst []byte, n int64) []byte {
	const startOfYear0, startOfYear10000 = -62167219200, 253402300800
	if l.layout == "" || (l.isTimeOfDay() && (n < 0 || n >= int64(day/l.unit))) {
		return strconv.AppendInt(dst, n, 10)
	}
	seconds, nanos := n*int64(day/time.Second), int64(0)
	if l.unit != day {
		perSecond := int64(time.Second / l.unit)
		seconds, nanos = n/perSecond, n%perSecond*int64(l.unit)
	}
	t := time.Unix(seconds, nanos).UTC()
	if t.Unix() < startOfYear0 || t.Unix() >= startOfYear10000 {
		return strconv.AppendInt(dst, n, 10)
	}
	return append(t.AppendFormat(append(dst, '"'), l.layout), '"')
}

// parseTime returns the number that stands for a date or a time.
func (l logical) parseTime(text string) (int64, error) {
	// Without a fraction in the layout, Parse accepts one of any length.
	layout, _, _ := strings.Cut(l.layout, ".")
	if strings.HasSuffix(l.layout, zoneLayout) {
		layout += zoneLayout
	}
	t, err := time.Parse(layout, text)
	if err != nil {
		t, err = time.Parse(layout, format.StandardTimestamp(text))
	}
	if err != nil {
		example := time.Date(2026, 1, 31, 19, 30, 0, 0, time.UTC).Format(l.layout)
		return 0, fmt.Errorf("%s is not a value such as %q", format.Quote(text), example)
	}
	if l.unit == day {
		return t.Unix() / int64(day/time.Second), nil
	}
	if t.Nanosecond()%int(l.unit) != 0 {
		return 0, fmt.Errorf("%s is more exact than the unit of the field, which is %v", format.Quote(text), l.unit)
	}
	if l.isTimeOfDay() {
		t = t.AddDate(1970, 0, 0)
	}
	if l.unit == time.Nanosecond && !time.Unix(0, t.UnixNano()).Equal(t) {
		return 0, fmt.Errorf("%s is outside the years 1678 to 2262, which nanoseconds can express", format.Quote(text))
	}
	return t.Unix()*int64(time.Second/l.unit) + int64(t.Nanosecond())/int64(l.unit), nil
}

// appendDecimal appends a number in two's complement with the scale of the type.
func (l logical) appendDecimal(dst, b []byte) ([]byte, error) {
	if len(b) > maxDecimalDigits {
		return nil, fmt.Errorf("the decimal has %d bytes, and the limit is %d", len(b), maxDecimalDigits)
	}
	n := new(big.Int).SetBytes(b)
	if len(b) > 0 && b[0] >= 0x80 {
		n.Sub(new(big.Int).Lsh(big.NewInt(1), uint(8*len(b))), n)
		dst = append(dst, '-')
	}
	digits := n.String()
	digits = strings.Repeat("0", max(0, l.scale+1-len(digits))) + digits
	point := len(digits) - l.scale
	dst = append(dst, digits[:point]...)
	if l.scale > 0 {
		dst = append(append(dst, '.'), digits[point:]...)
	}
	return dst, nil
}

// decimalBytes returns the two's complement of a decimal. It has the size of n if that is a fixed.
func decimalBytes(n *node, v *jsontree.Value) ([]byte, error) {
	d, ok := jsontree.ParseDecimal(v.Text())
	if !ok {
		return nil, fmt.Errorf("a decimal must be a number such as 12.5, but is %s", v.Describe())
	}
	unscaled, zeros := new(big.Int), d.Exponent+n.logical.scale
	switch {
	case d.Sign() == 0:
	case zeros < 0:
		return nil, fmt.Errorf("%s has more digits after the point than the scale of %d allows", v.Describe(), n.logical.scale)
	case len(d.Digits)+zeros > n.logical.precision:
		return nil, fmt.Errorf("%s has more digits than the precision of %d allows", v.Describe(), n.logical.precision)
	default:
		unscaled.SetString(d.Digits+strings.Repeat("0", zeros), 10)
	}
	if d.Negative {
		unscaled.Sub(unscaled, big.NewInt(1)) // -x is the inverse of x-1
	}
	size := unscaled.BitLen()/8 + 1
	if n.kind == kindFixed {
		if size > n.size || n.size > maxDecimalDigits {
			return nil, fmt.Errorf("%s does not fit the precision of a decimal with %d bytes", v.Describe(), n.size)
		}
		size = n.size
	}
	b := unscaled.FillBytes(make([]byte, size))
	for i := 0; d.Negative && i < size; i++ {
		b[i] = ^b[i]
	}
	return b, nil
}

func appendUUID(dst, b []byte) []byte {
	return fmt.Appendf(dst, `"%x-%x-%x-%x-%x"`, b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}

func uuidBytes(text string) ([]byte, error) {
	b, err := hex.DecodeString(strings.ReplaceAll(text, "-", ""))
	if err != nil || len(b) != 16 {
		return nil, errors.New(format.Quote(text) + ` is not a uuid such as "123e4567-e89b-12d3-a456-426614174000"`)
	}
	return b, nil
}
