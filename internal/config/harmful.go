package config

import (
	"errors"
	"fmt"
	"maps"
	"slices"
)

// Some values are within the range of their setting, but lock all clients out or stall all groups.
// Kafka refuses them at run time. The configuration file or the metadata of an earlier release may
// already have such a value. So a change is refused only if it introduces one, and an existing
// value does not block other changes.

// CheckHarm returns an error if the configuration after a change has a harmful value that the one
// before it lacks. Both must be those of the broker itself.
func CheckHarm(before, after *Config) error { return firstNew((*state).harmfulValues, before, after) }

// CheckZeroLimits is the part of CheckHarm whose result does not depend on the broker's file, so
// another node may apply it.
func CheckZeroLimits(before, after *Config) error {
	return firstNew((*state).zeroLimits, before, after)
}

func firstNew(reasons func(*state) []string, before, after *Config) error {
	old := reasons(before.state.Load())
	for _, why := range reasons(after.state.Load()) {
		if !slices.Contains(old, why) {
			return errors.New(why)
		}
	}
	return nil
}

// zeroLimits returns a message for each limit of a listener that is 0.
func (st *state) zeroLimits() (reasons []string) {
	const format = "Invalid %s 0: that would refuse all connections. Use at least 1, or delete the setting."
	for _, name := range listenerLimits {
		if st.int64(name) == 0 {
			reasons = append(reasons, fmt.Sprintf(format, name))
		}
	}
	own := st.dynamic[0].set
	for _, name := range slices.Sorted(maps.Keys(own)) {
		if s, base := brokerSetting(name); base != name && slices.Contains(listenerLimits, base) && s.shown(own[name]) == "0" {
			reasons = append(reasons, fmt.Sprintf(format, name))
		}
	}
	return reasons
}

// harmfulValues returns a message for each harmful value in force. Each begins with Kafka's words.
func (st *state) harmfulValues() []string {
	reasons := st.zeroLimits()
	if overrides, _, _ := st.get(setting(perAddress)); st.int64("max.connections.per.ip") == 0 && splitList(overrides) == nil {
		reasons = append(reasons, "max.connections.per.ip can be set to zero only if "+perAddress+" property is set. "+
			"Without overrides, 0 refuses all connections.")
	}
	for _, kind := range groupKinds {
		s := lookupGroup(kind + ".assignment.interval.ms")
		if interval, most := st.int64(s.broker), st.int64(s.most); interval > most {
			reasons = append(reasons, fmt.Sprintf("%s must be less than or equal to %s (got %d, allowed %d)", s.broker, s.most, interval, most))
		}
	}
	return reasons
}
