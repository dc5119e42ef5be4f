package schemas

import (
	"encoding/json"
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/internal/testing/effort"
)

// Values of random pieces must be as valid, and have the same schema, as without cutSchema.
func TestCutSchemaAgreesWithTheLibrary(t *testing.T) {
	random := rand.New(rand.NewPCG(uint64(effort.Seed(t)), 0))
	pick := func(from ...string) string { return from[random.IntN(len(from))] }
	type body struct{ Schema string }
	cuts := 0
	for range 5000 {
		value := pick(`{`, `{"id":1,`, `{"a\"schema":"x",`, `{"a":"{[\\",`, `{"metadata":{"schema":"inner"},`, `{"a":[{}],`, `{"a`) + `"schema":"`
		for range random.IntN(5) {
			value += pick("a", "é", `\"`, `\\`, `\/`, `\b`, `\f`, `\n`, `\r`, `\t`, "{", "}", `\u0041`, `\x`, "\xff", "\n", `\`)
		}
		value += pick(`"}`, `","deleted":true}`, `"`, ``)
		var want, got body
		wantErr := json.Unmarshal([]byte(value), &want)
		text, rest := cutSchema([]byte(value))
		err := json.Unmarshal(rest, &got)
		if text != "" {
			got.Schema, cuts = text, cuts+1
		}
		if (err == nil) != (wantErr == nil) || (err == nil && got != want) {
			t.Fatalf("%s: got %q, %v; want %q, %v", value, got, err, want, wantErr)
		}
	}
	if cuts < 500 {
		t.Errorf("only %d values took the short way", cuts)
	}
}
