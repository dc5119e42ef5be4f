package config

import (
	"slices"
	"strconv"
	"strings"
	"testing"
)

func configWith(t *testing.T, settings ...string) *Config {
	t.Helper()
	c, err := Load("", settings)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// Each setting of a group takes its default from its broker setting, and is kept within the
// broker's limits.
func TestGroupsFollowTheBroker(t *testing.T) {
	if !slices.IsSortedFunc(groupSettings, func(a, b groupSetting) int { return strings.Compare(a.Name, b.Name) }) {
		t.Error("the settings are not sorted")
	}
	plain := configWith(t)
	for _, s := range groupSettings {
		if g := GroupOf(plain, nil); g.String(s.Name) != s.Default || g.IsSet(s.Name) {
			t.Errorf("%s is %q by default, and %q in its row", s.Name, g.String(s.Name), s.Default)
		}
		if s.broker != "" {
			other := strconv.FormatInt(parseWhole(s.Default)+1, 10)
			if g := GroupOf(configWith(t, s.broker+"="+other), nil); g.String(s.Name) != other || !g.IsSet(s.Name) {
				t.Errorf("%s is %s with %s=%s", s.Name, g.String(s.Name), s.broker, other)
			}
		}
		for limit, outwards := range map[string]int64{s.least: -1, s.most: 1} {
			if limit == "" {
				continue
			}
			at := plain.Int64(limit) - outwards
			c := configWith(t, limit+"="+strconv.FormatInt(at, 10))
			g := GroupOf(c, map[string]string{s.Name: strconv.FormatInt(at+outwards, 10)})
			if err := g.Check(); g.Int64(s.Name) != at || err == nil || !strings.Contains(err.Error(), strconv.FormatInt(at, 10)) {
				t.Errorf("%s is %d beyond %s=%d: %v", s.Name, g.Int64(s.Name), limit, at, err)
			}
		}
	}
}

func TestValuesOfGroupsAreChecked(t *testing.T) {
	c := configWith(t, "group.consumer.min.session.timeout.ms=1")
	for setting, want := range map[string]string{
		"consumer.session.timeout.ms= 50000 ":        "",
		"consumer.session.timeout=1":                 "Unknown group config name: consumer.session.timeout",
		"consumer.session.timeout.ms=soon":           "Not a number",
		"consumer.session.timeout.ms=5000":           "must be greater than consumer.heartbeat.interval.ms",
		"consumer.assignor.offload.enable=false":     "size of the group",
		"share.auto.offset.reset=earliest":           "",
		"share.auto.offset.reset=by_duration:PT1H":   "",
		"share.auto.offset.reset=none":               "must be either",
		"share.isolation.level=serializable":         "must be one of",
		"errors.deadletterqueue.topic.name=__dlq":    "must not start with",
		"streams.rack.aware.assignment.tags=a, b, a": "duplicate",
		"streams.assignor.name=fair":                 "not a registered",
	} {
		name, value, _ := strings.Cut(setting, "=")
		if err := GroupOf(c, map[string]string{name: value}).Check(); (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: %v, want %q", setting, err, want)
		}
	}
}

func TestResetDuration(t *testing.T) {
	for text, want := range map[string]int64{"P1DT2H3M4.5S": 93_784_500, "pt0,001s": 1, "P2D": 172_800_000, "P999999999999999999D": 1 << 62,
		"P": -1, "PT": -1, "P1DT": -1, "-PT1H": -1, "PT-1H": -1, "P1W": -1, "1H": -1, "": -1} {
		if got, err := ResetDuration("by_duration:" + text); (err == nil && got != want) || (err != nil && want != -1) {
			t.Errorf("%s: %d, %v, want %d", text, got, err, want)
		}
	}
}

func TestGroupSettingsThatCannotWorkGetAWarning(t *testing.T) {
	c := configWith(t, "group.consumer.assignors=com.example.Fair,range", "group.share.heartbeat.interval.ms=45000")
	got := strings.Join(c.Warnings(), "\n")
	if !strings.Contains(got, "com.example.Fair") || !strings.Contains(got, "group.share.session.timeout.ms") || !slices.Equal(ConsumerAssignors(c), []string{"range"}) {
		t.Errorf("%s\n%v", got, ConsumerAssignors(c))
	}
}

func TestOtherAssignorsOfShareAndStreamsGroupsGetAWarning(t *testing.T) {
	for setting, warns := range map[string]bool{"group.share.assignors=com.example.Fair": true, "group.streams.assignors=sticky,com.example.Fair": true,
		"group.share.assignors=org.apache.kafka.coordinator.group.assignor.SimpleAssignor": false, "group.streams.assignors=sticky": false} {
		if got := strings.Join(configWith(t, setting).Warnings(), "\n"); strings.Contains(got, "Java classes") != warns {
			t.Errorf("%s: %q", setting, got)
		}
	}
}
