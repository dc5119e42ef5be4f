package streams

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/wire"
)

// parse reads subtopologies that are separated by semicolons. Their ids count from 0. The words are
// a source topic, <repartition source, >repartition sink, +changelog, and a&b for a copartition
// group. An internal topic may end in :PARTITIONS.
func parse(text string) *Topology {
	var r wire.StreamsGroupHeartbeatRequestTopology
	for i, part := range strings.Split(text, ";") {
		s := wire.StreamsGroupHeartbeatRequestSubtopology{SubtopologyID: strconv.Itoa(i)}
		sources, repartitioned := map[string]int16{}, map[string]int16{}
		for word := range strings.FieldsSeq(part) {
			name, count, _ := strings.Cut(word[1:], ":")
			n, _ := strconv.Atoi(count)
			internal := wire.StreamsGroupHeartbeatRequestTopicInfo{Name: name, NumPartitions: int32(n)}
			switch {
			case word[0] == '<':
				repartitioned[name] = int16(len(s.RepartitionSourceTopics))
				s.RepartitionSourceTopics = append(s.RepartitionSourceTopics, internal)
			case word[0] == '>':
				s.RepartitionSinkTopics = append(s.RepartitionSinkTopics, name)
			case word[0] == '+':
				s.StateChangelogTopics = append(s.StateChangelogTopics, internal)
			case strings.Contains(word, "&"):
				var g wire.StreamsGroupHeartbeatRequestCopartitionGroup
				for name := range strings.SplitSeq(word, "&") {
					if i, ok := repartitioned[name]; ok {
						g.RepartitionSourceTopics = append(g.RepartitionSourceTopics, i)
					} else if i, ok := sources[name]; ok {
						g.SourceTopics = append(g.SourceTopics, i)
					} else {
						g.SourceTopics = append(g.SourceTopics, 99)
					}
				}
				s.CopartitionGroups = append(s.CopartitionGroups, g)
			default:
				sources[word] = int16(len(s.SourceTopics))
				s.SourceTopics = append(s.SourceTopics, word)
			}
		}
		r.Subtopologies = append(r.Subtopologies, s)
	}
	return FromRequest(&r)
}

// topics reads a list such as "a:4 b:2".
func topics(text string) PartitionCount {
	counts := map[string]int32{}
	for word := range strings.FieldsSeq(text) {
		name, count, _ := strings.Cut(word, ":")
		n, _ := strconv.Atoi(count)
		counts[name] = int32(n)
	}
	return func(topic string) int32 { return counts[topic] }
}

func TestResolve(t *testing.T) {
	for _, c := range []struct{ name, topology, topics, want string }{
		{"the largest source decides the tasks", "a b", "a:2 b:5", "tasks [5]"},
		{"sources are missing", "e d; c b a", "b:1", "1: Source topics a, c, d and 1 additional topics are missing."},
		{"internal topics are missing", "a >r; <r +log", "a:3", "create log:3 r:3"},
		{"one is missing", "a >r; <r +log", "a:3 r:3", "create log:3"},
		{"all exist", "a >r; <r +log", "a:3 r:3 log:3", "tasks [3 3]"},
		{"a fixed count", "a >r; <r:7 +log", "a:3", "create log:7 r:7"},
		{"a fixed count needs no writer", "<r:2", "", "create r:2"},
		{"counts pass against the order", "<r2 +log; <r1 >r2; a >r1", "a:4", "create log:4 r1:4 r2:4"},
		{"a loop with a source", "a <back >r; <r >back", "a:2", "create back:2 r:2"},
		{"the external side of a join decides", "a >r; b <r b&r +log", "a:8 b:3", "create log:3 r:3"},
		{"the larger internal side decides", "a >r; b >s; <r <s r&s", "a:2 b:6", "create r:6 s:6"},
		{"the fixed side decides", "a >r; b >s; <r:4 <s r&s", "a:2 b:6", "create r:4 s:4"},
		{"a fixed count outside the join does not decide", "a >r >x; b >s; <r <s r&s; <x:9", "a:2 b:6", "create r:6 s:6 x:9"},
		{"the sides of a join differ", "b a b&a", "a:2 b:3", "2: Following topics do not have the same number of partitions: [{a=2, b=3}]"},
		{"two fixed sides differ", "<r:2 <s:3 r&s", "", "2: Following topics do not have the same number of partitions: [{r=2, s=3}]"},
		{"a fixed side differs from the external one", "a <r:2 a&r", "a:3",
			"2: Number of partitions [2] of repartition topic [r] doesn't match number of partitions [3] of the source topic."},
		{"the source has grown", "a +log", "a:4 log:3", "2: Existing topic log has different number of partitions: expected 4, found 3"},
		{"a source is its own changelog", "a +a", "a:4", "tasks [4]"},
	} {
		topology := parse(c.topology)
		if err := topology.Err(); err != nil {
			t.Errorf("%s: %v", c.name, err)
			continue
		}
		l, got := topology.Resolve(topics(c.topics)), "create"
		for _, topic := range l.Missing {
			got += fmt.Sprintf(" %s:%d", topic.Name, topic.Partitions)
		}
		if l.Ready() {
			got = fmt.Sprint("tasks ", l.tasks)
		} else if l.Status.Code != MissingInternalTopics {
			got = fmt.Sprintf("%d: %s", l.Status.Code, l.Status.Detail)
		}
		if got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.name, got, c.want)
		}
	}
}

func TestInvalidTopologies(t *testing.T) {
	for topology, want := range map[string]string{
		"+log":          "no source topic",
		"a +log:3":      "undefined partition count",
		"<r:-1":         "expected 0 or more",
		"a; a":          "more than once",
		"<r":            "no subtopology writes it",
		"<r >s; <s >r":  "in a loop",
		"a b a&unknown": "outside its topics",
	} {
		parsed := parse(topology)
		if err := parsed.Err(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want an error with %q", topology, err, want)
		}
		if parsed.Resolve(func(string) int32 { return 1 }).Ready() {
			t.Errorf("%s is ready", topology)
		}
	}
	record := *parse("a; b").Record()
	record.Subtopologies[1].SubtopologyID = "0"
	if err := NewTopology(record).Err(); err == nil || !strings.Contains(err.Error(), "two subtopologies") {
		t.Errorf("an id twice: %v", err)
	}
}

func TestOrderOfSubtopologiesDoesNotMatter(t *testing.T) {
	record := *parse("a; b").Record()
	record.Subtopologies[0], record.Subtopologies[1] = record.Subtopologies[1], record.Subtopologies[0]
	if swapped := NewTopology(record); !swapped.Equal(parse("a; b")) || swapped.Equal(parse("b; a")) {
		t.Error("the comparison depends on the order, or not on the content")
	}
}
