package notation

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode"
)

// ParseSize parses a number of bytes such as 1000, 50MB or 1.5GiB, in upper or lower case.
func ParseSize(text string) (int64, error) {
	text = strings.ToLower(strings.TrimSpace(text))
	number := strings.TrimRightFunc(text, unicode.IsLetter)
	unit := map[string]float64{"": 1, "b": 1, "kb": 1e3, "mb": 1e6, "gb": 1e9, "tb": 1e12, "kib": 1 << 10,
		"mib": 1 << 20, "gib": 1 << 30, "tib": 1 << 40}[text[len(number):]]
	n, err := strconv.ParseFloat(strings.TrimSpace(number), 64)
	if err != nil || unit == 0 || n < 0 || n*unit > 1<<60 || (n > 0 && n*unit < 1) {
		return 0, errors.New("expected a number of bytes, such as 1000, 50MB or 2GiB")
	}
	return int64(n * unit), nil
}

// SettingValue converts a value with a unit to the plain number that brokers expect. That applies to
// settings whose name ends in .ms or .bytes. Other values are returned unchanged.
func SettingValue(name, text string) (string, error) {
	trimmed := strings.TrimSpace(text)
	if trimmed == "" || !unicode.IsDigit(rune(trimmed[0])) || !unicode.IsLetter(rune(trimmed[len(trimmed)-1])) {
		return text, nil
	}
	switch {
	case strings.HasSuffix(name, ".ms"):
		d, err := ParseSpan(trimmed)
		if err == nil && d > 0 && d.Milliseconds() == 0 {
			err = errors.New("expected at least one millisecond")
		}
		if err != nil {
			return "", fmt.Errorf("%s=%s: %w", name, text, err)
		}
		return strconv.FormatInt(d.Milliseconds(), 10), nil
	case strings.HasSuffix(name, ".bytes"):
		n, err := ParseSize(trimmed)
		if err != nil {
			return "", fmt.Errorf("%s=%s: %w", name, text, err)
		}
		return strconv.FormatInt(n, 10), nil
	}
	return text, nil
}
