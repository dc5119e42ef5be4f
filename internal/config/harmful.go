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
// before it lacks.
func CheckHarm(before, after *Config) error {
	old := before.state.Load().harmfulValues()
	for _, why := range after.state.Load().harmfulValues() {
		if !slices.Contains(old, why) {
			return errors.New(why)
		}
	}
	return nil
}

// harmfulValues returns a message for each harmful value in force. Each begins with Kafka's words.
func (st *state) harmfulValues() (reasons []string) {
	const locksOut = "that would refuse all connections. Use at least 1, or delete the setting."
	for _, name := range listenerLimits {
		if st.int64(name) == 0 {
			reasons = append(reasons, fmt.Sprintf("Invalid %s 0: %s", name, locksOut))
		}
	}
	own := st.dynamic[0].set
	for _, name := range slices.Sorted(maps.Keys(own)) {
		if s, base := brokerSetting(name); base != name && slices.Contains(listenerLimits, base) && s.shown(own[name]) == "0" {
			reasons = append(reasons, fmt.Sprintf("Invalid %s 0: %s", name, locksOut))
		}
	}
	if overrides, _, _ := st.get(setting(perAddress)); st.int64("max.connections.per.ip") == 0 && splitList(overrides) == nil {
		reasons = append(reasons, "max.connections.per.ip can be set to zero only if "+perAddress+" property is set: "+locksOut)
	}
	for _, kind := range groupKinds {
		s := lookupGroup(kind + ".assignment.interval.ms")
		if interval, most := st.int64(s.broker), st.int64(s.most); interval > most {
			reasons = append(reasons, fmt.Sprintf("%s must be less than or equal to %s (got %d, allowed %d)", s.broker, s.most, interval, most))
		}
	}
	return reasons
}
