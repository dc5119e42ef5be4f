package jsontree

import (
	"cmp"
	"strconv"
	"strings"
)

// A Decimal is the exact value of a JSON number: Digits times 10 to the power of Exponent. Equal
// numbers have equal Decimals. No operation takes time in proportion to the exponent.
type Decimal struct {
	Negative bool
	Digits   string // digits without zeros at either end; empty for 0
	Exponent int
}

// ParseDecimal reads a number such as -12.50 or 1e3. It reports false for any other text.
func ParseDecimal(text string) (Decimal, bool) {
	var d Decimal
	text, d.Negative = strings.CutPrefix(text, "-")
	if at := strings.IndexAny(text, "eE"); at >= 0 {
		// An exponent outside the range counts as the largest one.
		exponent, err := strconv.ParseInt(text[at+1:], 10, 30)
		if err != nil && (exponent == 0 || !isDigits(text[at+2:])) {
			return Decimal{}, false
		}
		text, d.Exponent = text[:at], int(exponent)
	}
	whole, fraction, _ := strings.Cut(text, ".")
	if whole == "" || !isDigits(whole) || !isDigits(fraction) {
		return Decimal{}, false
	}
	digits := strings.TrimLeft(whole+fraction, "0")
	if d.Digits = strings.TrimRight(digits, "0"); d.Digits == "" {
		return Decimal{}, true
	}
	d.Exponent += len(digits) - len(d.Digits) - len(fraction)
	return d, true
}

func isDigits(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return r < '0' || r > '9' })
}

// Decimal returns the value of a number. It reports false for other kinds.
func (v *Value) Decimal() (Decimal, bool) {
	if v.Kind() != Number {
		return Decimal{}, false
	}
	return ParseDecimal(v.text)
}

// IsInteger reports whether the number has no fraction.
func (d Decimal) IsInteger() bool { return d.Exponent >= 0 }

// Int64 returns the number, and reports whether it is an integer that fits.
func (d Decimal) Int64() (int64, bool) {
	if d.Exponent < 0 || len(d.Digits)+d.Exponent > 19 {
		return 0, false
	}
	text := "0" + d.Digits + strings.Repeat("0", d.Exponent)
	if d.Negative {
		text = "-" + text
	}
	n, err := strconv.ParseInt(text, 10, 64)
	return n, err == nil
}

// Sign returns -1, 0 or 1.
func (d Decimal) Sign() int {
	switch {
	case d.Digits == "":
		return 0
	case d.Negative:
		return -1
	}
	return 1
}

// Compare returns -1, 0 or 1 if d is below, equal to or above other.
func (d Decimal) Compare(other Decimal) int {
	if d.Sign() != other.Sign() {
		return cmp.Compare(d.Sign(), other.Sign())
	}
	return d.Sign() * cmp.Or(cmp.Compare(len(d.Digits)+d.Exponent, len(other.Digits)+other.Exponent), cmp.Compare(d.Digits, other.Digits))
}
