package jsontree

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestEachAcceptedValueCanBeEmbedded(t *testing.T) {
	for depth, want := range map[int]bool{9_999: true, 10_000: false, 10_001: false} {
		text := []byte(strings.Repeat("[", depth) + strings.Repeat("]", depth))
		_, err := json.Marshal([]json.RawMessage{text})
		if accepted := Check(text) == nil; accepted != want || (accepted && err != nil) {
			t.Errorf("depth %d: accepted is %v, and embedding gives %v", depth, accepted, err)
		}
	}
}
