package diff

import (
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/schemas"
	"github.com/millrace/millrace/meta"
)

// timestampDifference limits timestamps in both directions before Kafka 4.0. From 3.6 on it applies
// to a direction whose own setting has no limit.
const timestampDifference = "message.timestamp.difference.max.ms"

// SourceSettings returns the names of the topic settings that Compare needs from the source.
func SourceSettings() []string { return append(slices.Clone(meta.CopiedSettings), timestampDifference) }

// copiedSettings returns the definitions of meta.CopiedSettings.
var copiedSettings = sync.OnceValue(func() (all []*config.Setting) {
	for i := range config.Topic {
		if slices.Contains(meta.CopiedSettings, config.Topic[i].Name) {
			all = append(all, &config.Topic[i])
		}
	}
	return all
})

// changedSettings returns the settings of a copy that need another value.
func (c *comparison) changedSettings(t *meta.Topic, original *Topic) map[string]string {
	if original.Configs == nil {
		c.problems.add(original.ConfigsUnreadable, t.Name)
		return nil
	}
	changed := c.settings(t.Name, original, t.Copy.Fenced)
	maps.DeleteFunc(changed, func(name, value string) bool {
		present, ok := t.Config[name]
		return ok && present == value
	})
	if len(changed) == 0 {
		return nil
	}
	if check := c.here.Rules.CheckConfig; check != nil {
		all := map[string]string{}
		maps.Copy(all, t.Config)
		maps.Copy(all, changed)
		if err := check(all); err != nil {
			c.problems.add("the settings do not follow the source until they are changed there or with `millrace link alter -c`: "+
				text.Printable(err.Error()), t.Name)
			return nil
		}
	}
	return changed
}

// settings returns all settings that the link gives to a copy. mayBeFenced means that a promotion
// through this link may have fenced the original.
func (c *comparison) settings(topic string, original *Topic, mayBeFenced bool) map[string]string {
	set := c.translate(topic, original.Configs)
	if mayBeFenced || set["max.message.bytes"] == config.FenceMaxMessageBytes {
		delete(set, "max.message.bytes")
		delete(set, "compression.type")
		switch {
		case mayBeFenced:
		case c.im.TopicByName(topic) != nil:
			c.problems.add("read-only here and fenced at the source, but not by this link; take it over with `millrace link failover`, "+
				"or restore max.message.bytes and compression.type at the source", topic)
		default:
			c.notes.add("fenced at the source, which refuses producers; max.message.bytes and compression.type are not copied", topic)
		}
	}
	maps.Copy(set, c.link.Configs)
	if topic == schemas.Topic {
		// A lost schema makes records unreadable, so the link's settings for all topics cannot weaken these.
		set["cleanup.policy"] = "compact"
		set["millrace.durability"] = "fsync"
		set["unclean.leader.election.enable"] = "false"
	}
	if strings.Contains(set["cleanup.policy"], "compact") && strings.EqualFold(strings.TrimSpace(set["remote.storage.enable"]), "true") {
		delete(set, "remote.storage.enable")
		c.notes.add("remote.storage.enable does not apply, because compacted topics cannot be tiered", topic)
	}
	return set
}

// translate turns the settings of the source into those of this broker. Older versions of Kafka
// accept smaller values, such as a segment.bytes below 1 MiB.
func (c *comparison) translate(topic string, theirs map[string]string) map[string]string {
	set := make(map[string]string, len(meta.CopiedSettings)+len(c.link.Configs))
	for _, setting := range copiedSettings() {
		value, ok := theirs[setting.Name]
		if !ok {
			continue
		}
		if n, err := strconv.ParseInt(value, 10, 64); err == nil && n < setting.Min {
			value = strconv.FormatInt(setting.Min, 10)
			c.notes.add(setting.Name+" is raised to "+value+", the lowest value that this cluster accepts", topic)
		}
		set[setting.Name] = value
	}
	if difference, ok := theirs[timestampDifference]; ok {
		for _, name := range []string{"message.timestamp.before.max.ms", "message.timestamp.after.max.ms"} {
			if set[name] == "" || set[name] == strconv.FormatInt(math.MaxInt64, 10) {
				set[name] = difference
			}
		}
	}
	return set
}
