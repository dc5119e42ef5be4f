package connect

import (
	"slices"
	"testing"
)

func TestParseRanges(t *testing.T) {
	for text, want := range map[string][]int32{"0": {0}, "0,2-5": {0, 2, 3, 4, 5}, " 7 , 1-1": {7, 1}} {
		if got, err := parseRanges(text); err != nil || !slices.Equal(got, want) {
			t.Errorf("parseRanges(%q) = %v, %v, want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "x", "-1", "3-1", "0-2147483647", "1,,2", "99999999999"} {
		if got, err := parseRanges(text); err == nil {
			t.Errorf("parseRanges(%q) = %d numbers, want an error", text, len(got))
		}
	}
}
