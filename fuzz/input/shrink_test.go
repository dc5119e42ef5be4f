package input

import (
	"bytes"
	"reflect"
	"testing"
)

func TestShrinkKeepsOnlyTheCause(t *testing.T) {
	text := string(Append(nil, []any{byte(7), int64(-9), "some text", []byte("before the bug and after it")}))
	values, err := Parse(text, Types(text))
	if err != nil {
		t.Fatal(err)
	}
	got := Shrink(values, func(v []any) bool { return v[0] == byte(7) && bytes.Contains(v[3].([]byte), []byte("bug")) })
	if want := []any{byte(7), int64(0), "", []byte("bug")}; !reflect.DeepEqual(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
