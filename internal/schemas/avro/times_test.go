package avro

import (
	"testing"

	"github.com/millrace/millrace/internal/schemas/format/formattest"
)

func TestTimestampsOfDatabases(t *testing.T) {
	for logical, texts := range map[string][]string{
		"timestamp-millis": {"2026-01-31T19:30:00Z", "2026-01-31 19:30:00Z", "2026-01-31T19:30:00.000+0000", "2026-01-31 20:30:00+01",
			"2026-01-31 14:00:00 -0530", "2026-01-31 19:30:00 UTC", "2026-01-31t19:30z"},
		"local-timestamp-micros": {"2026-01-31T19:30:00", "2026-01-31 19:30:00.000000", "2026-01-31T19:30"},
	} {
		s := formattest.Parse(t, Type{}, `{"type":"long","logicalType":"`+logical+`"}`)
		want, _ := s.AppendPayload(nil, []byte(`"`+texts[0]+`"`), "")
		for _, text := range texts {
			if got, err := s.AppendPayload(nil, []byte(`"`+text+`"`), ""); err != nil || string(got) != string(want) {
				t.Errorf("%s gives %q, %v; want %q", text, got, err, want)
			}
		}
	}
	_, err := formattest.Parse(t, Type{}, `{"type":"long","logicalType":"timestamp-millis"}`).AppendPayload(nil, []byte(`"2026-01-31 19:30:00"`), "")
	formattest.Error(t, "a time without a zone", err, "is not a value such as")
}
