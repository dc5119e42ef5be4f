package config

import (
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Entry is a setting with its value in force, as DescribeConfigs returns it.
type Entry struct {
	Name, Value         string
	Null                bool // there is no value, or it is secret
	Source              Source
	ReadOnly, Sensitive bool
	Type                Type // 0 for an unknown setting
	Doc                 string
	// Synonyms: in order of precedence; the first one has the value in force
	Synonyms []EntrySynonym
}

// EntrySynonym is one place where a value of the setting was set.
type EntrySynonym struct {
	Name, Value string
	Null        bool // the value is secret
	Source      Source
}

// Describe returns every broker setting, and the unknown settings that were set, sorted by name.
func (c *Config) Describe() []Entry {
	st := c.state.Load().asStored()
	entries := make([]Entry, 0, len(Broker))
	for i := range Broker {
		if e := st.brokerEntry(&Broker[i], Broker[i].Name); !Broker[i].Internal || e.Source != Default {
			entries = append(entries, e)
		}
	}
	others := map[string]bool{}
	note := func(name string) {
		if lookup(Broker, name) == nil && name != grownKey {
			others[name] = true
		}
	}
	for name := range st.set {
		note(name)
	}
	for i := range st.dynamic {
		for name := range st.dynamic[i].set {
			note(name)
		}
	}
	for name := range others {
		s, _ := brokerSetting(name)
		entries = append(entries, st.brokerEntry(s, name))
	}
	slices.SortFunc(entries, func(a, b Entry) int { return strings.Compare(a.Name, b.Name) })
	return entries
}

// DescribeDefault returns the settings that were set at run time for all brokers, sorted by name.
func (c *Config) DescribeDefault() []Entry {
	st := c.state.Load().asStored()
	set := st.dynamic[1].set
	entries := make([]Entry, 0, len(set))
	for _, name := range slices.Sorted(maps.Keys(set)) {
		s, _ := brokerSetting(name)
		e := st.brokerEntry(s, name)
		e.Synonyms = slices.DeleteFunc(e.Synonyms, func(y EntrySynonym) bool { return y.Source != DynamicDefaultBroker })
		e.Value = set[name]
		e.Null = e.Sensitive
		e.Source = DynamicDefaultBroker
		if e.Null {
			e.Value = ""
		}
		entries = append(entries, e)
	}
	return entries
}

// brokerEntry describes one broker setting. s is nil for an unknown setting.
func (st *state) brokerEntry(s *Setting, name string) Entry {
	if s == nil {
		// An unknown value may be a secret.
		e := Entry{Name: name, Null: true, ReadOnly: true, Sensitive: true, Source: Default}
		e.Synonyms = st.found(name, []string{name}, true)
		if len(e.Synonyms) > 0 {
			e.Source = e.Synonyms[0].Source
		}
		return e
	}
	e := Entry{Name: name, Source: Default, Sensitive: s.Sensitive, Type: s.Type, Doc: s.Doc, ReadOnly: s.Update == ReadOnly || name != s.Name}
	e.Synonyms = st.found(name, synonymsOf(s, name), s.Sensitive)
	if len(e.Synonyms) > 0 {
		e.Source = e.Synonyms[0].Source
	}
	switch text, null, _ := st.get(s); {
	case st.isRescue() && IsListenerSetting(name) && e.Source == DynamicBroker:
		e.Value = e.Synonyms[0].Value
	case s.Sensitive || null:
		e.Null = true
	case name != s.Name:
		e.Value = e.Synonyms[0].Value
	case st.overridden(s):
		e.Value, e.Null = s.Default, s.Null
	default:
		e.Value = s.shown(text)
	}
	return e
}

// synonymsOf returns the names whose values apply to a broker setting. A name with a listener's
// prefix is followed by the name without it.
func synonymsOf(s *Setting, name string) []string {
	if name != s.Name {
		return []string{name, s.Name}
	}
	t := lookup(Topic, s.Topic)
	if t == nil || len(t.Synonyms) < 2 || name == "log.flush.scheduler.interval.ms" {
		return []string{name}
	}
	names := make([]string, len(t.Synonyms))
	for i, y := range t.Synonyms {
		names[i] = y.Name
	}
	return names
}

// overridden reports whether a synonym of the setting was set at run time. The setting itself then
// has no effect.
func (st *state) overridden(s *Setting) bool {
	t := lookup(Topic, s.Topic)
	if t == nil || len(t.Synonyms) < 2 {
		return false
	}
	for _, y := range t.Synonyms {
		for i := range st.dynamic {
			if _, ok := st.dynamic[i].of(setting(y.Name)); ok && y.Name != s.Name {
				return true
			}
		}
	}
	return false
}

// found returns the values of a broker setting in order of precedence. As in Kafka the list begins
// with the value that was set under the name itself.
func (st *state) found(name string, names []string, sensitive bool) []EntrySynonym {
	var list []EntrySynonym
	add := func(name, text string, source Source) {
		y := EntrySynonym{Name: name, Value: text, Null: sensitive, Source: source}
		if sensitive {
			y.Value = ""
		}
		list = append(list, y)
	}
	for i := range st.dynamic {
		for _, n := range names {
			if text, ok := st.dynamic[i].set[n]; ok {
				add(n, text, st.dynamic[i].source)
			}
		}
	}
	for _, n := range names {
		if v, ok := st.set[idName(n)]; ok && v.source != Default {
			add(n, v.text, v.source)
		}
	}
	for _, n := range names {
		s := lookup(Broker, n)
		if v, ok := st.set[n]; ok && v.source == Default {
			add(n, v.text, Default)
		} else if s != nil && !s.Null {
			add(n, s.Default, Default)
		}
	}
	for i := range list {
		if list[i].Name == name {
			return list[i:]
		}
	}
	return nil
}

// idName returns node.id for broker.id, so that both names show the same value.
func idName(name string) string {
	if name == "broker.id" {
		return "node.id"
	}
	return name
}

// DescribeTopic returns every topic setting, sorted by name. set has the topic's own settings. As
// in Kafka the source of a value is not shown if it was set under an older name, such as
// log.retention.hours.
func (c *Config) DescribeTopic(set map[string]string) []Entry {
	st := c.state.Load()
	entries := make([]Entry, 0, len(Topic))
	for i := range Topic {
		s := &Topic[i]
		text, _ := st.topicDefault(s)
		var synonyms []EntrySynonym
		if own, ok := set[s.Name]; ok {
			text = own
			synonyms = append(synonyms, EntrySynonym{s.Name, s.shown(own), s.Sensitive, DynamicTopic})
		}
		if len(s.Synonyms) > 0 {
			b := setting(s.Synonyms[0].Name)
			synonyms = append(synonyms, st.found(b.Name, synonymsOf(b, b.Name), s.Sensitive)...)
		}
		e := Entry{Name: s.Name, Value: s.shown(text), Source: Default, Sensitive: s.Sensitive, Type: s.Type, Doc: s.Doc, Synonyms: synonyms}
		if len(synonyms) > 0 {
			e.Source = synonyms[0].Source
		}
		entries = append(entries, e)
	}
	return entries
}

// EffectiveTopic returns every topic setting as CreateTopics returns it: the value as it was set,
// with its source.
func (c *Config) EffectiveTopic(set map[string]string) []Entry {
	st := c.state.Load()
	entries := make([]Entry, 0, len(Topic))
	for i := range Topic {
		s := &Topic[i]
		text, source := st.topicDefault(s)
		if own, ok := set[s.Name]; ok {
			text, source = own, DynamicTopic
		}
		entries = append(entries, Entry{Name: s.Name, Value: text, Source: source, Sensitive: s.Sensitive, Type: s.Type})
	}
	return entries
}

// scaled converts minutes or hours to milliseconds. Negative numbers mean no limit in every unit
// and are returned unchanged.
func scaled(text string, scale int64) string {
	if scale == 1 {
		return text
	}
	n, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
	if err != nil || n < 0 {
		return text
	}
	return strconv.FormatInt(n*scale, 10)
}

// topicDefault returns the value of a topic setting that the topic itself does not have. It is the
// first synonym that was set, else the default of the first synonym that has one, else the default
// of the topic setting.
func (st *state) topicDefault(s *Setting) (text string, source Source) {
	for _, synonym := range s.Synonyms {
		if text, _, source := st.get(setting(synonym.Name)); source != Default {
			return scaled(text, synonym.Scale), source
		}
	}
	for _, synonym := range s.Synonyms {
		if text, null, _ := st.get(setting(synonym.Name)); !null {
			return scaled(text, synonym.Scale), Default
		}
	}
	return s.Default, Default
}

// Describe returns the settings, sorted by name.
func (g GroupScope) Describe() []Entry {
	entries := make([]Entry, 0, len(groupSettings))
	for i := range groupSettings {
		s := &groupSettings[i]
		text, source := g.get(s.Name)
		if s.Internal && source != DynamicGroup {
			continue
		}
		e := Entry{Name: s.Name, Value: s.shown(text), Source: source, Type: s.Type, Doc: s.Doc}
		if source == DynamicGroup {
			e.Synonyms = []EntrySynonym{{Name: s.Name, Value: e.Value, Source: DynamicGroup}}
		}
		if s.broker != "" {
			e.Synonyms = append(e.Synonyms, g.state.found(s.broker, []string{s.broker}, false)...)
		} else {
			e.Synonyms = append(e.Synonyms, EntrySynonym{Name: s.nameOfDefault(), Value: s.Default, Source: Default})
		}
		entries = append(entries, e)
	}
	return entries
}

// nameOfDefault returns the name under which Kafka shows the default of a setting that has no
// broker setting here.
func (s *groupSetting) nameOfDefault() string {
	switch {
	case s.Internal:
		return "group." + s.Name
	case s.Name == "streams.assignor.name":
		return "group.streams.assignors"
	}
	return s.Name
}
