package config

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/millrace/millrace/internal/base/textfile"
)

// withoutFile has the defaults of a broker without a configuration file. Unlike Kafka's they let a
// single broker start at once, on loopback.
var withoutFile = map[string]string{
	"node.id":                          "1",
	"listeners":                        "PLAINTEXT://127.0.0.1:9092",
	"log.dirs":                         "millrace-data",
	"group.initial.rebalance.delay.ms": "0",
	"transaction.state.log.min.isr":    "1",
}

// Load reads the file, if its name is not empty, and applies the overrides, each of them key=value.
// The error lists every mistake on a line of its own: `file:line: key: problem (got X, allowed Y)`.
func Load(file string, overrides []string) (*Config, error) { return LoadWith(nil, file, overrides) }

// LoadWith does the same as Load with other defaults for some settings.
func LoadWith(defaults map[string]string, file string, overrides []string) (*Config, error) {
	env := newEnvironment("", os.Environ())
	if file == "" {
		l := newLoader(withoutFile, defaults)
		l.env = env
		return l.load("", nil, overrides)
	}
	text, err := textfile.Read(file)
	if err != nil {
		return nil, err
	}
	l := newLoader(defaults)
	l.env = env
	return l.load(file, l.parse(file, text), overrides)
}

// Parse does the same as Load with a text that has been read already. The name of the file appears
// in messages.
func Parse(file, text string, overrides []string) (*Config, error) {
	l := newLoader()
	return l.load(file, l.parse(file, text), overrides)
}

// Text reads the settings of a program that runs a node by itself. The text has the format of a
// file. The other settings have the defaults of a broker without a file.
func Text(text string) (*Config, error) {
	const name = "Properties"
	l := newLoader(withoutFile)
	c, err := l.load(name, l.parse(name, text), nil)
	if err != nil {
		return nil, err
	}
	c.file = ""
	return c, nil
}

// newLoader returns a loader with other defaults for some settings. Later ones are stronger.
func newLoader(defaults ...map[string]string) *loader {
	l := &loader{set: map[string]value{}}
	for _, some := range defaults {
		for name, text := range some {
			l.set[name] = value{text, "", Default}
		}
	}
	return l
}

// parse returns the properties of a text. The name of the text appears in messages.
func (l *loader) parse(name, text string) []property {
	properties, mistakes := parseProperties(text)
	for _, m := range mistakes {
		l.errs = append(l.errs, fmt.Errorf("%s:%d: %s", name, m.line, m.message))
	}
	return properties
}

// settingsOf returns the properties of a file with their places.
func (l *loader) settingsOf(file string, properties []property) (list []setText) {
	seen := map[string]int{}
	for _, p := range properties {
		where := fmt.Sprintf("%s:%d", file, p.line)
		if before, twice := seen[p.key]; twice {
			l.warnings = append(l.warnings, fmt.Sprintf("%s: %s is also set on line %d; the last line applies", where, p.key, before))
		}
		seen[p.key] = p.line
		list = append(list, setText{key: p.key, text: p.value, where: where})
	}
	return list
}

func (l *loader) load(file string, properties []property, overrides []string) (*Config, error) {
	const strictness = "millrace.unknown.config"
	list := l.settingsOf(file, properties) // in the order in which they apply
	if l.container {
		list = l.addVariables(list)
	}
	for _, o := range overrides {
		name, text, ok := strings.Cut(o, "=")
		list = append(list, setText{key: strings.TrimSpace(name), text: text, where: "-o"})
		if !ok || name == "" {
			list[len(list)-1].mistake = fmt.Errorf("-o %s: expected key=value", o)
		}
	}
	l.resolve(list)
	// millrace.unknown.config applies to the whole file, so it is read before the other settings.
	lenient := false
	for _, v := range list {
		if v.key == strictness {
			lenient = strings.TrimSpace(v.text) == "warn"
		}
	}
	for _, v := range list {
		l.lenient = lenient || v.variable // a container also has variables for other programs
		if v.mistake != nil {
			l.errs = append(l.errs, v.mistake)
			continue
		}
		l.put(v.key, v.text, v.where)
	}
	l.lenient = lenient
	if l.container {
		l.completeContainer()
	} else {
		l.readJAASFile(l.env.jaasPath())
	}
	st := l.finish()
	l.warnOfOuterBlanks(st)
	if !lenient {
		l.refuseMissingProtection(st, list)
	}
	if err := l.err(); err != nil {
		return nil, err
	}
	if _, set := l.set["node.id"]; !set && file != "" {
		l.warnings = append(l.warnings, "node.id is not set: this is node "+setting("node.id").Default)
	}
	for _, i := range l.ignored {
		l.warnings = append(l.warnings, i.String())
	}
	c := &Config{file: file, warnings: l.warnings, firstUsers: l.firstUsers}
	c.state.Store(st)
	return c, nil
}

// setText is a setting as it was written.
type setText struct {
	key, text, where string
	variable         bool  // the setting is a variable of the container's environment
	mistake          error // the text cannot be used
}

// loader collects the values and the mistakes of a configuration.
type loader struct {
	set      map[string]value
	lenient  bool // unknown names that look like typing errors cause warnings, not errors
	errs     []error
	warnings []string
	ignored  []ignored

	container  bool
	borrowed   InterBroker // holds the fields that protectReplication sets
	env        environment // empty for a program that runs a node by itself
	firstUsers []FirstUser
}

func (l *loader) err() error { return errors.Join(l.errs...) }

// fail records a mistake in a setting, with the place where it was set.
func (l *loader) fail(name, format string, args ...any) {
	where := cmp.Or(l.set[name].where, "default")
	// Keeps the message on one line.
	message := strings.ReplaceAll(fmt.Sprintf(format, args...), "\n", `\n`)
	l.errs = append(l.errs, fmt.Errorf("%s: %s: %s", where, name, message))
}

// failAt records a mistake in a variable.
func (l *loader) failAt(variable, format string, args ...any) {
	l.errs = append(l.errs, fmt.Errorf("%s: %s", printable(variable), fmt.Sprintf(format, args...)))
}

// warn records a message for the user.
func (l *loader) warn(format string, args ...any) {
	l.warnings = append(l.warnings, fmt.Sprintf(format, args...))
}

// put checks a value and stores it.
func (l *loader) put(name, text, where string) {
	s := lookup(Broker, name)
	if s == nil {
		l.putUnknown(name, text, where)
		return
	}
	text = l.fromBoolean(s, text)
	if err := s.check(text); err != nil {
		if before, _, found := strings.Cut(text, " #"); found && s.check(before) == nil {
			err = fmt.Errorf("%w; put the comment on a line of its own", err)
		}
		l.errs = append(l.errs, fmt.Errorf("%s: %s: %s", where, name, err))
		return
	}
	l.warnSuspicious(s, text, where)
	text = strings.TrimSpace(text)
	if near := s.nearest(text); near != text {
		l.warnings = append(l.warnings, fmt.Sprintf("%s: %s: %s is not supported; using %s", where, name, text, near))
		text = near
	}
	l.set[name] = value{text, where, StaticBroker}
}

// fromBoolean returns the value for which true or false stands in a setting, or else the text.
// The words on and off count as these two, in either case.
func (l *loader) fromBoolean(s *Setting, text string) string {
	if s.True == "" {
		return text
	}
	switch strings.ToLower(strings.TrimSpace(text)) {
	case "true", "on":
		if s.Name == adminListener && l.container {
			return inContainer[adminListener]
		}
		if s.Name == SchemasListener && l.container {
			return PublicSchemas
		}
		return s.True
	case "false", "off":
		return s.False
	}
	return text
}

// warnSuspicious warns about a valid value that is probably a mistake.
func (l *loader) warnSuspicious(s *Setting, text, where string) {
	warn := func(format string, args ...any) {
		l.warnings = append(l.warnings, fmt.Sprintf("%s: %s: %s", where, s.Name, fmt.Sprintf(format, args...)))
	}
	switch left := findLeftover(text); {
	case left == "":
	case s.Sensitive: // the placeholder may be a part of the secret
		warn("it seems to have a placeholder that was not replaced")
	default:
		warn("%q looks like a placeholder that was not replaced", left)
	}
	if text = strings.TrimSpace(text); len(text) > 1 && text[0] == '"' && text[len(text)-1] == '"' {
		warn("the quotes are part of the value")
	}
	if s.Type != List {
		return
	}
	items := strings.Split(text, ",")
	switch {
	case strings.TrimSpace(text) == "" && s.Default == "" && !s.Null, strings.TrimSpace(text) == "" && s.OneOf != nil:
	case strings.TrimSpace(text) == "":
		warn("the value is empty, so the setting counts as not set")
	case slices.ContainsFunc(items, func(item string) bool { return strings.TrimSpace(item) == "" }):
		warn("the list has an empty element: check the commas")
	}
	seen := map[string]bool{}
	for _, item := range splitList(text) {
		if s == setting("log.dirs") || s == setting("log.dir") {
			item = filepath.Clean(item)
		}
		if seen[item] {
			warn("%s is listed twice; the second one has no effect", item)
		}
		seen[item] = true
	}
}

// leftover matches placeholders of templates and shells that should have been replaced.
var leftover = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`\$\{[^}]*\}|\{\{.*?\}\}|\$\([^)]*\)|<%.*?%>`)
})

// findLeftover returns the first placeholder in the text, or "". A usual start does not compile the
// pattern.
func findLeftover(text string) string {
	if !strings.ContainsAny(text, "{(%") {
		return ""
	}
	return leftover().FindString(text)
}

// putUnknown handles a name that is not in the table. Files for Kafka contain many names that have
// no effect.
func (l *loader) putUnknown(name, text, where string) {
	if rest, ok := strings.CutPrefix(name, "listener.name."); ok {
		// Kafka ignores a listener's name in upper case here, and with it the protection.
		if listener, key, found := strings.Cut(rest, "."); found {
			name = listenerPrefix(listener) + key
		}
	}
	mistake, why := explainUnknown(name)
	if mistake != "" {
		if l.lenient {
			l.warnings = append(l.warnings, fmt.Sprintf("%s: %s: %s", where, printable(name), mistake))
		} else {
			l.errs = append(l.errs, fmt.Errorf("%s: %s: %s", where, printable(name), mistake))
		}
		return
	}
	if why != "" {
		l.ignore(name, why)
	}
	s, base := brokerSetting(name)
	if name == timestampDifference {
		s = setting("log.message.timestamp.before.max.ms")
	}
	if name == timestampDifference || (s != nil && base != name) {
		if err := s.check(text); err != nil {
			l.errs = append(l.errs, fmt.Errorf("%s: %s: %w", where, name, err))
			return
		}
		l.warnSuspicious(s, text, where)
	}
	l.set[name] = value{strings.TrimSpace(text), where, StaticBroker}
}

// printable escapes control characters, so that a name from a file is shown on one line.
func printable(name string) string {
	quoted := strconv.Quote(name)
	return quoted[1 : len(quoted)-1]
}

// checkCombinations warns about values that do not fit together. Kafka refuses most of them.
func (l *loader) checkCombinations(st *state, get func(string) string) {
	warn := func(name, format string, args ...any) {
		l.warnings = append(l.warnings, fmt.Sprintf("%s: %s: %s", l.set[name].where, name, fmt.Sprintf(format, args...)))
	}
	if get(PageCacheBytes) != "" {
		if bytes := st.int64(PageCacheBytes); bytes >= 0 && bytes < LeastPageCache {
			l.fail(PageCacheBytes, "out of range (got %d, allowed -1 to switch the limit off, or %d and more)", bytes, LeastPageCache)
		}
	}
	if queued := st.int64("queued.max.request.bytes"); queued > 0 && queued < 1<<20 {
		l.fail("queued.max.request.bytes", "out of range (got %d, allowed -1, or %d and more)", queued, 1<<20)
	} else if queued > 0 && queued < st.int64("socket.request.max.bytes") {
		warn("queued.max.request.bytes", "it is smaller than the largest request (socket.request.max.bytes=%s)", get("socket.request.max.bytes"))
	}
	if keys, threads := st.int64("log.cleaner.dedupe.buffer.size"), max(st.int64("log.cleaner.threads"), 1); keys/threads < 1<<20 {
		warn("log.cleaner.dedupe.buffer.size", "%d bytes for %d threads: compaction is slow with less than 1048576 bytes per thread", keys, threads)
	}
	if st.controls && len(st.voters) > 0 && st.voters[0].ID != AnyNode &&
		!slices.ContainsFunc(st.voters, func(v Voter) bool { return strconv.Itoa(int(v.ID)) == get("node.id") }) {
		l.warnings = append(l.warnings,
			fmt.Sprintf("node %s is not in controller.quorum.voters: it joins the cluster as an observer, without a vote", get("node.id")))
	}
}

// finish checks settings that depend on each other, and derives the state that is read often.
func (l *loader) finish() *state {
	st := &state{set: l.set, kerberos: l.env.kerberos()}
	old, hasOld := l.set["broker.id"]
	id, hasID := l.set["node.id"]
	switch {
	case hasOld && hasID && id.source != Default && old.text != id.text:
		l.fail("broker.id", "differs from node.id (got %s and %s)", old.text, id.text)
	case hasOld && strings.HasPrefix(old.text, "-"):
		l.fail("broker.id", "out of range (got %s, allowed 0 ... %d)", old.text, maxInt)
	case hasOld:
		l.set["node.id"] = old
	}
	get := func(name string) string { text, _, _ := st.get(setting(name)); return text }
	l.roles(st, get)
	for _, name := range []string{"default.replication.factor", "offsets.topic.replication.factor", "transaction.state.log.replication.factor"} {
		v, set := l.set[name]
		if factor, err := strconv.Atoi(v.text); set && err == nil && factor > 1 && st.voters == nil {
			l.warnings = append(l.warnings, fmt.Sprintf("%s: %s: this node is not in a cluster, so there is one replica, not %d", v.where, name, factor))
		}
	}
	l.listeners(st, get)
	l.protection(st)
	l.authorizer(st, get)
	l.sasl(st)
	l.checkCombinations(st, get)
	l.applyOldNames(st)
	l.admin(st, get)
	l.schemas(st, get)
	l.warnOfGroups(st)
	l.warnOfRescue(st)
	l.bucket(st, get)
	if len(l.errs) == 0 {
		st.topic = st.topicDefaults()
	}
	return st
}
