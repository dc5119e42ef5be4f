package client

import (
	"testing"
	"time"
)

func TestParsePosition(t *testing.T) {
	now := time.UnixMilli(10_000_000)
	for text, want := range map[string]Position{
		"start": {atStart, 0}, "earliest": {atStart, 0}, "end": {beforeEnd, 0}, "latest": {beforeEnd, 0}, "7": {atOffset, 7}, "-7": {beforeEnd, 7},
		"-9223372036854775808": {beforeEnd, 9223372036854775807}, "@-10s": {atTime, 9_990_000}, "@5": {atTime, 5000}, "@1766431800": {atTime, 1766431800000}, "@1766431800123": {atTime, 1766431800123}, "@1969-12-31": {atTime, 0}, "@1970-01-01T00:00:01Z": {atTime, 1000}, "@1970-01-02": {atTime, 86_400_000},
	} {
		if got, err := ParsePosition(text, now); err != nil || got != want {
			t.Errorf("parsePosition(%q) = %v, %v, want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "+1", "soon", "@", "@10s", "@soon", "1.5"} {
		if got, err := ParsePosition(text, now); err == nil {
			t.Errorf("parsePosition(%q) = %v, want an error", text, got)
		}
	}
}
