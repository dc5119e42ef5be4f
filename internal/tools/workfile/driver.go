package workfile

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	yaml "go.yaml.in/yaml/v3"

	"github.com/millrace/millrace/internal/config"
)

// Driver is the content of a driver file for Kafka.
type Driver struct {
	Flags      []Setting         // the replicas, and the settings of the topics as the flag config
	Connection map[string]string // bootstrap.servers, security.protocol and the like
	Client     map[string]string // the other settings of producers and consumers
	Notes      []string
}

// ReadDriver reads a driver file.
func ReadDriver(path string) (*Driver, error) {
	f, err := open(path, strings.Fields("name driverClass replicationFactor topicConfig commonConfig producerConfig consumerConfig messageSize"))
	if err != nil {
		return nil, err
	}
	switch class, ok := f.text("driverClass"); {
	case f.nodes["messageSize"] != nil:
		return nil, fmt.Errorf("%s is a workload: give it with --workload", path)
	case !ok:
		return nil, fmt.Errorf("%s is not a driver: it has no driverClass", path)
	case !strings.Contains(strings.ToLower(class), "kafka") && !strings.Contains(strings.ToLower(class), "redpanda"):
		return nil, fmt.Errorf("%s: %.100q is not a driver for Kafka's protocol", f.where("driverClass"), class)
	}
	d := &Driver{Connection: map[string]string{}, Client: map[string]string{}}
	if n, ok := f.count("replicationFactor", -1); ok {
		d.Flags = append(d.Flags, Setting{"replicas", fmt.Sprint(n), f.where("replicationFactor")})
	}
	topic := f.properties("topicConfig")
	for _, key := range sortedKeys(topic) {
		d.Flags = append(d.Flags, Setting{"config", key + "=" + topic[key], f.where("topicConfig")})
	}
	for _, key := range []string{"commonConfig", "consumerConfig", "producerConfig"} {
		connection, others := f.clientProperties(key)
		maps.Copy(d.Connection, connection)
		maps.Copy(d.Client, others)
	}
	d.Notes = f.notes
	return d, f.err
}

// properties returns the settings of a key.
func (f *file) properties(key string) map[string]string {
	connection, others := f.clientProperties(key)
	maps.Copy(others, connection)
	return others
}

// clientProperties returns the settings of a key, with those for the connection apart. The value is
// a text in the format of Java's properties, a list of its lines, or a mapping.
func (f *file) clientProperties(key string) (connection, others map[string]string) {
	n := f.nodes[key]
	if n == nil || n.Tag == "!!null" {
		return nil, map[string]string{}
	}
	text := n.Value
	// Without | after the key, YAML joins the lines with blanks.
	if n.Kind == yaml.ScalarNode && n.Style&yaml.LiteralStyle == 0 && strings.Count(text, "=") > 1 && !strings.Contains(strings.TrimSpace(text), "\n") {
		f.fail(key, "several settings are in one line; write \"%s: |\" and one setting a line", key)
	}
	for i, item := range n.Content {
		switch item = resolved(item); {
		case item.Kind != yaml.ScalarNode:
			f.fail(key, "expected one setting a line, as name=value")
		case n.Kind == yaml.MappingNode && i%2 == 0:
			text += item.Value + "="
		default:
			text += strings.ReplaceAll(item.Value, `\`, `\\`) + "\n"
		}
	}
	connection, others, warnings, err := config.ParseClient(key, text)
	if err != nil {
		f.fail(key, "%v", err)
	}
	for _, warning := range warnings {
		f.note("%s", warning)
	}
	return connection, others
}

// Client holds the settings of producers and consumers as flags.
type Client struct {
	Flags      []Setting
	BatchBytes int      // batch.size; 0: not set
	Idle       []string // names of the settings without an effect
	// Stray counts the lines that are not settings. They are not named, because they may be the rest
	// of a password or of a private key.
	Stray int
}

// JavaBatchBytes is the default of batch.size in Kafka's Java client.
const JavaBatchBytes = 16384

// JavaClient returns the settings with which the OpenMessaging Benchmark runs by default: those of
// the Java client of Kafka 4, in a classic consumer group.
func JavaClient() map[string]string {
	return map[string]string{
		"acks": "all", "enable.idempotence": "true", "linger.ms": "5", "batch.size": strconv.Itoa(JavaBatchBytes), "group.protocol": "classic",
	}
}

// TranslateClient translates the settings of Kafka's clients. source names their file.
func TranslateClient(settings map[string]string, source string) (c Client, err error) {
	for _, key := range sortedKeys(settings) {
		name, value := strings.ToLower(key), strings.ToLower(settings[key])
		where := source + ": " + key
		set := func(flag, value string) { c.Flags = append(c.Flags, Setting{flag, value, where}) }
		// number returns the value after it has checked it.
		number := func() string {
			if n, e := strconv.ParseInt(value, 10, 32); e == nil && n >= 0 {
				return strconv.FormatInt(n, 10)
			}
			err = cmp.Or(err, fmt.Errorf("%s: %.60q is not a whole number from 0 on", where, value))
			return "0"
		}
		oneOf := func(allowed ...string) string {
			if !slices.Contains(allowed, value) {
				err = cmp.Or(err, fmt.Errorf("%s: %.60q is not one of %s", where, value, strings.Join(allowed, ", ")))
			}
			return value
		}
		switch name {
		case "acks":
			set("acks", strings.Replace(oneOf("all", "-1", "1", "0"), "-1", "all", 1))
		case "compression.type":
			set("compression", oneOf("none", "gzip", "snappy", "lz4", "zstd"))
		case "enable.idempotence":
			set("idempotent", oneOf("true", "false"))
		case "group.protocol":
			set("group-type", oneOf("classic", "consumer"))
		case "linger.ms":
			set("linger", number()+"ms")
		case "batch.size":
			c.BatchBytes, _ = strconv.Atoi(number())
			c.BatchBytes = max(c.BatchBytes, 1)
		case "max.in.flight.requests.per.connection":
			set("in-flight", number())
		case "fetch.min.bytes":
			set("fetch-min-bytes", number())
		case "fetch.max.wait.ms":
			set("fetch-max-wait", number()+"ms")
		case "fetch.max.bytes", "max.partition.fetch.bytes":
			if name == "fetch.max.bytes" && settings["max.partition.fetch.bytes"] != "" {
				c.Idle = append(c.Idle, key) // one flag limits both
			} else {
				set("fetch-max-bytes", number())
			}
		default:
			if !strings.Contains(key, ".") && (value == "" || strings.Trim(key, "abcdefghijklmnopqrstuvwxyz_-") != "") {
				c.Stray++
			} else if name != "auto.offset.reset" || value != "earliest" { // every run reads from the start
				c.Idle = append(c.Idle, key)
			}
		}
	}
	return c, err
}
