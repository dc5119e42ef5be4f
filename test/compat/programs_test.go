//go:build compat

package compat

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/internal/testing/wait"
)

// startBroker starts the binary under test, unless MILLRACE_COMPAT_BOOTSTRAP names a running
// broker.
func startBroker(t *testing.T, settings ...string) string {
	if bootstrap != "" {
		warmUp(t, bootstrap)
		return bootstrap
	}
	// The classic members of the programs ask for the same session. three.sh sets it, too.
	return startMillrace(t, t.TempDir(), append(settings, "group.consumer.session.timeout.ms=6000")...).Kafka
}

// warmUp waits for the coordinator. The first request makes Kafka create its topic, and some
// clients fail until then.
func warmUp(t *testing.T, addr string) {
	t.Helper()
	admin := kadm.NewClient(connect(t, addr))
	wait.For(t, "the group coordinator", func() bool {
		got, err := admin.FetchOffsets(t.Context(), "warm-up")
		return err == nil && got.Error() == nil
	})
}

// fresh creates a topic with a new name, because an existing broker may contain those of earlier
// runs.
func fresh(t *testing.T, addr, what string, partitions int) string {
	t.Helper()
	name := what + time.Now().Format("-150405.000000")
	if partitions == 0 {
		return name
	}
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	admin := kadm.NewClient(connect(t, addr))
	wait.For(t, "creating "+name, func() bool {
		_, err := admin.CreateTopic(ctx, int32(partitions), -1, nil, name)
		if errors.Is(err, kerr.InvalidReplicationFactor) {
			return false // a broker is stopping
		}
		if err != nil && !errors.Is(err, kerr.TopicAlreadyExists) { // as in Producers.java
			t.Fatalf("create %s: %v", name, err)
		}
		return true
	})
	t.Cleanup(func() {
		if bootstrap != "" {
			_, _ = admin.DeleteTopics(context.Background(), name)
		}
	})
	// Kafka answers before all its brokers know the topic
	awaitTopic(t, admin, name)
	return name
}

// together runs a subtest for each program. Several run concurrently.
func together(t *testing.T, f func(t *testing.T, p program)) bool {
	return t.Run("all", func(t *testing.T) {
		for _, p := range programs {
			t.Run(p.name, func(t *testing.T) {
				t.Parallel()
				f(t, p)
			})
		}
	})
}

// filled is a topic that one program has filled, with a part for each codec.
type filled struct {
	by    program
	topic string
	sent  lines
}

func fillTopic(t *testing.T, addr string, p program, topic string, seed uint64, count int) filled {
	t.Helper()
	all := filled{by: p, topic: topic}
	for i, codec := range p.codecs {
		part := generate(p, seed, i*count/len(p.codecs), (i+1)*count/len(p.codecs))
		// an existing broker may be restarted, and then a retried batch may be reordered
		idempotent := p.idempotent && (codec != "none" || bootstrap != "")
		p.run(t, addr, "produce", "--topic", topic, "--in", part.file(t), "--codec", codec, "--idempotent", fmt.Sprint(idempotent))
		all.sent = append(all.sent, part...)
	}
	return all
}

// TestProgramsMoveEveryRecord lets each client fill a topic with every codec it has, and read it as
// a group with three successive members. The first one reads a part, commits and leaves. The second
// one reads, commits, continues to read and is killed. The third one reads the rest from the last
// commit. Then two other clients read the topic in groups, too.
func TestProgramsMoveEveryRecord(t *testing.T) {
	parallelIfQuick(t)
	addr := startBroker(t)
	topics := make([]filled, len(programs))
	for i, p := range programs {
		topics[i].topic = fresh(t, addr, p.name, 3)
	}
	together(t, func(t *testing.T, p program) {
		i := slices.IndexFunc(programs, func(q program) bool { return q.name == p.name })
		topics[i] = fillTopic(t, addr, p, topics[i].topic, uint64(i), *records)
		threeLives(t, addr, p, topics[i])
	})
	together(t, func(t *testing.T, p program) {
		i := slices.IndexFunc(programs, func(q program) bool { return q.name == p.name })
		for j := 1; j <= 2; j++ {
			k := (i + j*max(1, len(topics)/3)) % len(topics)
			if k == i {
				continue
			}
			from := topics[k]
			if from.sent == nil { // the first half has failed, or -run has left it out
				from = fillTopic(t, addr, programs[k], fresh(t, addr, programs[k].name, 3), uint64(k), *records)
			}
			group := fresh(t, addr, p.name+"-reads-"+from.by.name, 0)
			assignor := p.assignors[j%len(p.assignors)]
			read := p.run(t, addr, "consume", "--topic", from.topic, "--group", group, "--count", itoa(len(from.sent)), "--every", "2000", "--assignor", assignor)
			if err := from.sent.check(from.by, p, named(read, "record")); err != nil {
				t.Error(err)
			}
		}
	})
}

func threeLives(t *testing.T, addr string, p program, topic filled) {
	t.Helper()
	count := len(topic.sent)
	group := fresh(t, addr, p.name+"-lives", 0)
	life := func(count int, more ...string) *process {
		return p.start(t, addr, "consume", append([]string{"--topic", topic.topic, "--group", group, "--count", itoa(count), "--every", "1000", "--assignor", p.eager()}, more...)...)
	}
	members := map[string][]event{"the first": life(count * 3 / 10).wait()}
	left := count - len(named(members["the first"], "record"))
	if p.quiet {
		members["the second"] = life(count * 3 / 10).wait()
		left -= count * 3 / 10
	} else {
		second := life(count*3/10, "--stay", "true", "--instance", instance(p))
		second.until("reading on behind its last commit", func(es []event) bool { return len(named(es, "record")) > count*3/10+100 })
		second.kill()
		members["the second"], _ = second.events()
		left -= count * 3 / 10
	}
	members["the third"] = life(left, "--instance", instance(p)).wait()
	var read []event
	for _, events := range members {
		read = append(read, named(events, "record")...)
	}
	if err := topic.sent.check(topic.by, p, read); err != nil {
		t.Error(err)
	}
	if err := checkHandovers(p, members); err != nil {
		t.Error(err)
	}
	// by partition and offset: a busy machine may end the session of a member, which then reads
	// uncommitted records again
	third := map[string]bool{}
	for _, e := range named(members["the third"], "record") {
		third[e.fields[0]+":"+e.fields[1]] = true
	}
	if len(third) != left {
		t.Errorf("the third read %d records, want %d", len(third), left)
	}
}

// instance returns the name of a static member, or "" for clients without static membership. Such a
// member can return without waiting for the end of its session.
func instance(p program) string {
	if !p.static {
		return ""
	}
	return "seat-1"
}
