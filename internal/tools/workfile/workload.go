package workfile

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	yaml "go.yaml.in/yaml/v3"
)

// Workload is the content of a workload file.
type Workload struct {
	Name string
	// Translated has the flags for the keys of the OpenMessaging Benchmark. It is empty if the file
	// has only a name and our own section.
	Translated []Setting
	Own        []Setting // the flags in the section millrace; the flag config may occur several times
	Notes      []string
}

// ownKey is the key of our own section. The OpenMessaging Benchmark ignores it.
const ownKey = "millrace"

// usualKeys are in every workload of the OpenMessaging Benchmark.
const usualKeys = "topics partitionsPerTopic messageSize subscriptionsPerTopic producersPerTopic consumerPerSubscription producerRate testDurationMinutes"

const otherKeys = "name payloadFile useRandomizedPayloads randomBytesRatio randomizedPayloadPoolSize keyDistributor consumerBacklogSizeGB " +
	"backlogDrainRatio warmupDurationMinutes driverClass " + ownKey

// HighestRate is the value of the flag rate for a producerRate of 0, with which the OpenMessaging
// Benchmark searches the highest rate without a growing backlog.
const HighestRate = "highest"

// unlimitedRate is the rate with which the public workloads ask for the highest throughput.
const unlimitedRate = 10_000_000

// longestRun is the limit of the durations of a workload, in minutes.
const longestRun = 365 * 24 * 60

// ReadWorkload reads a workload file.
func ReadWorkload(path string) (*Workload, error) {
	f, err := open(path, strings.Fields(usualKeys+" "+otherKeys))
	if err != nil {
		return nil, err
	}
	if f.nodes["driverClass"] != nil {
		return nil, fmt.Errorf("%s is a driver: give it with --driver", path)
	}
	w := &Workload{}
	w.Name, _ = f.text("name")
	w.readOwn(f)
	delete(f.nodes, "name")
	delete(f.nodes, ownKey)
	if len(f.nodes) > 0 {
		w.translate(f)
	} else if len(w.Own) == 0 && f.err == nil {
		return nil, fmt.Errorf("%s is not a workload: it has no key such as messageSize, and no section %s", path, ownKey)
	}
	w.Notes = f.notes
	return w, f.err
}

func (w *Workload) translate(f *file) {
	set := func(flag, key string, value any) {
		w.Translated = append(w.Translated, Setting{flag, fmt.Sprint(value), f.where(key)})
	}
	for _, k := range [][2]string{{"topics", "topics"}, {"partitions", "partitionsPerTopic"}, {"producers", "producersPerTopic"}, {"size", "messageSize"}} {
		if n, ok := f.count(k[1], 1); ok {
			set(k[0], k[1], n)
		}
	}
	groups, hasGroups := f.count("subscriptionsPerTopic", 0)
	consumers, hasConsumers := f.count("consumerPerSubscription", 0)
	if (hasGroups && groups == 0) || (hasConsumers && consumers == 0) {
		set("groups", "subscriptionsPerTopic", 0)
	} else {
		set("groups", "subscriptionsPerTopic", max(1, groups))
		set("consumers", "consumerPerSubscription", max(1, consumers))
	}
	switch rate, given := f.number("producerRate", 0, 1e9); {
	case rate >= unlimitedRate:
		f.note("producerRate %s is taken as no limit: the producers send as fast as the broker responds", formatNumber(rate))
		set("rate", "producerRate", 0)
	case rate == 0 && given:
		set("rate", "producerRate", HighestRate)
	default:
		set("rate", "producerRate", formatNumber(rate))
	}
	minutes := func(v float64) time.Duration { return time.Duration(v * float64(time.Minute)).Round(time.Millisecond) }
	if v, ok := f.number("testDurationMinutes", 0.001, longestRun); ok {
		set("duration", "testDurationMinutes", minutes(v))
	}
	warmup, ok := f.number("warmupDurationMinutes", 0, longestRun)
	if !ok {
		warmup = 1 // the default of the OpenMessaging Benchmark
	}
	set("warmup", "warmupDurationMinutes", minutes(warmup))
	// The size is in GiB, and is that of all subscriptions together.
	if v, _ := f.number("consumerBacklogSizeGB", 0, 1<<20); v > 0 {
		set("backlog", "consumerBacklogSizeGB", int64(v*(1<<30))/max(1, groups))
	}
	switch keys, _ := f.text("keyDistributor"); strings.ToUpper(keys) {
	case "", "NO_KEY":
	case "KEY_ROUND_ROBIN":
		f.note("the keys of KEY_ROUND_ROBIN are drawn at random")
		fallthrough
	case "RANDOM_NANO":
		set("keys", "keyDistributor", "uniform:10000")
	default:
		f.fail("keyDistributor", "%.60q is not NO_KEY, KEY_ROUND_ROBIN or RANDOM_NANO", keys)
	}
	idle := []string{"randomizedPayloadPoolSize", "backlogDrainRatio", "payloadFile"}
	if f.boolean("useRandomizedPayloads") {
		ratio, _ := f.number("randomBytesRatio", 0, 1)
		set("entropy", "randomBytesRatio", formatNumber(max(ratio, 1e-6))) // 0 is the default of the flag
	} else {
		idle[2] = "randomBytesRatio"
		if name, ok := f.text("payloadFile"); ok {
			set("data", "payloadFile", "file:"+f.find(name))
		}
	}
	has := func(key string) bool { _, ok := f.text(key); return ok }
	if idle = slices.DeleteFunc(idle, func(key string) bool { return !has(key) }); len(idle) > 0 {
		f.note("without an effect: %s", strings.Join(idle, ", "))
	}
	if missing := slices.DeleteFunc(strings.Fields(usualKeys), has); len(missing) > 0 {
		f.note("missing, so the defaults of the flags apply: %s", strings.Join(missing, ", "))
	}
}

// find returns the path of a file that a workload names. The public workloads name their payloads
// from the parent of their own directory.
func (f *file) find(name string) string {
	dir := filepath.Dir(f.path)
	for _, base := range []string{dir, filepath.Join(dir, "..")} {
		path := filepath.Join(base, filepath.FromSlash(strings.ReplaceAll(name, `\`, "/")))
		if _, err := os.Stat(path); err == nil && !filepath.IsAbs(name) {
			return path
		}
	}
	return name
}

// readOwn reads the section millrace, whose keys are the names of flags.
func (w *Workload) readOwn(f *file) {
	section := f.nodes[ownKey]
	if section == nil || section.Tag == "!!null" {
		return
	}
	if section.Kind != yaml.MappingNode {
		f.fail(ownKey, "expected indented lines with flags, such as \"rate: 10k\"")
		return
	}
	own := &file{path: f.path, nodes: map[string]*yaml.Node{}}
	for pair := range slices.Chunk(section.Content, 2) {
		flag := strings.ReplaceAll(strings.ToLower(strings.TrimLeft(strings.TrimSpace(pair[0].Value), "-")), "_", "-")
		if before := own.nodes[flag]; before != nil {
			own.fail(flag, "it is set again on line %d; remove one of them", pair[0].Line)
		}
		own.nodes[flag] = resolved(pair[1])
		if flag == "config" {
			settings := own.properties(flag)
			for _, key := range sortedKeys(settings) {
				w.Own = append(w.Own, Setting{flag, key + "=" + settings[key], own.where(flag)})
			}
			continue
		}
		value, ok := own.text(flag)
		if !ok {
			own.fail(flag, "the value is missing")
		}
		if whole, fraction, _ := strings.Cut(value, "."); strings.Trim(value, "0123456789.") == "" &&
			((len(fraction) == 3 && whole != "0") || (len(whole) > 1 && whole[0] == '0')) {
			own.fail(flag, "%q is ambiguous; write it without separators and leading zeros", value)
		}
		if is, known := truth(value); known {
			value = strconv.FormatBool(is)
		}
		kind, name, _ := strings.Cut(value, ":")
		if flag == "payload-file" {
			value = f.find(value)
		} else if kind == "file" || kind == "trace" {
			value = kind + ":" + f.find(name)
		}
		w.Own = append(w.Own, Setting{flag, value, own.where(flag)})
	}
	if f.err == nil {
		f.err = own.err
	}
}

// Write writes a workload file with our own section, and with comments above it.
func Write(w io.Writer, name string, flags []Setting, comments []string) error {
	var b strings.Builder
	quoted := func(value string) string {
		plain, err := yaml.Marshal(&yaml.Node{Kind: yaml.ScalarNode, Value: value})
		if text := strings.TrimSuffix(string(plain), "\n"); err == nil && text == value {
			return value
		}
		return strconv.Quote(value)
	}
	for _, comment := range comments {
		fmt.Fprintf(&b, "# %s\n", strings.Join(strings.Fields(comment), " "))
	}
	if name != "" {
		fmt.Fprintf(&b, "name: %s\n", quoted(name))
	}
	fmt.Fprintf(&b, "%s:\n", ownKey)
	for i, s := range flags {
		if s.Flag != "config" {
			fmt.Fprintf(&b, "  %s: %s\n", s.Flag, quoted(s.Value))
			continue
		}
		if i == 0 || flags[i-1].Flag != "config" {
			b.WriteString("  config:\n")
		}
		key, value, _ := strings.Cut(s.Value, "=")
		fmt.Fprintf(&b, "    %s: %s\n", quoted(key), quoted(value))
	}
	_, err := io.WriteString(w, b.String())
	return err
}
