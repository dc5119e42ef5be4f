package config

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// DynamicGroup is the source of a value that was set for one group.
const DynamicGroup Source = 8

// groupSetting is a setting of a consumer, share or streams group.
type groupSetting struct {
	Setting
	// broker is the broker setting that has the default. least and most are the broker settings that
	// limit the value of a group. Each may be empty.
	broker, least, most string
}

const offloadIsAutomatic = "Millrace decides by the size of the group"

// groupSettings has every group setting of Kafka 4.4, sorted by name.
var groupSettings = []groupSetting{
	{Setting: Setting{Name: "consumer.assignment.interval.ms", Type: Int, Default: "1000", Min: 0, Max: maxInt,
		Doc: "Least time between two assignments of the consumer group."}, broker: "group.consumer.assignment.interval.ms",
		least: "group.consumer.min.assignment.interval.ms", most: "group.consumer.max.assignment.interval.ms"},
	{Setting: Setting{Name: "consumer.assignor.offload.enable", Type: Boolean, Default: "true", Support: Refused, Why: offloadIsAutomatic,
		Doc: "Whether a worker computes the assignments of the consumer group.", Internal: true}},
	{Setting: Setting{Name: "consumer.heartbeat.interval.ms", Type: Int, Default: "5000", Min: 1, Max: maxInt,
		Doc: "Heartbeat interval that the members of the consumer group are told."}, broker: "group.consumer.heartbeat.interval.ms",
		least: "group.consumer.min.heartbeat.interval.ms", most: "group.consumer.max.heartbeat.interval.ms"},
	{Setting: Setting{Name: "consumer.session.timeout.ms", Type: Int, Default: "45000", Min: 1, Max: maxInt,
		Doc: "A member of the consumer group that is silent for this long is removed."}, broker: "group.consumer.session.timeout.ms",
		least: "group.consumer.min.session.timeout.ms", most: "group.consumer.max.session.timeout.ms"},
	{Setting: Setting{Name: "errors.deadletterqueue.copy.record.enable", Type: Boolean, Default: "false",
		Doc: "Whether a dead letter of the share group has the key, value and headers of its record."}},
	{Setting: Setting{Name: "errors.deadletterqueue.topic.name", Type: String,
		Doc: "Topic for the records that the share group cannot deliver; empty for none."}},
	{Setting: Setting{Name: "share.assignment.interval.ms", Type: Int, Default: "1000", Min: 0, Max: maxInt,
		Doc: "Least time between two assignments of the share group."}, broker: "group.share.assignment.interval.ms",
		least: "group.share.min.assignment.interval.ms", most: "group.share.max.assignment.interval.ms"},
	{Setting: Setting{Name: "share.assignor.offload.enable", Type: Boolean, Default: "true", Support: Refused, Why: offloadIsAutomatic,
		Doc: "Whether a worker computes the assignments of the share group.", Internal: true}},
	{Setting: Setting{Name: "share.auto.offset.reset", Type: String, Default: "latest",
		Doc: "Where the share group starts in a partition: earliest, latest, or by_duration: with a duration such as PT1H."}},
	{Setting: Setting{Name: "share.delivery.count.limit", Type: Int, Default: "5", Min: 2, Max: maxInt,
		Doc: "A record of the share group is tried this many times."}, broker: "group.share.delivery.count.limit",
		least: "group.share.min.delivery.count.limit", most: "group.share.max.delivery.count.limit"},
	{Setting: Setting{Name: "share.heartbeat.interval.ms", Type: Int, Default: "5000", Min: 1, Max: maxInt,
		Doc: "Heartbeat interval that the members of the share group are told."}, broker: "group.share.heartbeat.interval.ms",
		least: "group.share.min.heartbeat.interval.ms", most: "group.share.max.heartbeat.interval.ms"},
	{Setting: Setting{Name: "share.isolation.level", Type: String, Default: "read_uncommitted", OneOf: []string{"read_committed", "read_uncommitted"},
		Doc: "Whether the share group gets only the committed records of transactions."}},
	{Setting: Setting{Name: "share.partition.max.record.locks", Type: Int, Default: "2000", Min: 100, Max: maxInt,
		Doc: "Most records of one partition that the share group holds locked."}, broker: "group.share.partition.max.record.locks",
		least: "group.share.min.partition.max.record.locks", most: "group.share.max.partition.max.record.locks"},
	{Setting: Setting{Name: "share.record.lock.duration.ms", Type: Int, Default: "30000", Min: 1000, Max: maxInt,
		Doc: "A record that a member of the share group gets stays locked this long."}, broker: "group.share.record.lock.duration.ms",
		least: "group.share.min.record.lock.duration.ms", most: "group.share.max.record.lock.duration.ms"},
	{Setting: Setting{Name: "share.renew.acknowledge.enable", Type: Boolean, Default: "true",
		Doc: "Whether the members of the share group may renew their locks."}},
	{Setting: Setting{Name: "share.session.timeout.ms", Type: Int, Default: "45000", Min: 1, Max: maxInt,
		Doc: "A member of the share group that is silent for this long is removed."}, broker: "group.share.session.timeout.ms",
		least: "group.share.min.session.timeout.ms", most: "group.share.max.session.timeout.ms"},
	{Setting: Setting{Name: "streams.acceptable.recovery.lag", Type: Long, Default: "10000", Min: 0, Max: maxLong,
		Doc: "Lag of a state store that the members of the streams group are told to count as caught up.", Internal: true}},
	{Setting: Setting{Name: "streams.assignment.interval.ms", Type: Int, Default: "1000", Min: 0, Max: maxInt,
		Doc: "Least time between two assignments of the streams group."}, broker: "group.streams.assignment.interval.ms",
		least: "group.streams.min.assignment.interval.ms", most: "group.streams.max.assignment.interval.ms"},
	{Setting: Setting{Name: "streams.assignor.name", Type: String, Default: "sticky", Doc: "Assignor of the streams group. There is only sticky."}},
	{Setting: Setting{Name: "streams.assignor.offload.enable", Type: Boolean, Default: "true", Support: Refused, Why: offloadIsAutomatic,
		Doc: "Whether a worker computes the assignments of the streams group.", Internal: true}},
	{Setting: Setting{Name: "streams.heartbeat.interval.ms", Type: Int, Default: "5000", Min: 1, Max: maxInt,
		Doc: "Heartbeat interval that the members of the streams group are told."}, broker: "group.streams.heartbeat.interval.ms",
		least: "group.streams.min.heartbeat.interval.ms", most: "group.streams.max.heartbeat.interval.ms"},
	{Setting: Setting{Name: "streams.initial.rebalance.delay.ms", Type: Int, Default: "3000", Min: 0, Max: maxInt,
		Doc: "How long the first assignment of the streams group waits for more members."}, broker: "group.streams.initial.rebalance.delay.ms"},
	{Setting: Setting{Name: "streams.num.standby.replicas", Type: Int, Default: "0", Min: 0, Max: maxInt,
		Doc: "Standby replicas of each task of the streams group."}, broker: "group.streams.num.standby.replicas", most: "group.streams.max.standby.replicas"},
	{Setting: Setting{Name: "streams.num.warmup.replicas", Type: Int, Default: "2", Min: 0, Max: maxInt, Support: Refused,
		Why: "no assignor makes warm-up tasks", Doc: "Most warm-up tasks of the streams group.", Internal: true}},
	{Setting: Setting{Name: "streams.rack.aware.assignment.tags", Type: List, Doc: "Client tags that the members of the streams group must send."},
		broker: "group.streams.rack.aware.assignment.tags"},
	{Setting: Setting{Name: "streams.session.timeout.ms", Type: Int, Default: "45000", Min: 1, Max: maxInt,
		Doc: "A member of the streams group that is silent for this long is removed."}, broker: "group.streams.session.timeout.ms",
		least: "group.streams.min.session.timeout.ms", most: "group.streams.max.session.timeout.ms"},
	{Setting: Setting{Name: "streams.task.offset.interval.ms", Type: Int, Default: "60000", Min: 1, Max: maxInt,
		Doc: "Time between two reports of task offsets that the members of the streams group are told.", Internal: true}},
}

// lookupGroup returns a group setting by its name, or nil.
func lookupGroup(name string) *groupSetting {
	for i := range groupSettings {
		if groupSettings[i].Name == name {
			return &groupSettings[i]
		}
	}
	return nil
}

// GroupScope has the settings as one group sees them: its own values, and for the others those of
// the broker. It does not change. The getters parse the value at each call, and panic for an
// unknown name.
type GroupScope struct {
	state *state
	set   map[string]string
}

// GroupOf returns the settings of a group. set has its own values, as the cluster image stores
// them.
func GroupOf(c *Config, set map[string]string) GroupScope { return GroupScope{c.state.Load(), set} }

// get returns the value in force. A value of the group that lies outside of the broker's limits has
// the effect of the nearest limit, because the limits may have changed since it was set.
func (g GroupScope) get(name string) (text string, source Source) {
	s := lookupGroup(name)
	if s == nil {
		panic("config: no group setting is called " + name)
	}
	if text, ok := g.set[name]; ok && s.refusal(text) == "" {
		text = strings.TrimSpace(text)
		if s.most != "" {
			least, most := g.state.limitsOf(s)
			text = strconv.FormatInt(min(max(parseWhole(text), least), most), 10)
		}
		return text, DynamicGroup
	}
	if s.broker == "" {
		return s.Default, Default
	}
	text, _, source = g.state.get(setting(s.broker))
	return text, source
}

// limitsOf returns the range that the broker allows for a setting with an upper limit.
func (st *state) limitsOf(s *groupSetting) (least, most int64) {
	least = s.Min
	if s.least != "" {
		least = st.int64(s.least)
	}
	return least, st.int64(s.most)
}

// String returns the value as it is written.
func (g GroupScope) String(name string) string {
	text, _ := g.get(name)
	return text
}

// Int64 returns the value of a whole number.
func (g GroupScope) Int64(name string) int64 { return parseWhole(g.String(name)) }

// Bool returns the value of a BOOLEAN.
func (g GroupScope) Bool(name string) bool { return strings.EqualFold(g.String(name), "true") }

// List returns the elements of a LIST.
func (g GroupScope) List(name string) []string { return splitList(g.String(name)) }

// IsSet reports whether the group or the broker has a value other than by default.
func (g GroupScope) IsSet(name string) bool {
	_, source := g.get(name)
	return source != Default
}

// ListGroupSetting is ListSetting for the settings of groups.
func ListGroupSetting(name string) (def string, list, known bool) {
	if s := lookupGroup(name); s != nil {
		return s.Default, s.Type == List, true
	}
	return "", false, false
}

// Check returns an error for the first value of the group that is not allowed, in Kafka's wording.
func (g GroupScope) Check() error {
	names := slices.Sorted(maps.Keys(g.set))
	for _, name := range names {
		if lookupGroup(name) == nil {
			return refused("Unknown group config name: " + name)
		}
	}
	for _, name := range names {
		s := lookupGroup(name)
		if err := refused(s.refusal(g.set[name])); err != nil {
			return err
		}
		if err := g.checkValue(s, strings.TrimSpace(g.set[name])); err != nil {
			return err
		}
	}
	for _, kind := range groupKinds {
		session, heartbeat := kind+".session.timeout.ms", kind+".heartbeat.interval.ms"
		if (g.set[session] != "" || g.set[heartbeat] != "") && g.Int64(session) <= g.Int64(heartbeat) {
			return fmt.Errorf("%s must be greater than %s", session, heartbeat)
		}
	}
	return nil
}

// groupKinds are the prefixes of the group settings.
var groupKinds = [...]string{"consumer", "share", "streams"}

// checkValue checks a value that has the type of its setting.
func (g GroupScope) checkValue(s *groupSetting, text string) error {
	if s.most != "" {
		switch least, most := g.state.limitsOf(s); {
		case least <= parseWhole(text) && parseWhole(text) <= most:
		case s.least == "":
			return fmt.Errorf("%s must be less than or equal to %d", s.Name, most)
		default:
			return refused(fmt.Sprintf("%s must be in the range %d to %d inclusive.", s.Name, least, most))
		}
	}
	switch s.Name {
	case "share.auto.offset.reset":
		if _, err := ResetDuration(text); err != nil && text != "earliest" && text != "latest" {
			return refused(fmt.Sprintf("Invalid value %[1]s for configuration %[2]s: Invalid value `%[1]s` for configuration %[2]s. "+
				"The value must be either 'earliest', 'latest' or of the format 'by_duration:<PnDTnHnMn.nS>'.", text, s.Name))
		}
	case "errors.deadletterqueue.topic.name":
		if strings.HasPrefix(text, "__") {
			return refused(s.Name + ": DLQ topic name must not start with '__'")
		}
	case "streams.rack.aware.assignment.tags":
		if tags := slices.Sorted(slices.Values(splitList(text))); len(tags) != len(slices.Compact(tags)) {
			return refused(s.Name + " must not contain duplicate tag keys.")
		}
	case "streams.assignor.name":
		if text != "sticky" {
			return refused(fmt.Sprintf("%s '%s' is not a registered task assignor. Registered assignors are: [sticky].", s.Name, text))
		}
	}
	return nil
}

var byDuration = sync.OnceValue(func() *regexp.Regexp {
	const number = `\+?([0-9]{1,18})`
	return regexp.MustCompile(`^by_duration:(?i:\+?P(?:` + number + `D)?(T(?:` + number + `H)?(?:` +
		number + `M)?(?:\+?([0-9]{1,18}(?:[.,][0-9]{0,9})?)S)?)?)$`)
})

// ResetDuration returns the milliseconds of a value of share.auto.offset.reset such as
// by_duration:P1DT2H. The duration has the form of ISO 8601 that Java reads.
func ResetDuration(text string) (ms int64, err error) {
	m := byDuration().FindStringSubmatch(text)
	if m == nil || len(m[2]) == 1 || m[1]+m[2] == "" {
		return 0, errors.New("not of the form by_duration:PnDTnHnMn.nS")
	}
	sum := 0.0
	for i, unit := range []float64{1: 24 * hours, 3: hours, 4: minutes, 5: 1000} {
		n, _ := strconv.ParseFloat(strings.Replace(m[i], ",", ".", 1), 64) // 0 for a missing part
		sum += n * unit
	}
	return int64(math.Round(min(sum, 1<<62))), nil
}

// consumerAssignors returns the assignors of a list that Millrace has, and the others. Kafka also
// accepts the names of its classes.
func consumerAssignors(list string) (known, others []string) {
	const classes = "org.apache.kafka.coordinator.group.assignor."
	for _, name := range splitList(list) {
		switch name {
		case "uniform", classes + "UniformAssignor":
			known = append(known, "uniform")
		case "range", classes + "RangeAssignor":
			known = append(known, "range")
		default:
			others = append(others, name)
		}
	}
	return known, others
}

// ConsumerAssignors returns the assignors that consumer groups may use. The first one is the
// default. The result is empty if group.consumer.assignors names none that Millrace has.
func ConsumerAssignors(c *Config) []string {
	known, _ := consumerAssignors(c.String("group.consumer.assignors"))
	return known
}

// warnOfGroups warns of broker settings of groups that cannot have their effect.
func (l *loader) warnOfGroups(st *state) {
	if v, set := l.set["group.consumer.assignors"]; set {
		if _, others := consumerAssignors(v.text); len(others) > 0 {
			l.warn("%s: group.consumer.assignors: %s is ignored, because Java classes cannot be loaded (allowed uniform, range)", v.where, printable(others[0]))
		}
	}
	for _, only := range [...]struct{ setting, name, class string }{
		{"group.share.assignors", "simple", "org.apache.kafka.coordinator.group.assignor.SimpleAssignor"},
		{"group.streams.assignors", "sticky", "org.apache.kafka.coordinator.group.streams.assignor.StickyTaskAssignor"},
	} {
		v := l.set[only.setting]
		for _, name := range splitList(v.text) {
			if name != only.name && name != only.class {
				l.warn("%s: %s: %s is ignored, because Java classes cannot be loaded (allowed %s)", v.where, only.setting, printable(name), only.name)
				break
			}
		}
	}
	for _, kind := range groupKinds {
		session, heartbeat := "group."+kind+".session.timeout.ms", "group."+kind+".heartbeat.interval.ms"
		if v, set := l.set[heartbeat]; set && st.int64(heartbeat) >= st.int64(session) {
			l.warn("%s: %s is not below %s, so members are told half of the session time-out", v.where, heartbeat, session)
		}
	}
}
