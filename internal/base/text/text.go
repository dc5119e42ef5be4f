// Package text formats numbers and compares names for messages to users.
package text

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Counted returns a number with its noun: "1 topic", "2 topics".
func Counted[N int | int64](n N, noun string) string {
	switch stem, endsWithY := strings.CutSuffix(noun, "y"); {
	case n == 1:
	case strings.HasSuffix(noun, "tch"): // batches, but epochs
		noun += "es"
	case endsWithY && strings.TrimRight(stem, "aeou") == stem: // queries, but days
		noun = stem + "ies"
	default:
		noun += "s"
	}
	return Thousands(int64(n)) + " " + noun
}

// Thousands returns a number with thousands separators.
func Thousands(n int64) string {
	s := fmt.Sprint(n)
	for i := len(s) - 3; i > 0 && s[i-1] != '-'; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// Size returns a number of bytes in the largest binary unit.
func Size(n int64) string {
	const units = "KMGT"
	if n < 1<<10 {
		return fmt.Sprintf("%d B", n)
	}
	f, i := float64(n)/(1<<10), 0
	for f >= 1023.95 && i < len(units)-1 {
		f, i = f/(1<<10), i+1
	}
	return fmt.Sprintf("%.1f %ciB", f, units[i])
}

// Ranges returns a list of numbers as ranges, such as 0-3,7.
func Ranges(numbers []int32) string {
	numbers = slices.Sorted(slices.Values(numbers))
	var b strings.Builder
	for i := 0; i < len(numbers); {
		j := i
		for j+1 < len(numbers) && numbers[j+1] == numbers[j]+1 {
			j++
		}
		if i > 0 {
			b.WriteByte(',')
		}
		fmt.Fprint(&b, numbers[i])
		if j > i {
			fmt.Fprintf(&b, "-%d", numbers[j])
		}
		i = j + 1
	}
	return b.String()
}

// Printable quotes a text that would move the cursor of a terminal or break a line. Names of
// groups, for example, can be any text.
func Printable(text string) string {
	if utf8.ValidString(text) && !strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return text
	}
	return strconv.Quote(text)
}

// NumbersOrDash formats a list of brokers, or "-" for an empty list.
func NumbersOrDash(list []int32) string {
	if len(list) == 0 {
		return "-"
	}
	return JoinNumbers(list)
}

// JoinNumbers formats numbers with commas between them.
func JoinNumbers(list []int32) string {
	var s []string
	for _, n := range list {
		s = append(s, strconv.Itoa(int(n)))
	}
	return strings.Join(s, ",")
}

// OrDash formats a number, or "-" for nil.
func OrDash(n *int64) string {
	if n == nil {
		return "-"
	}
	return strconv.FormatInt(*n, 10)
}
