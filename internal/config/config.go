// Package config has the settings of brokers and topics: a table with names, types, units, defaults
// and ranges, the reader of server.properties, and the values in force.
//
// Load reads a file and overrides, and returns a Config. The values of a broker setting apply in
// this order: set at run time for this broker, set at run time for all brokers, -o key=value, the
// file, the default.
//
// A topic setting that the topic does not have takes the value of a broker setting, its synonym. If
// there are several synonyms, milliseconds come before minutes, and minutes before hours. Without a
// synonym the topic setting has its own default.
package config

import (
	"fmt"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"sort"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/security/kerberos/krbconfig"
)

// Type is the type of a setting. The numbers are those of DescribeConfigs.
type Type int8

const (
	Boolean  Type = 1
	String   Type = 2
	Int      Type = 3
	Short    Type = 4
	Long     Type = 5
	Double   Type = 6
	List     Type = 7
	Class    Type = 8
	Password Type = 9
)

// Mode tells whether and for which brokers a setting can change at run time.
type Mode uint8

const (
	ReadOnly Mode = iota
	PerBroker
	ClusterWide
)

// Support tells whether a setting has an effect in Millrace.
type Support uint8

const (
	Honoured Support = iota
	NoEffect         // accepted without an effect, so that files for Kafka load unchanged
	// Refused: only the default is accepted, because it would be unsafe to ignore another value
	Refused
)

// Source tells where a value was set. The numbers are those of DescribeConfigs.
type Source int8

const (
	DynamicTopic         Source = 1
	DynamicBroker        Source = 2
	DynamicDefaultBroker Source = 3
	StaticBroker         Source = 4
	Default              Source = 5
)

// Synonym is a broker setting that gives a topic setting its default. Scale converts its unit to
// the unit of the topic setting.
type Synonym struct {
	Name  string
	Scale int64
}

// Setting is one row of the table.
type Setting struct {
	Name     string
	Doc      string // one sentence
	Default  string // default value as written in server.properties
	Null     bool   // the default is null, and Default is not used
	Type     Type
	Min, Max int64 // numbers only, both inclusive
	NonZero  bool  // numbers only: 0 is not allowed
	// Least applies to whole numbers. Smaller values have the effect of this one; 0 means no limit.
	Least int64
	// Most applies to whole numbers. Larger values have the effect of this one; 0 means no limit.
	Most    int64
	OneOf   []string
	AnyCase bool // OneOf ignores upper and lower case
	// True and False are the values for which "true" and "false" stand in a String that turns
	// something on or off. YAML reads on and off as these words.
	True, False string
	Update      Mode
	Topic       string // broker settings: the topic setting that takes its default from here
	// Synonyms are the broker settings that give a topic setting its default, in order of precedence.
	Synonyms  []Synonym
	Sensitive bool // the value is never shown
	Internal  bool // the setting is described only if it is set, as in Kafka
	Support   Support
	Why       string // Refused: the reason, or the alternative
}

// value is a value with the place where it was set.
type value struct {
	text   string
	where  string // file:line, or -o
	source Source
}

// Config holds the values in force for one broker. All methods may be called from several
// goroutines. A reader sees one complete state. The getters look up the name and parse the value at
// each call, so code that runs per request keeps the result.
type Config struct {
	state      atomic.Pointer[state]
	changing   sync.Mutex // held by the one writer
	file       string
	warnings   []string
	firstUsers []FirstUser
}

// state is immutable after it is published.
type state struct {
	set        map[string]value
	stored     [2]layer // values set at run time: for this broker, for all brokers
	dynamic    [2]layer // the part of stored that is in force: see Rescue
	listeners  []Listener
	advertised []Listener
	changes    listenerChanges
	controller Listener // the listener for the other nodes of the cluster
	// advertisedController is the address of the controller listener that other nodes use; empty if
	// it is not configured.
	advertisedController Listener
	voters               []Voter
	controls             bool              // process.roles contains controller
	controllerOnly       bool              // process.roles lacks broker
	adopted              map[string]string // see AdoptDefaults
	interBroker          InterBroker
	principalHost        string // see PrincipalHostOf
	admin                Admin
	schemas              Schemas
	authorizer           Authorizer
	kerberos             krbconfig.Environment
	topic                TopicConfig // the settings of a topic that has none of its own
}

// lookup returns a row of the table by its name, or nil.
func lookup(table []Setting, name string) *Setting {
	// sort.Find does not copy a row at each step.
	i, found := sort.Find(len(table), func(i int) int { return strings.Compare(name, table[i].Name) })
	if !found {
		return nil
	}
	return &table[i]
}

// setting returns the broker setting with this name. It panics for an unknown name, because only
// the program itself passes names.
func setting(name string) *Setting {
	s := lookup(Broker, name)
	if s == nil {
		panic("config: no broker setting is called " + name)
	}
	return s
}

// get returns the value in force as it is written.
func (st *state) get(s *Setting) (text string, null bool, source Source) {
	name := idName(s.Name)
	if text, ok := st.changes.text(name); ok {
		return text, false, DynamicBroker
	}
	for i := range st.dynamic {
		if text, ok := st.dynamic[i].of(s); ok {
			return text, false, st.dynamic[i].source
		}
	}
	if text, ok := st.adopted[name]; ok {
		return text, false, StaticBroker
	}
	if v, ok := st.set[name]; ok {
		return v.text, false, v.source
	}
	return s.Default, s.Null, Default
}

// String returns the value as it is written, or "" for null.
func (c *Config) String(name string) string {
	text, _, _ := c.state.Load().get(setting(name))
	return text
}

// IsNull reports whether the setting has no value.
func (c *Config) IsNull(name string) bool {
	_, null, _ := c.state.Load().get(setting(name))
	return null
}

// Int returns the value of an INT or SHORT, or 0 for null.
func (c *Config) Int(name string) int { return int(c.Int64(name)) }

// Int64 returns the value of a whole number, or 0 for null.
func (c *Config) Int64(name string) int64 { return c.state.Load().int64(name) }

func (st *state) int64(name string) int64 {
	text, _, _ := st.get(setting(name))
	return parseWhole(text)
}

// parseWhole parses a whole number, which was checked when it was set. It returns 0 for null.
func parseWhole(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}

// Float returns the value of a DOUBLE.
func (c *Config) Float(name string) float64 {
	f, _ := parseDouble(c.String(name))
	return f
}

// Bool returns the value of a BOOLEAN.
func (c *Config) Bool(name string) bool { return strings.EqualFold(c.String(name), "true") }

// List returns the elements of a LIST.
func (c *Config) List(name string) []string { return splitList(c.String(name)) }

// Duration returns a time. The end of the setting's name is the unit: .ms, .seconds (.secs),
// .minutes or .hours. The result is at most the longest Duration. Negative numbers mean no limit
// and give -1.
func (c *Config) Duration(name string) time.Duration { return duration(name, c.Int64(name)) }

// duration converts the number n of the setting.
func duration(name string, n int64) time.Duration {
	unit := time.Millisecond
	switch name[strings.LastIndexByte(name, '.')+1:] {
	case "seconds", "secs":
		unit = time.Second
	case "minutes":
		unit = time.Minute
	case "hours":
		unit = time.Hour
	}
	if n > math.MaxInt64/int64(unit) {
		return math.MaxInt64
	}
	if n < 0 {
		return -1
	}
	return time.Duration(n) * unit
}

// Source tells where the value in force was set.
func (c *Config) Source(name string) Source {
	_, _, source := c.state.Load().get(setting(name))
	return source
}

// Set changes one value, as -o does. After an error nothing has changed.
func (c *Config) Set(name, text string) error {
	c.changing.Lock()
	defer c.changing.Unlock()
	was := c.state.Load()
	l := loader{set: maps.Clone(was.set), borrowed: was.interBroker}
	l.put(name, text, "-o")
	st := l.finish()
	if err := l.err(); err != nil {
		return err
	}
	st.adopted = was.adopted
	st.store(was.stored)
	c.state.Store(st)
	return nil
}

// SetPort changes the port of the client listener. Port 0 gives every listener a free port,
// including the admin listener and the schema registry.
func (c *Config) SetPort(port int) error {
	if port < 0 || port > 65535 {
		return fmt.Errorf("port %d: out of range (allowed 0 ... 65535)", port)
	}
	c.changing.Lock()
	defer c.changing.Unlock()
	st := *c.state.Load()
	if port != 0 && st.controllerOnly {
		return fmt.Errorf("port %d: a node without the broker role has no listener for clients", port)
	}
	if port != 0 && len(st.listeners) != 1 {
		return fmt.Errorf("port %d: there are %d client listeners; set their ports in listeners", port, len(st.listeners))
	}
	st.listeners = slices.Clone(st.listeners)
	text, _, source := st.get(setting("listeners"))
	items := splitList(text)
	for i := range st.listeners {
		st.listeners[i].Port = port
		for j, item := range items {
			if one, err := parseListener(item); err == nil && one.Name == st.listeners[i].Name {
				items[j] = st.listeners[i].String()
			}
		}
	}
	st.set = maps.Clone(st.set)
	st.set["listeners"] = value{strings.Join(items, ","), "--port", source}
	if port == 0 && !st.admin.Off {
		st.admin.Port = 0
		_, _, source := st.get(setting(adminListener))
		st.set[adminListener] = value{st.admin.Address(), "--port", source}
	}
	if port == 0 && st.schemas.On {
		st.schemas.Port = 0
		st.set[SchemasListener] = value{st.schemas.Address(), "--port", st.set[SchemasListener].source}
	}
	c.state.Store(&st)
	return nil
}

// SetDataDir replaces log.dirs by one path, which may contain commas.
func (c *Config) SetDataDir(dir string) {
	c.changing.Lock()
	defer c.changing.Unlock()
	st := *c.state.Load()
	st.set = maps.Clone(st.set)
	st.set["log.dirs"] = value{strings.ReplaceAll(dir, ",", "\\,"), "--data-dir", StaticBroker}
	c.state.Store(&st)
}

// DataDirs returns the log directories, without duplicates.
func (c *Config) DataDirs() []string {
	dirs := c.List("log.dirs")
	if len(dirs) == 0 {
		dirs = c.List("log.dir")
	}
	var once []string
	for _, dir := range dirs {
		if !slices.ContainsFunc(once, func(other string) bool { return filepath.Clean(other) == filepath.Clean(dir) }) {
			once = append(once, dir)
		}
	}
	return once
}

// Listeners returns the listeners for clients in the order of the configuration, without the
// controller listener. They can change at run time.
func (c *Config) Listeners() []Listener { return c.state.Load().listeners }

// AdvertisedListeners returns the configured advertised addresses. If it is empty, each client is
// told the address that it used.
func (c *Config) AdvertisedListeners() []Listener { return c.state.Load().advertised }

// Voters returns the nodes of controller.quorum.voters by id, or else those of
// controller.quorum.bootstrap.servers. It returns nil for a single node.
func (c *Config) Voters() []Voter { return c.state.Load().voters }

// ControllerListener returns the listener for the other nodes of the cluster. Port 0 means any free
// port.
func (c *Config) ControllerListener() Listener { return c.state.Load().controller }

// AdvertisedController returns the address of the controller listener that other nodes use. Its
// name is empty if the configuration has none.
func (c *Config) AdvertisedController() Listener { return c.state.Load().advertisedController }

// File returns the path of the configuration file, or "".
func (c *Config) File() string { return c.file }

// Warnings returns messages for the user, to be shown once at the start.
func (c *Config) Warnings() []string { return c.warnings }

// Ineffective returns the sorted names of the Kafka settings that are set and have no effect. It
// leaves out the settings that seem to protect something, because Warnings explains those.
func (c *Config) Ineffective() []string {
	var names []string
	st := c.state.Load()
	for name, v := range st.set {
		if s, base := brokerSetting(name); s != nil && v.source != Default &&
			(s.Support == NoEffect || (base != name && !ofListener(base)) || st.unusedBetweenBrokers(name)) && st.unusedProtection(name, v.text) == "" {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// PageCacheBytes is the name of the setting for the budget of the page cache.
const PageCacheBytes = "millrace.page.cache.bytes"

// LeastPageCache is the smallest budget in bytes.
const LeastPageCache = 16 << 20
