//go:build compat

package compat

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
)

var dailyUse = flag.Duration("daily-use", 210*time.Second, "how long TestDifferentialCluster keeps its clusters in normal use between the faults")

// TestDifferentialCluster compares three nodes of Apache Kafka 4.4 with three of Millrace. Both go
// through the same events: a topic is deleted under a consumer, the nodes are restarted one after
// the other, a segment is damaged, old records expire, and a log directory fails. The test compares
// the observations of clients, the time until each change, and the MBeans that both report, which
// must also agree with the metadata. clusterExplanations lists the allowed differences.
func TestDifferentialCluster(t *testing.T) {
	const name = "three-nodes"
	stored := answersOf("cluster", clusterExplanations())
	stored.checkSettings(t, soonChecks)
	if *useStored {
		// The cluster is idle for a minute, until it notices the lost directory. So it starts now
		// and runs beside the next tests.
		other := newTrio(t, false, brokertest.NoDemotion)
		var running sync.WaitGroup
		running.Go(other.live)
		t.Parallel()
		running.Wait()
		stored.check(t, name, nil, other.talk)
		return
	}
	t.Parallel() // it waits most of the time
	kafka, other := newTrio(t, true), newTrio(t, false, brokertest.NoDemotion)
	both(kafka.live, other.live)
	if t.Failed() {
		return // the observations are not complete, so they are neither compared nor stored
	}
	stored.check(t, name, kafka.talk, other.talk)
	// Times are compared only with a Kafka that runs on the same machine at the same time.
	for what, took := range kafka.took {
		t.Logf("%-50s kafka %6.2f s, millrace %6.2f s", what, took.Seconds(), other.took[what].Seconds())
		d := difference{"how soon, " + what, took.String(), other.took[what].String()}
		if other.took[what] > 2*took+5*time.Second && !stored.explained.cover(name, d) {
			t.Errorf("%s\n  kafka:    %s\n  millrace: %s", d.at, d.kafka, d.other)
		}
	}
}

// clusterExplanations lists every allowed difference with its reason. A difference that depends on
// timing may be absent.
func clusterExplanations() explanationTable {
	return explanationTable{
		{at: "how soon, a lost directory: the broker says so",
			why: "A log directory that is gone is noticed when something has to be written there, at the latest after a minute. Kafka writes its checkpoints every five seconds."},
	}
}

// note records an observation of a client in a step.
func (c *trio) note(step, what string, value any) {
	if len(c.exchanges) == 0 || c.exchanges[len(c.exchanges)-1].label != step {
		c.exchanges = append(c.exchanges, &exchange{label: step})
	}
	c.t.Logf("%-8s %s: %s: %v", c.name, step, what, value)
	e := c.exchanges[len(c.exchanges)-1]
	e.lines = append(e.lines, line{what, fmt.Sprint(value)})
}

// soon waits for a change, and records that it has happened. Otherwise it ends the step.
func (c *trio) soon(step, what string, ready func() bool) {
	begun := time.Now()
	wait.For(stopOnFailure{}, step+": "+what, ready)
	c.took[step+": "+what] = time.Since(begun)
	c.note(step, what, true)
}

// live runs all steps.
func (c *trio) live() {
	ctx, cancel := context.WithTimeout(c.t.Context(), 15*time.Minute)
	defer cancel()
	c.found()
	if c.t.Failed() {
		return
	}
	var r *reading
	c.try(func() { r = c.fill(ctx) })
	if r == nil {
		return
	}
	defer r.client.Close()
	for _, step := range []func(){
		func() { c.metrics(ctx, "start") },
		func() { c.deleted(ctx, r) },
		func() { c.old(ctx) },
		func() { c.restarts(ctx) },
		func() { c.metrics(ctx, "restarts") },
		func() { c.daily(ctx) },
		func() { c.damage(ctx) },
		func() { c.expired(ctx) },
		func() { c.lostDirectory(ctx) },
		func() { c.metrics(ctx, "a lost directory") },
		func() { c.soon("end", "all records are read", func() bool { return r.count.Load() == c.sent.Load() }) },
	} {
		c.try(step)
	}
}

// fill creates topics. One group starts to read two of them, and another group stays at the
// beginning.
func (c *trio) fill(ctx context.Context) *reading {
	c.soon("start", "three brokers", func() bool { return len(c.partitions(ctx).brokers) == 3 })
	c.create(ctx, "orders", nil, []int32{1, 2, 3}, []int32{2, 3, 1}, []int32{3, 1, 2})
	c.create(ctx, "strict", map[string]string{"min.insync.replicas": "2"}, []int32{2, 3}, []int32{3, 1})
	c.create(ctx, "alone", nil, []int32{1}, []int32{2}, []int32{3})
	c.create(ctx, "doomed", nil, []int32{1, 2, 3})
	c.create(ctx, "damaged", nil, []int32{2})
	c.send(ctx, "orders", 3, 300, time.Now())
	c.send(ctx, "doomed", 1, 30, time.Now())
	var offsets kadm.Offsets
	for p := range int32(3) {
		offsets.Add(kadm.Offset{Topic: "orders", Partition: p, LeaderEpoch: -1})
	}
	_, err := c.admin.CommitOffsets(ctx, "behind", offsets)
	must(err)
	r := c.read(ctx, "orders", "doomed")
	c.soon("start", "all records are read", func() bool { return r.count.Load() == 330 })
	return r
}

// try runs a step. An error ends the step and fails the test.
func (c *trio) try(step func()) {
	defer func() {
		if r := recover(); r != nil {
			c.t.Errorf("%s: a step has ended early: %v", c.name, r)
		}
	}()
	step()
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func (c *trio) create(ctx context.Context, topic string, settings map[string]string, replicas ...[]int32) {
	r := kmsg.NewPtrCreateTopicsRequest()
	r.TimeoutMillis = 20_000
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic = topic
	t.NumPartitions = -1
	t.ReplicationFactor = -1
	for i, ids := range replicas {
		t.ReplicaAssignment = append(t.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(i), Replicas: ids})
	}
	for name, value := range settings {
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	r.Topics = append(r.Topics, t)
	answer, err := r.RequestWith(ctx, c.client())
	must(err)
	must(kerr.ErrorForCode(answer.Topics[0].ErrorCode))
}

// state is the metadata of the cluster.
type state struct {
	brokers kadm.BrokerDetails
	topics  kadm.TopicDetails
}

func (c *trio) partitions(ctx context.Context) state {
	m, err := c.admin.Metadata(ctx)
	if err != nil {
		return state{}
	}
	return state{m.Brokers, m.Topics}
}

// all reports whether the topics exist and all their partitions fulfil a condition.
func (s state) all(is func(p kadm.PartitionDetail) bool, topics ...string) bool {
	for _, topic := range topics {
		if len(s.topics[topic].Partitions) == 0 {
			return false
		}
		for _, p := range s.topics[topic].Partitions {
			if !is(p) {
				return false
			}
		}
	}
	return true
}

func inSync(p kadm.PartitionDetail) bool { return len(p.ISR) == len(p.Replicas) }
func led(p kadm.PartitionDetail) bool    { return p.Leader >= 0 }

// send sends records with a timestamp to the partitions in turn, and waits for the
// acknowledgements.
func (c *trio) send(ctx context.Context, topic string, partitions int32, records int, at time.Time) {
	cl := c.client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	defer cl.Close()
	var failed kgo.FirstErrPromise
	for i := range records {
		cl.Produce(ctx, &kgo.Record{Topic: topic, Partition: int32(i) % partitions, Value: []byte("record"), Timestamp: at}, failed.Promise())
	}
	must(failed.Err())
	if topic == "orders" {
		c.sent.Add(int64(records))
	}
}

// reading is a member of a group that reads until its client is closed.
type reading struct {
	client *kgo.Client
	count  atomic.Int64 // number of different records
}

func (c *trio) read(ctx context.Context, topics ...string) *reading {
	r := &reading{client: c.client(kgo.ConsumerGroup("readers"), kgo.ConsumeTopics(topics...), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.AutoCommitInterval(500*time.Millisecond))}
	go func() {
		seen := map[string]bool{}
		for {
			f := r.client.PollFetches(ctx)
			if f.IsClientClosed() || ctx.Err() != nil {
				return
			}
			f.EachRecord(func(r *kgo.Record) { seen[fmt.Sprint(r.Topic, r.Partition, r.Offset)] = true })
			r.count.Store(int64(len(seen)))
		}
	}()
	return r
}

// nameOf returns Kafka's name of an error, or its text.
func nameOf(err error) string {
	var code *kerr.Error
	switch {
	case err == nil:
		return "none"
	case errors.As(err, &code):
		return code.Message
	case strings.Contains(err.Error(), "does not match calculated crc"):
		return "the client finds a wrong checksum"
	}
	return err.Error()
}

// deleted deletes a topic under the consumer, which continues with the other one.
func (c *trio) deleted(ctx context.Context, r *reading) {
	const step = "a deleted topic"
	id := c.partitions(ctx).topics["doomed"].ID
	_, err := c.admin.DeleteTopics(ctx, "doomed")
	c.note(step, "deleted", nameOf(err))
	cl := c.client()
	defer cl.Close()
	c.soon(step, "no metadata", func() bool { return len(c.partitions(ctx).topics["doomed"].Partitions) == 0 })
	for _, version := range []int16{12, 13} {
		f := kmsg.NewPtrFetchRequest()
		f.MaxWaitMillis = 100
		f.MinBytes = 1
		f.MaxBytes = 1 << 20
		f.SessionEpoch = -1
		t := kmsg.NewFetchRequestTopic()
		t.Topic, t.TopicID = "doomed", id
		p := kmsg.NewFetchRequestTopicPartition()
		p.PartitionMaxBytes = 1 << 20
		t.Partitions = append(t.Partitions, p)
		f.Topics = append(f.Topics, t)
		c.note(step, fmt.Sprintf("Fetch v%d", version), c.codeOf(ctx, version, f, func(r kmsg.Response) int16 {
			return r.(*kmsg.FetchResponse).Topics[0].Partitions[0].ErrorCode
		}))
	}
	l := newListOffsets()
	lt := kmsg.NewListOffsetsRequestTopic()
	lp := kmsg.NewListOffsetsRequestTopicPartition()
	lp.Timestamp = -1
	lt.Topic, lt.Partitions = "doomed", append(lt.Partitions, lp)
	l.Topics = append(l.Topics, lt)
	c.note(step, "ListOffsets", c.codeOf(ctx, 7, l, func(r kmsg.Response) int16 { return r.(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0].ErrorCode }))
	c.send(ctx, "orders", 3, 300, time.Now())
	c.soon(step, "the consumer goes on", func() bool { return r.count.Load() == 630 })
	c.soon(step, "its offsets are gone", func() bool {
		offsets, err := c.admin.FetchOffsets(ctx, "readers")
		_, there := offsets.Lookup("doomed", 0)
		return err == nil && !there
	})
	c.sent.Add(30)
}

// codeOf sends a request to the first node and returns the error code.
func (c *trio) codeOf(ctx context.Context, version int16, r kmsg.Request, code func(kmsg.Response) int16) string {
	r.SetVersion(version)
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(r.Key(), version)
	cl := c.client(kgo.MaxVersions(versions))
	defer cl.Close()
	answer, err := cl.Broker(1).Request(ctx, r)
	if err != nil {
		return nameOf(err)
	}
	return nameOf(kerr.ErrorForCode(code(answer)))
}

// old prepares topics for retention. Their records are new, two hours old, or have no timestamp.
func (c *trio) old(ctx context.Context) {
	for _, topic := range []struct {
		name, retention string
		at              time.Time
	}{{"of-now", "3600000", time.Now()}, {"of-the-past", "3600000", time.Now().Add(-2 * time.Hour)}, {"untimed", "3600000", time.UnixMilli(-1)}, {"untimed-due", "1000", time.UnixMilli(-1)}} {
		c.create(ctx, topic.name, map[string]string{"retention.ms": topic.retention}, []int32{1, 2, 3})
		c.send(ctx, topic.name, 1, 50, topic.at)
	}
}

// expired waits for retention. It first runs 30 s after the start of the leader, so the time is
// measured from there.
func (c *trio) expired(ctx context.Context) {
	const step = "old records"
	first := func(topic string) int64 {
		starts, err := c.admin.ListStartOffsets(ctx, topic)
		if err != nil {
			return -1
		}
		o, _ := starts.Lookup(topic, 0)
		return o.Offset
	}
	for _, topic := range []string{"of-the-past", "untimed-due"} {
		c.soon(step, topic+" is empty", func() bool { return first(topic) == 50 })
		c.took[step+": "+topic+" is empty"] = time.Since(c.started)
	}
	for _, topic := range []string{"of-now", "untimed"} {
		c.note(step, topic+" begins at", first(topic))
	}
}

// restarts restarts the nodes one after the other under a producer, and waits until leadership
// returns.
func (c *trio) restarts(ctx context.Context) {
	const step = "restarts"
	producing, done := context.WithCancel(ctx)
	acknowledged, ended := make(map[string]int), make(chan struct{})
	go func() {
		defer close(ended)
		cl := c.client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
		defer cl.Close()
		tick := time.NewTicker(50 * time.Millisecond)
		defer tick.Stop()
		for i := 0; ; i++ {
			select {
			case <-producing.Done():
				return
			case <-tick.C:
				err := cl.ProduceSync(ctx, &kgo.Record{Topic: "orders", Partition: int32(i % 3), Value: []byte("meanwhile")}).FirstErr()
				acknowledged[nameOf(err)]++
			}
		}
	}()
	for i := range 3 {
		c.nodes[i].Restart()
		if i == 0 { // it leads the topics of the step "old records"
			c.started = time.Now()
		}
		c.soon(step, fmt.Sprintf("node %d is in sync again", i+1), func() bool {
			s := c.partitions(ctx)
			return len(s.brokers) == 3 && s.all(inSync, "orders", "strict", "alone", "damaged", "__consumer_offsets")
		})
	}
	c.soon(step, "leadership has returned", func() bool {
		return c.partitions(ctx).all(func(p kadm.PartitionDetail) bool { return p.Leader == p.Replicas[0] }, "orders", "strict", "alone", "__consumer_offsets")
	})
	done()
	<-ended
	c.sent.Add(int64(acknowledged["none"]))
	delete(acknowledged, "none")
	c.note(step, "errors of the producer", acknowledged)
	c.soon(step, "records are as many as acknowledged", func() bool { return c.ends(ctx, "orders") == c.sent.Load()-30 }) // 30 were in the deleted topic
}

// ends returns the sum of the end offsets of a topic's partitions, or -1 if one is unknown.
func (c *trio) ends(ctx context.Context, topic string) (sum int64) {
	ends, err := c.admin.ListEndOffsets(ctx, topic)
	if err != nil || ends.Error() != nil {
		return -1
	}
	ends.Each(func(o kadm.ListedOffset) { sum += o.Offset })
	return sum
}

// damage changes a byte in the middle of a segment with a single replica.
func (c *trio) damage(ctx context.Context) {
	const step, batches = "a damaged segment", 10
	for range batches {
		c.send(ctx, "damaged", 1, 10, time.Now())
	}
	found, err := filepath.Glob(filepath.Join(c.dirs[1], "*", "damaged-0", "00000000000000000000.log"))
	must(err)
	f, err := os.OpenFile(found[0], os.O_RDWR, 0)
	must(err)
	defer f.Close()
	head := make([]byte, 12)
	at := int64(0)
	for range batches / 2 { // skip half of the batches; the length follows the offset
		_, err := f.ReadAt(head, at)
		must(err)
		at += 12 + int64(head[8])<<24 + int64(head[9])<<16 + int64(head[10])<<8 + int64(head[11])
	}
	one := make([]byte, 1)
	_, err = f.ReadAt(one, at+80)
	must(err)
	one[0] ^= 0x55
	_, err = f.WriteAt(one, at+80)
	must(err)

	cl := c.client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"damaged": {0: kgo.NewOffset().AtStart()}}))
	defer cl.Close()
	records, result := 0, ""
	wait.For(stopOnFailure{}, "an error for the damaged batch", func() bool {
		some, cancel := context.WithTimeout(ctx, time.Second)
		f := cl.PollFetches(some)
		cancel()
		records += f.NumRecords()
		f.EachError(func(_ string, _ int32, err error) {
			if !errors.Is(err, context.DeadlineExceeded) {
				result = nameOf(err)
			}
		})
		return result != ""
	})
	c.note(step, "records before the error", records)
	c.note(step, "the error", result)
	c.note(step, "the partition is led", c.partitions(ctx).all(led, "damaged"))
	c.send(ctx, "damaged", 1, 1, time.Now())
	c.note(step, "end", c.ends(ctx, "damaged"))
}

// lostDirectory replaces the second log directory of the third node by a file, as if the disk had
// failed.
func (c *trio) lostDirectory(ctx context.Context) {
	const step = "a lost directory"
	lost := c.folder(2, "b")
	before, err := c.admin.DescribeBrokerLogDirs(ctx, 3, nil)
	must(err)
	there := map[string]bool{}
	before[lost].Topics.Each(func(p kadm.DescribedLogDirPartition) { there[fmt.Sprint(p.Topic, "-", p.Partition)] = true })
	must(os.Rename(lost, lost+"-away"))
	must(os.WriteFile(lost, nil, 0o644))
	c.soon(step, "the broker says so", func() bool {
		after, err := c.admin.DescribeBrokerLogDirs(ctx, 3, nil)
		return err == nil && after[lost].Err != nil
	})
	after, err := c.admin.DescribeBrokerLogDirs(ctx, 3, nil)
	must(err)
	c.note(step, "its error", nameOf(after[lost].Err))
	c.soon(step, "the others lead what lay there", func() bool {
		s := c.partitions(ctx)
		for _, t := range s.topics {
			for _, p := range t.Partitions {
				lies := there[fmt.Sprint(t.Topic, "-", p.Partition)]
				if lies != slices.Contains(p.OfflineReplicas, 3) || (lies && (p.Leader == 3 || (len(p.Replicas) > 1 && (p.Leader < 0 || slices.Contains(p.ISR, 3))))) {
					return false
				}
			}
		}
		return len(s.brokers) == 3
	})
	c.send(ctx, "orders", 3, 300, time.Now())
}

// daily keeps the cluster in normal use for the time of the flag. Records arrive every five
// seconds, and the metrics are read once a minute.
func (c *trio) daily(ctx context.Context) {
	const pause, each = 5 * time.Second, 12
	tick := time.NewTicker(pause)
	defer tick.Stop()
	for round := range int(*dailyUse / pause) {
		<-tick.C
		c.send(ctx, "orders", 3, 30, time.Now())
		if round%each == 0 {
			c.metrics(ctx, "daily use")
		}
	}
}

// metrics waits until the metrics of the nodes agree with the metadata.
func (c *trio) metrics(ctx context.Context, step string) {
	wait.ForNoError(stopOnFailure{}, step+": metrics that agree with the metadata", func() error {
		got, err := c.values()
		if err != nil {
			return err
		}
		want := c.partitions(ctx).beans()
		if !c.kafka {
			want[lagBehind] = float64(c.ends(ctx, "orders"))
		}
		for name, v := range want {
			if got[name] != v {
				return fmt.Errorf("%s is %v, by the metadata %v", name, got[name], v)
			}
		}
		return nil
	})
}

// beans returns the expected metrics according to the metadata.
func (s state) beans() map[string]float64 {
	b := map[string]float64{"KafkaController:ActiveControllerCount": 1}
	for topic, t := range s.topics {
		minISR := 1
		if topic == "strict" {
			minISR = 2
		}
		for _, p := range t.Partitions {
			b["ReplicaManager:PartitionCount"] += float64(len(p.Replicas))
			b["ReplicaManager:OfflineReplicaCount"] += float64(len(p.OfflineReplicas))
			if p.Leader < 0 {
				b["KafkaController:OfflinePartitionsCount"]++
				continue
			}
			b["ReplicaManager:LeaderCount"]++
			for name, is := range map[string]bool{"UnderReplicatedPartitions": !inSync(p), "UnderMinIsrPartitionCount": len(p.ISR) < minISR, "AtMinIsrPartitionCount": len(p.ISR) == minISR} {
				if is {
					b["ReplicaManager:"+name]++
				}
			}
		}
	}
	return b
}
