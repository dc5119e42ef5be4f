package fuzz

import (
	"encoding/json"
	"slices"

	otlp "go.opentelemetry.io/proto/slim/otlp/metrics/v1"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/node/diagnosis"
	"github.com/millrace/millrace/internal/node/telemetry"
	"github.com/millrace/millrace/wire/record"
)

// TelemetryPush decodes any metrics of a client. The values must survive the way to another node
// and give rows. OpenTelemetry's decoder for the whole message must find each series.
func TelemetryPush(t T, codec uint8, metrics []byte) {
	const maxBytes = 64 << 10
	codec %= uint8(record.Zstd) + 1
	end := budget(t, len(metrics), 200*maxBytes+16<<20) // the content, and the state of a codec
	d, err := telemetry.Decode(record.Codec(codec), metrics, maxBytes)
	end()
	var whole otlp.MetricsData
	valid := codec == 0 && len(metrics) <= maxBytes && proto.Unmarshal(metrics, &whole) == nil
	if err != nil {
		if valid {
			t.Fatalf("a valid push is refused: %v", err)
		}
		return
	}
	if d.Size > maxBytes || len(d.Series) > 500 {
		t.Fatalf("%d bytes and %d series are accepted", d.Size, len(d.Series))
	}
	parts := []diagnosis.Part{{Pushes: []diagnosis.Push{{Values: d.Values}}}}
	if _, err := json.Marshal([]any{parts, diagnosis.Join(parts), d.Series}); err != nil {
		t.Fatalf("the values have no form in JSON: %v", err)
	}
	if !valid {
		return
	}
	numbers := map[string][]float64{}
	for _, r := range whole.ResourceMetrics {
		for _, scope := range r.ScopeMetrics {
			for _, m := range scope.Metrics {
				for _, p := range slices.Concat(m.GetGauge().GetDataPoints(), m.GetSum().GetDataPoints()) {
					numbers[m.Name] = append(numbers[m.Name], p.GetAsDouble(), float64(p.GetAsInt()))
				}
			}
		}
	}
	for _, s := range d.Series {
		if !slices.Contains(numbers[s.Name], s.Value) {
			t.Fatalf("the push has no number %v of %q", s.Value, s.Name)
		}
	}
}
