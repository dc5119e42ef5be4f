package config

import (
	"strings"
	"testing"
)

func TestASingleVoterThatGrowsOpensNoPortWithoutProtection(t *testing.T) {
	for voter, want := range map[string]string{"localhost": "CONTROLLER://127.0.0.1:9093", "kafka": "without TLS and SASL"} {
		settings := []string{"controller.quorum.voters=1@" + voter + ":9093", "listeners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://:9093"}
		if alone, err := Load("", settings); err != nil || !MayGrow(alone) {
			t.Fatalf("%s, alone: %v", voter, err)
		}
		var got string
		if grown, err := LoadWith(Grown(nil), "", settings); err != nil {
			got = err.Error()
		} else if !MayGrow(grown) && len(grown.Ineffective()) == 0 {
			got = grown.ControllerListener().String()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s, grown: got %q, want %q", voter, got, want)
		}
	}
}
