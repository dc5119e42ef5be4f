package config

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/base/text"
)

// maxValue is the longest value of a setting, in bytes, as in Kafka. Secrets may be longer, because
// a list of trusted certificates is one.
const (
	maxValue  = 32767
	maxSecret = 4 << 20
)

// check returns an error if the value is not allowed. Blanks around the value are ignored.
func (s *Setting) check(text string) error {
	longest := maxValue
	if s.Type == Password {
		longest = maxSecret
	}
	if len(text) > longest {
		return fmt.Errorf("too long (got %d bytes, allowed %d)", len(text), longest)
	}
	text = strings.TrimSpace(text)
	if s.Support == Refused && !strings.EqualFold(text, s.Default) && (text != "" || !s.Null) {
		return fmt.Errorf("not supported: %s (got %q, allowed %q)", s.Why, text, s.Default)
	}
	if s.Name == cordon && mixesAllWithPaths(text) {
		return fmt.Errorf("* cannot be combined with other entries (got %q, allowed * or entries of log.dirs)", text)
	}
	switch s.Type {
	case Boolean:
		if !strings.EqualFold(text, "true") && !strings.EqualFold(text, "false") {
			return fmt.Errorf("not a boolean (got %q, allowed true or false)", text)
		}
	case Int, Short, Long:
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			return fmt.Errorf("not a whole number (got %q, allowed %s)", text, s.Allowed())
		}
		if n < s.Min || n > s.Max || (n == 0 && s.NonZero) {
			return fmt.Errorf("out of range (got %s, allowed %s)", text, s.Allowed())
		}
	case Double:
		f, err := parseDouble(text)
		if err != nil || f != f {
			return fmt.Errorf("not a number (got %q, allowed %s)", text, s.Allowed())
		}
		if (s.Min != minLong && f < float64(s.Min)) || (s.Max != maxLong && f > float64(s.Max)) {
			return fmt.Errorf("out of range (got %s, allowed %s)", text, s.Allowed())
		}
	case List:
		for _, item := range splitList(text) {
			if s.OneOf != nil && !slices.Contains(s.OneOf, item) {
				return fmt.Errorf("not an allowed value (got %q, allowed any of %s)", item, s.Allowed())
			}
		}
	case String:
		if _, _, bad := parseAddresses(text); s.Name == perAddress && bad != "" {
			return fmt.Errorf("not an address and a number (got %q, allowed address:number,host:number)", bad)
		}
		if s.OneOf != nil && (text != "" || !s.Null) && !slices.ContainsFunc(s.OneOf, func(one string) bool {
			return one == text || (s.AnyCase && strings.EqualFold(one, text))
		}) {
			return fmt.Errorf("not an allowed value (got %q, allowed %s)", text, s.Allowed())
		}
	}
	return nil
}

// nearest returns the value in force for an allowed number that Millrace does not support: the
// nearest supported one.
func (s *Setting) nearest(text string) string {
	n, err := strconv.ParseInt(text, 10, 64)
	switch {
	case err == nil && s.Least != 0 && n < s.Least:
		return strconv.FormatInt(s.Least, 10)
	case err == nil && s.Most != 0 && n > s.Most:
		return strconv.FormatInt(s.Most, 10)
	}
	return text
}

// parseDouble parses a number as Java does. Java allows the suffixes f and d.
func parseDouble(text string) (float64, error) {
	if n := len(text); n > 1 && strings.IndexByte("fFdD", text[n-1]) >= 0 && text[n-2] >= '.' && text[n-2] <= '9' {
		text = text[:n-1]
	}
	return strconv.ParseFloat(text, 64)
}

// Allowed describes the allowed values for messages and documents. It returns "" if every text is
// allowed.
func (s *Setting) Allowed() string {
	switch s.Type {
	case Boolean:
		return "true or false"
	case Int, Short, Long, Double:
		bound := func(n int64) string {
			if s.Type == Double && (n == minLong || n == maxLong) {
				return ""
			}
			return strconv.FormatInt(n, 10)
		}
		least := s.Min
		if s.Least != 0 {
			least = s.Least
		}
		limits := strings.TrimSpace(bound(least) + " ... " + bound(s.Max))
		if s.NonZero {
			limits += " except 0"
		}
		return limits
	}
	return strings.Join(s.OneOf, ", ")
}

// splitList splits a list at commas. \, stands for a comma in an element.
func splitList(text string) []string {
	var items []string
	var item strings.Builder
	for i := 0; i <= len(text); i++ {
		switch {
		case i == len(text) || text[i] == ',':
			if one := strings.TrimSpace(item.String()); one != "" {
				items = append(items, one)
			}
			item.Reset()
		case text[i] == '\\' && i+1 < len(text) && text[i+1] == ',':
			i++
			item.WriteByte(',')
		default:
			item.WriteByte(text[i])
		}
	}
	return items
}

// suggest returns the broker setting with the most similar name, or "".
func suggest(name string) string {
	if len(name) > 200 {
		return "" // no name, but a text without line ends
	}
	best, distance := "", max(2, len(name)/5)+1
	for i := range Broker {
		if d := text.Distance(name, Broker[i].Name, distance); d < distance {
			best, distance = Broker[i].Name, d
		}
	}
	return best
}
