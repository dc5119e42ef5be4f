//go:build compat

package compat

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/config"
)

// boundaryValues has the values that each setting of a type is tried with. Operators write 0 and -1
// for "no limit", and a day is beyond most limits of an interval.
var boundaryValues = map[config.Type][]string{
	config.Boolean:  {"true", "false", "1"},
	config.Short:    {"-1", "0", "1", "32767", "32768"},
	config.Int:      {"-2", "-1", "0", "1", "86400000", "2147483647", "2147483648"},
	config.Long:     {"-3", "-2", "-1", "0", "1", "86400000", "9223372036854775807"},
	config.Double:   {"-1", "0", "1", "2"},
	config.String:   {"", "x"},
	config.List:     {"", "x"},
	config.Class:    {"", "x"},
	config.Password: {"", "x"},
}

// brokerCombinations has values that are allowed or not by another setting.
var brokerCombinations = []string{
	"max.connections.per.ip=0 max.connections.per.ip.overrides=127.0.0.1:100",
	"max.connections.per.ip=0 max.connections.per.ip.overrides=",
	"max.connections.per.ip.overrides=127.0.0.1:0",
	"listener.name.plaintext.max.connections=0",
	"listener.name.plaintext.max.connections=1",
	"listener.name.plaintext.max.connection.creation.rate=0",
	"group.consumer.assignment.interval.ms=15000",
	"group.consumer.assignment.interval.ms=15001",
	"log.retention.ms=1000 log.local.retention.ms=1000",
	"log.retention.ms=1000 log.local.retention.ms=1001",
	"log.retention.ms=1000 log.local.retention.ms=-1",
	"log.retention.bytes=1000 log.local.retention.bytes=1000",
	"log.retention.bytes=1000 log.local.retention.bytes=1001",
	"log.retention.bytes=1000 log.local.retention.bytes=-1",
	"log.local.retention.ms=1000 log.remote.copy.lag.ms=1001",
	"log.local.retention.bytes=1000 log.remote.copy.lag.bytes=1001",
	"log.cleaner.min.compaction.lag.ms=20 log.cleaner.max.compaction.lag.ms=10",
	"log.roll.ms=1000 log.roll.jitter.ms=2000",
	"log.segment.bytes=1048576 message.max.bytes=2000000",
}

// boundaries asks whether a few values of every setting of brokers, topics and groups would be
// accepted. It stores nothing, and compares only the error codes.
func boundaries(c *talk) {
	verdict := func(kind kmsg.ConfigResourceType, resource string, settings ...string) string {
		r := changes(kind, resource, settings...)
		r.ValidateOnly = true
		results := c.quiet(1, r).(*kmsg.IncrementalAlterConfigsResponse).Resources
		if len(results) != 1 {
			panic(stop("no result for " + strings.Join(settings, " ")))
		}
		return itoa(int(results[0].ErrorCode))
	}
	try := func(kind kmsg.ConfigResourceType, resource string, settings []config.Entry) {
		for _, s := range settings {
			if strings.HasPrefix(s.Name, "millrace.") {
				continue
			}
			e := &exchange{label: kind.String() + " " + s.Name}
			for _, value := range boundaryValues[s.Type] {
				e.lines = append(e.lines, line{"with " + value, verdict(kind, resource, s.Name+"="+value)})
			}
			c.exchanges = append(c.exchanges, e)
		}
	}
	defaults, err := config.Text("")
	if err != nil {
		panic(err)
	}
	try(aBroker, "1", defaults.Describe())
	try(aTopic, c.topic("a", 1), defaults.DescribeTopic(nil))
	try(kmsg.ConfigResourceTypeGroupConfig, c.own("group"), config.GroupOf(defaults, nil).Describe())
	for _, settings := range brokerCombinations {
		c.exchanges = append(c.exchanges, &exchange{label: settings, lines: []line{
			{"one broker", verdict(aBroker, "1", strings.Fields(settings)...)},
			{"all brokers", verdict(aBroker, "", strings.Fields(settings)...)},
		}})
	}
}
