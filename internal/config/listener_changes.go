package config

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Three settings define the listeners for clients. A value of run time is not in force as soon as
// it is stored, because the node must first bind the ports and read the keys. WantedListeners
// returns the listeners that the stored values ask for, and UseListeners puts them in force.
//
// Some listeners are pinned: the controller listener, and in a cluster the listener between
// brokers. Their entries always come from the configuration file.

const (
	listenersSetting  = "listeners"
	advertisedSetting = "advertised.listeners"

	// atRunTime is the place of a stored value, in the messages of the loader.
	atRunTime = "run time"

	// MaxListeners is the largest number of entries in a value of listeners that is set at run
	// time.
	MaxListeners = 32
)

// ListenerSettings are the names of the three settings.
var ListenerSettings = [...]string{listenersSetting, advertisedSetting, protocolMap}

// IsListenerSetting reports whether a name is one of ListenerSettings.
func IsListenerSetting(name string) bool { return slices.Contains(ListenerSettings[:], name) }

// ListenerSet has the listeners for clients and their advertised addresses. It is immutable.
type ListenerSet struct {
	Listeners, Advertised []Listener
	Warnings              []string // warnings that the configuration file does not cause
	// texts has the values of ListenerSettings that differ from those of the file.
	texts map[string]string
}

// Equal reports whether both sets have the same listeners, addresses and values.
func (s *ListenerSet) Equal(other *ListenerSet) bool {
	return slices.Equal(s.Listeners, other.Listeners) && slices.Equal(s.Advertised, other.Advertised) && maps.Equal(s.texts, other.texts)
}

// listenerChanges is the part of a state that concerns listeners of run time.
type listenerChanges struct {
	file, inForce *ListenerSet // both are nil until the first UseListeners
	secure        bool         // see RequireSecureListeners
}

// text returns the value in force of one of ListenerSettings, if it is not that of the file.
func (c *listenerChanges) text(name string) (text string, ok bool) {
	if c.inForce != nil {
		text, ok = c.inForce.texts[name]
	}
	return text, ok
}

// update publishes a changed copy of the state.
func (c *Config) update(change func(st *state)) {
	c.changing.Lock()
	defer c.changing.Unlock()
	st := *c.state.Load()
	change(&st)
	c.state.Store(&st)
}

// RequireSecureListeners allows only SASL_SSL for the listeners that are set at run time.
func RequireSecureListeners(c *Config) { c.update(func(st *state) { st.changes.secure = true }) }

// UseListeners puts a set of listeners in force.
func UseListeners(c *Config, set *ListenerSet) {
	c.update(func(st *state) {
		st.changes.file, st.changes.inForce = st.fileListeners(), set
		st.listeners, st.advertised = set.Listeners, set.Advertised
	})
}

// WithListeners returns a copy of the configuration in which a set of listeners is in force.
func WithListeners(c *Config, set *ListenerSet) *Config {
	other := &Config{file: c.file}
	other.state.Store(c.state.Load())
	UseListeners(other, set)
	return other
}

// ListenersRemedy says what to do if the listeners that were set for a broker are not in force.
func ListenersRemedy(broker int) string {
	return fmt.Sprintf("remove the cause, or return to the configuration file: millrace config set broker/%d -d %s",
		broker, strings.Join(ListenerSettings[:], " -d "))
}

// ChangedListeners returns the set of the last UseListeners, or nil. Code that derives values from
// the listeners compares this pointer.
func ChangedListeners(c *Config) *ListenerSet { return c.state.Load().changes.inForce }

// FileListeners returns the listeners of the configuration file and of the flags.
func FileListeners(c *Config) *ListenerSet { return c.state.Load().fileListeners() }

func (st *state) fileListeners() *ListenerSet {
	if st.changes.file != nil {
		return st.changes.file
	}
	return &ListenerSet{Listeners: st.listeners, Advertised: st.advertised}
}

// StoredListenerSetting returns the value that was set at run time for one of ListenerSettings.
func StoredListenerSetting(c *Config, name string) (text string, ok bool) {
	text, ok = c.state.Load().dynamic[0].set[name]
	return text, ok
}

// HasStoredListeners reports whether one of ListenerSettings was set at run time.
func HasStoredListeners(c *Config) bool { return c.state.Load().hasStoredListeners() }

func (st *state) hasStoredListeners() bool {
	// A node with only the controller role may have the id of a former broker.
	return !st.controllerOnly && slices.ContainsFunc(ListenerSettings[:], func(name string) bool { _, ok := st.dynamic[0].set[name]; return ok })
}

// IsAbandoned reports whether neither the file nor the stored value has a listener that is in
// force. The listener is about to close, and its own settings may be deleted already.
func IsAbandoned(c *Config, listener string) bool {
	st := c.state.Load()
	return listener != st.controller.Name && named(st.fileListeners().Listeners, listener) == nil &&
		entryOf(splitList(st.dynamic[0].set[listenersSetting]), listener) == ""
}

// WantedListeners returns the listeners that the settings of run time ask for. They must pass the
// checks of a start. No error contains a secret.
func WantedListeners(c *Config) (*ListenerSet, error) {
	st := c.state.Load()
	if !st.hasStoredListeners() {
		return st.fileListeners(), nil
	}
	set := &ListenerSet{texts: map[string]string{}}
	l := &loader{set: maps.Clone(st.set), borrowed: st.interBroker}
	for _, name := range ListenerSettings {
		entries := st.fileEntries(name)
		if text, stored := st.dynamic[0].set[name]; stored {
			if entries = st.withPinned(name, splitList(text)); !slices.Equal(entries, splitList(text)) {
				text = strings.Join(entries, ",")
			}
			set.texts[name] = strings.TrimSpace(text)
		}
		if name != protocolMap && len(entries) > MaxListeners && set.texts[name] != "" {
			return nil, fmt.Errorf("%s: too many entries (got %d, allowed %d)", name, len(entries), MaxListeners)
		}
		l.set[name] = value{strings.Join(append(entries, st.impliedEntries(name, entries)...), ","), atRunTime, DynamicBroker}
	}
	next := *st
	next.set, next.changes.inForce = l.set, nil
	next.listeners = nil
	next.advertised = nil
	next.controller = Listener{}
	next.advertisedController = Listener{}
	l.listeners(&next, func(name string) string { text, _, _ := next.get(setting(name)); return text })
	if len(l.errs) == 0 {
		l.protection(&next)
		l.sasl(&next)
		l.checkNewListeners(&next, st.fileListeners())
	}
	if len(l.errs) > 0 {
		text := l.errs[0].Error() // the later errors often follow from the first
		return nil, errors.New(strings.TrimPrefix(strings.TrimPrefix(text, atRunTime+": "), "default: "))
	}
	set.Listeners, set.Advertised = next.listeners, next.advertised
	set.Warnings = slices.DeleteFunc(l.warnings, func(w string) bool { return slices.Contains(c.warnings, w) })
	return set, nil
}

// checkNewListeners makes the checks that apply only to values from clients.
func (l *loader) checkNewListeners(st *state, file *ListenerSet) {
	const longestName, longestHost = 100, 253
	notInName := func(r rune) bool { return (r < 'A' || r > 'Z') && (r < '0' || r > '9') && r != '_' && r != '-' }
	checkHost := func(setting string, one Listener) {
		if len(one.Host) > longestHost || strings.ContainsFunc(one.Host, func(r rune) bool { return r <= ' ' || r > '~' }) {
			l.fail(setting, "%.300q is not a host (allowed an address, or a name of up to %d ASCII characters)", one.Host, longestHost)
		}
	}
	for _, one := range st.listeners {
		if named(file.Listeners, one.Name) == nil && (len(one.Name) > longestName || strings.ContainsFunc(one.Name, notInName)) {
			l.fail(listenersSetting, "%.300q is not a name for a listener (allowed up to %d letters, digits, _ and -)", one.Name, longestName)
		}
		checkHost(listenersSetting, one)
		if st.changes.secure && one.Protocol != "SASL_SSL" {
			l.fail(listenersSetting, "%s has the protocol %s, and a server with --secure allows only SASL_SSL", one, one.Protocol)
		}
		if one.Port == 0 && st.voters != nil && named(st.advertised, one.Name) == nil {
			l.fail(listenersSetting, "%s: port 0 is not allowed in a cluster, because the other brokers tell clients the port", one)
		}
	}
	for i, one := range st.advertised {
		checkHost(advertisedSetting, one)
		switch {
		case slices.Contains(file.Advertised, one):
		case named(st.advertised[:i], one.Name) != nil:
			l.fail(advertisedSetting, "the name %s is used twice", one.Name)
		case one.Port == 0:
			l.fail(advertisedSetting, "%s: clients cannot connect to port 0", one)
		}
	}
}

// FallbackListeners returns the listeners for a start at which those of run time cannot all be
// opened. It has each stored listener that usable accepts. Each other one gets its entry of the
// file, if that has the same protocol. A listener that was removed at run time stays closed, so the
// result may be empty.
func FallbackListeners(c *Config, usable func(Listener) bool) *ListenerSet {
	st := c.state.Load()
	file, set := st.fileListeners(), &ListenerSet{texts: map[string]string{}}
	take := func(from *ListenerSet, name string) {
		set.Listeners = append(set.Listeners, *named(from.Listeners, name))
		if at := named(from.Advertised, name); at != nil {
			set.Advertised = append(set.Advertised, *at)
		}
	}
	if wanted, err := WantedListeners(c); err == nil {
		maps.Copy(set.texts, wanted.texts)
		for _, one := range wanted.Listeners {
			own := named(file.Listeners, one.Name)
			if usable(one) {
				take(wanted, one.Name)
			} else if own != nil && own.Protocol == one.Protocol {
				take(file, one.Name)
			}
		}
	} else {
		for _, one := range file.Listeners {
			protocol := entryOf(st.storedEntries(protocolMap), one.Name)
			if entryOf(st.storedEntries(listenersSetting), one.Name) != "" && (protocol == "" || sameEntry(protocol, one.Name+":"+one.Protocol)) {
				take(file, one.Name)
			}
		}
	}
	for name, list := range map[string][]Listener{listenersSetting: set.Listeners, advertisedSetting: set.Advertised} {
		var entries []string
		for _, one := range list {
			entries = append(entries, one.String())
		}
		if entries = st.withPinned(name, entries); !slices.Equal(entries, st.fileEntries(name)) {
			set.texts[name] = strings.Join(entries, ",")
		} else {
			delete(set.texts, name)
		}
	}
	return set
}

// CheckPinnedListeners returns an error if the stored value of one of ListenerSettings changes a
// listener over which the nodes reach each other.
func CheckPinnedListeners(c *Config, name string) error {
	st := c.state.Load()
	text, stored := st.dynamic[0].set[name]
	if !stored {
		return nil
	}
	entries, file := splitList(text), st.fileEntries(name)
	for _, listener := range st.pinnedListeners() {
		want, got := entryOf(file, listener), slices.DeleteFunc(slices.Clone(entries), func(e string) bool { return entryName(e) != listener })
		implied := entryOf(st.impliedEntries(name, file), listener)
		if (len(got) == 0 && want == "") || (len(got) == 1 && (sameEntry(got[0], want) || sameEntry(got[0], implied))) {
			continue
		}
		rule := "must keep " + want
		if want == "" {
			rule = "must have no entry for " + listener
		}
		return fmt.Errorf("%s %s, because the nodes of a cluster reach each other over the listener %s; "+
			"change that listener in the configuration file, and restart the node", name, rule, listener)
	}
	return nil
}

// pinnedListeners returns the names of the listeners that cannot change at run time.
func (st *state) pinnedListeners() []string {
	names := st.controllerNames()
	if st.interBroker.Listener != "" {
		names = append(names, st.interBroker.Listener)
	}
	return names
}

func (st *state) controllerNames() []string {
	text, _, _ := st.get(setting("controller.listener.names"))
	return splitList(strings.ToUpper(text))
}

// fileEntries returns the entries that the file gives one of ListenerSettings.
func (st *state) fileEntries(name string) []string {
	if v, set := st.set[name]; set {
		return splitList(v.text)
	}
	return splitList(setting(name).Default)
}

// storedEntries returns the entries of the stored value, or else those of the file.
func (st *state) storedEntries(name string) []string {
	if text, stored := st.dynamic[0].set[name]; stored {
		return st.withPinned(name, splitList(text))
	}
	return st.fileEntries(name)
}

// withPinned returns the entries of a setting, with those of the pinned listeners taken from the
// file.
func (st *state) withPinned(name string, entries []string) []string {
	entries, file := slices.Clone(entries), st.fileEntries(name)
	for _, listener := range st.pinnedListeners() {
		want := entryOf(file, listener)
		switch at := slices.IndexFunc(entries, func(e string) bool { return entryName(e) == listener }); {
		case at < 0 && want != "":
			entries = append(entries, want)
		case at >= 0 && want != "":
			entries[at] = want
		case at >= 0 && name != protocolMap:
			entries = slices.Delete(entries, at, at+1)
		}
	}
	return entries
}

// impliedEntries returns the entries for the controller listener that the start has derived,
// because the file lacks them.
func (st *state) impliedEntries(name string, entries []string) (implied []string) {
	for _, listener := range st.controllerNames() {
		switch own := listener == st.controller.Name; {
		case entryOf(entries, listener) != "":
		case name == listenersSetting && own:
			implied = append(implied, st.controller.String())
		case name == protocolMap && own:
			implied = append(implied, listener+":"+st.controller.Protocol)
		case name == protocolMap:
			implied = append(implied, listener+":PLAINTEXT") // this listener is not opened
		}
	}
	return implied
}

// entryName returns the name of the listener in NAME://host:port or in NAME:PROTOCOL.
func entryName(entry string) string {
	name, _, _ := strings.Cut(entry, ":")
	return strings.ToUpper(strings.TrimSpace(name))
}

// entryOf returns the entry of a listener, or "".
func entryOf(entries []string, listener string) string {
	if at := slices.IndexFunc(entries, func(e string) bool { return entryName(e) == listener }); at >= 0 {
		return entries[at]
	}
	return ""
}

func sameEntry(a, b string) bool {
	return strings.EqualFold(strings.ReplaceAll(a, " ", ""), strings.ReplaceAll(b, " ", ""))
}

// named returns the listener with a name, or nil.
func named(list []Listener, name string) *Listener {
	if at := slices.IndexFunc(list, func(l Listener) bool { return l.Name == name }); at >= 0 {
		return &list[at]
	}
	return nil
}
