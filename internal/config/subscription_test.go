package config

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/wire"
)

func TestSubscriptionsThatCannotWorkAreRefused(t *testing.T) {
	for _, c := range []struct {
		name, value string
		code        wire.Code
		message     string
	}{
		{"interval", "1000", wire.InvalidRequest, "Unknown client metrics configuration: interval"},
		{"interval.ms", "99", wire.InvalidRequest, "Invalid value 99 for interval.ms, interval must be between 100 and 3600000 (1 hour)"},
		{"interval.ms", "3600001", wire.InvalidRequest, "Invalid value 3600001 for interval.ms"},
		{"interval.ms", "10s", wire.InvalidConfig, "Not a number of type INT"},
		{"metrics", "a,,b", wire.InvalidConfig, "must not be empty"},
		{"match", "client_id", wire.InvalidConfig, "Illegal client matching pattern: client_id"},
		{"match", "client_id=", wire.InvalidConfig, "Illegal"},
		{"match", "client_id=a=b", wire.InvalidConfig, "Illegal"},
		{"match", "user=a", wire.InvalidConfig, "Illegal"},
		{"match", "client_id=a)(b", wire.InvalidConfig, "Illegal"},
		{"match", "client_id=(?!test).*", wire.InvalidConfig, "without look-around"},
	} {
		if _, err := ParseSubscription(map[string]string{c.name: c.value}); !errors.Is(err, c.code) || !strings.Contains(err.Error(), c.message) {
			t.Errorf("%s=%s: %v, want %v and %q", c.name, c.value, err, c.code, c.message)
		}
	}
}

func TestAConditionMatchesTheWholeValue(t *testing.T) {
	s, err := ParseSubscription(map[string]string{"metrics": " b , a,b", "match": ` client_id = a|b.* , client_source_address=\Q10.0.0.1`})
	if err != nil || !slices.Equal(s.Metrics, []string{"b", "a"}) || s.Interval != 5*time.Minute {
		t.Fatalf("%+v, %v", s, err)
	}
	for id, want := range map[string]bool{"a": true, "billing": true, "ab": false, "xa": false, "a\n": false} {
		if s.Match[ClientID].MatchString(id) != want {
			t.Errorf("%q matches: %v", id, !want)
		}
	}
	if address := s.Match[ClientSourceAddress]; !address.MatchString("10.0.0.1") || address.MatchString("10.0.0.11") {
		t.Errorf("the address is matched by %s", address)
	}
}
