package workloadflags

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/tools/workfile"
)

// Rate is the value of a flag for records a second, such as 500, 10k, 50k/s or 1.5M/s. 0 means no
// rate.
type Rate float64

func (*Rate) Type() string     { return "rate" }
func (r *Rate) String() string { return cli.ShortNumber(float64(*r)) }

func (r *Rate) Set(text string) error {
	number, factor := strings.TrimSuffix(text, "/s"), 1.0
	switch {
	case strings.HasSuffix(number, "k"), strings.HasSuffix(number, "K"):
		number, factor = number[:len(number)-1], 1e3
	case strings.HasSuffix(number, "M"):
		number, factor = number[:len(number)-1], 1e6
	}
	n, err := strconv.ParseFloat(number, 64)
	if err != nil || math.IsNaN(n) || n < 0 || n*factor > 1e9 {
		return fmt.Errorf("expected a number from 0 to 1000M, such as 500, 10k or 1.5M/s")
	}
	*r = Rate(n * factor)
	return nil
}

// load is the value of --rate: records a second, or bytes of values a second such as 5MB/s, or
// the word highest.
type load struct {
	Highest bool // the run searches its rate
	records Rate
	bytes   int64
}

func (*load) Type() string { return "rate" }

func (l *load) String() string {
	if l.Highest {
		return workfile.HighestRate
	}
	if l.bytes > 0 {
		return strconv.FormatInt(l.bytes, 10) + "B/s"
	}
	return l.records.String()
}

func (l *load) Set(text string) (err error) {
	*l = (load{Highest: strings.EqualFold(text, workfile.HighestRate)})
	if l.Highest {
		return nil
	}
	if size := strings.TrimSuffix(text, "/s"); strings.HasSuffix(size, "B") {
		l.bytes, err = parseBytes(size)
		return err
	}
	return l.records.Set(text)
}

// RateList is the value of a flag for several rates with commas between them.
type RateList []float64

func (*RateList) Type() string { return "rates" }

func (l *RateList) String() string {
	var all []string
	for _, r := range *l {
		all = append(all, strconv.FormatFloat(r, 'f', -1, 64))
	}
	return strings.Join(all, ",")
}

func (l *RateList) Set(text string) error {
	for one := range strings.SplitSeq(text, ",") {
		var r Rate
		if one = strings.TrimSpace(one); r.Set(one) != nil || r == 0 {
			return fmt.Errorf("%q is not a rate above 0; expected a list such as 500,5k,50k", one)
		}
		*l = append(*l, float64(r))
	}
	return nil
}

// byteUnits are the units of sizes. The first suffix that matches is used.
var byteUnits = []struct {
	suffix string
	bytes  float64
}{
	{"KiB", 1 << 10}, {"MiB", 1 << 20}, {"GiB", 1 << 30}, {"TiB", 1 << 40},
	{"kB", 1e3}, {"KB", 1e3}, {"MB", 1e6}, {"GB", 1e9}, {"TB", 1e12}, {"B", 1}, {"", 1},
}

func parseBytes(text string) (int64, error) {
	for _, u := range byteUnits {
		number, ok := strings.CutSuffix(text, u.suffix)
		if !ok {
			continue
		}
		n, err := strconv.ParseFloat(number, 64)
		if err != nil || math.IsNaN(n) || n < 0 || n*u.bytes > 1<<50 {
			break
		}
		return int64(n * u.bytes), nil
	}
	return 0, fmt.Errorf("expected a number of bytes, such as 1000, 64KiB or 2GiB")
}

// formatBytes returns the shortest exact notation of a size.
func formatBytes(n int64) string {
	for i := 3; i >= 0; i-- {
		if u := byteUnits[i]; n >= int64(u.bytes) && n%int64(u.bytes) == 0 {
			return fmt.Sprint(n/int64(u.bytes), u.suffix)
		}
	}
	return strconv.FormatInt(n, 10)
}

// byteCount is the value of a flag for a size in bytes.
type byteCount int64

func (*byteCount) Type() string     { return "bytes" }
func (b *byteCount) String() string { return formatBytes(int64(*b)) }

func (b *byteCount) Set(text string) error {
	n, err := parseBytes(text)
	*b = byteCount(n)
	return err
}

// valueSize is the value of a flag for the sizes of values, in the notation of bench.Spec, where
// numbers are bytes.
type valueSize string

func (*valueSize) Type() string     { return "size" }
func (s *valueSize) String() string { return string(*s) }

func (s *valueSize) Set(text string) error {
	kind, rest, named := strings.Cut(text, ":")
	switch {
	case !named:
		n, err := parseBytes(text)
		*s = valueSize(strconv.FormatInt(n, 10))
		return err
	case kind == "lognormal":
		median, sigma, _ := strings.Cut(rest, ":")
		n, err := parseBytes(median)
		if err != nil {
			return fmt.Errorf("median %s: %w", median, err)
		}
		*s = valueSize(fmt.Sprintf("lognormal:%d:%s", n, sigma))
	case kind == "file":
		*s = valueSize(text)
	default:
		return fmt.Errorf("expected bytes (1KiB), lognormal:MEDIAN:SIGMA or file:PATH")
	}
	return nil
}
