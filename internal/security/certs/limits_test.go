package certs

import (
	"bytes"
	"strings"
	"testing"
)

func TestAStoreWithoutAnEndIsRefused(t *testing.T) {
	if testing.Short() {
		t.Skip("it has a single goroutine")
	}
	s := Stores{TrustFile: "/dev/zero"}
	if _, err := s.Load(); err == nil || !strings.Contains(err.Error(), "64 MiB") {
		t.Errorf("got %v, want an error with the limit", err)
	}
}

// encoding/asn1 allocates a struct for each element of a list before it reads the first one.
func TestTheLengthOfAListIsLimited(t *testing.T) {
	for count, want := range map[int]error{maxElements: nil, maxElements + 1: errDamaged} {
		list := appendValue(nil, 0x30, bytes.Repeat([]byte{0x30, 0}, count))
		if err := unmarshal(list, new([]struct{})); err != want {
			t.Errorf("%d elements: got %v, want %v", count, err, want)
		}
	}
}
