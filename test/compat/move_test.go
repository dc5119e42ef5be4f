//go:build compat

package compat

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/tools/brokerproc"
	"github.com/millrace/millrace/wire/record"
)

// `millrace log import` moves a data directory from Kafka to Millrace, and `millrace log export`
// moves it back. Clients must find the same data.

// estate holds everything that clients find in a cluster.
type estate struct {
	IDs      map[string]string
	Settings map[string]map[string]string
	Groups   map[string]map[string]int64 // committed offsets
	Contents map[string]contents
}

var movedGroups = []string{"committed", "classic", "consumer"}

// furnish fills topics and commits offsets: of a group without members, of one with the classic
// protocol and, if next is set, of one with the protocol of KIP-848.
func furnish(t *testing.T, addr string, all []shelf, next bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	for _, s := range all {
		create(t, addr, s.topic, s.config)
		fill(t, addr, s)
	}
	admin := kadm.NewClient(connect(t, addr))
	var offsets kadm.Offsets
	for i, s := range all {
		offsets.AddOffset(s.topic, 0, int64(100+i), 0)
	}
	if err := admin.CommitAllOffsets(ctx, movedGroups[0], offsets); err != nil {
		t.Fatal(err)
	}
	consume := func(group string, opts ...kgo.Opt) {
		c := connect(t, addr, append(opts, kgo.ConsumerGroup(group), kgo.ConsumeTopics(all[0].topic, all[1].topic), kgo.DisableAutoCommit())...)
		for n := 0; n < 3000; {
			f := c.PollRecords(ctx, 1000)
			if err := f.Err(); err != nil {
				t.Fatalf("%s: %v", group, err)
			}
			n += f.NumRecords()
		}
		if err := c.CommitUncommittedOffsets(ctx); err != nil {
			t.Fatal(err)
		}
		c.Close()
	}
	consume(movedGroups[1])
	if next {
		consume(movedGroups[2], kgo.ServerSideBalancer())
	}
}

func survey(t *testing.T, addr string, all []shelf, times []int64) estate {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	e := estate{map[string]string{}, map[string]map[string]string{}, map[string]map[string]int64{}, map[string]contents{}}
	admin := kadm.NewClient(connect(t, addr))
	known := ids(t, addr)
	for _, s := range all {
		e.IDs[s.topic] = known[s.topic]
		e.Contents[s.topic] = look(t, addr, s, times)
		configs, err := admin.DescribeTopicConfigs(ctx, s.topic)
		if err != nil || configs[0].Err != nil {
			t.Fatal(errors.Join(err, configs[0].Err))
		}
		e.Settings[s.topic] = map[string]string{}
		for _, c := range configs[0].Configs {
			if c.Source == kmsg.ConfigSourceDynamicTopicConfig {
				e.Settings[s.topic][c.Key] = c.MaybeValue()
			}
		}
	}
	for _, group := range movedGroups {
		offsets, err := admin.FetchOffsets(ctx, group)
		if err != nil {
			t.Fatalf("%s: %v", group, err)
		}
		e.Groups[group] = map[string]int64{}
		offsets.Each(func(o kadm.OffsetResponse) { e.Groups[group][o.Topic] = o.At })
	}
	return e
}

// goOn appends records to each topic and checks that the offsets continue.
func goOn(t *testing.T, addr string, all []shelf, before estate) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	for _, s := range all {
		r := &kgo.Record{Value: []byte("one more")}
		err := connect(t, addr, kgo.DefaultProduceTopic(s.topic)).ProduceSync(ctx, r).FirstErr()
		if err != nil || r.Offset != before.Contents[s.topic].End {
			t.Errorf("the next record of %s has offset %d, want %d: %v", s.topic, r.Offset, before.Contents[s.topic].End, err)
		}
	}
}

func TestKafkasDirectoryIsImported(t *testing.T) {
	kafkaDir, ourDir := t.TempDir(), filepath.Join(t.TempDir(), "data")
	kafka := startKafka(t, kafkaDir, lateAborts)
	all, times := shelves(true), moments()
	furnish(t, kafka.Kafka, all, true)
	before := survey(t, kafka.Kafka, all, times)
	if len(before.Groups["consumer"]) == 0 || len(before.Groups["classic"]) == 0 || len(before.Settings[all[0].topic]) == 0 {
		t.Fatalf("Kafka has nothing to compare: %+v", before)
	}
	kafka.Stop()

	run(t, time.Minute, nil, io.Discard, millrace, "log", "import", filepath.Join(kafkaDir, "data"), "--data-dir", ourDir)
	ours := startMillrace(t, ourDir)
	if diff := cmp.Diff(before, survey(t, ours.Kafka, all, times)); diff != "" {
		t.Fatalf("(-Kafka +Millrace)\n%s", diff)
	}
	goOn(t, ours.Kafka, all, before)
	ours.Stop()
	run(t, time.Minute, nil, io.Discard, millrace, "log", "verify", ourDir)

	// Kafka's own directory has not changed.
	kafka = startKafka(t, kafkaDir)
	if diff := cmp.Diff(before, survey(t, kafka.Kafka, all, times)); diff != "" {
		t.Fatalf("Kafka's directory has changed (-before +after)\n%s", diff)
	}

	// After a crash of Kafka the copy has everything that it has acknowledged. Open transactions
	// continue.
	late := shelf{topic: "late", codec: "zstd"}
	create(t, kafka.Kafka, late.topic, nil)
	fill(t, kafka.Kafka, late)
	written := look(t, kafka.Kafka, late, times)
	open := beginTransactions(t, kafka.Kafka)
	kafka.Kill()
	recovered := filepath.Join(t.TempDir(), "data")
	run(t, time.Minute, nil, io.Discard, millrace, "log", "import", filepath.Join(kafkaDir, "data"), "--data-dir", recovered)
	_, port, _ := strings.Cut(kafka.Kafka, ":") // the producers know only this address
	ours = launchMillrace(t, "--port", port, "--data-dir", recovered, "-o", quickAborts)
	open.finish(t, ours.Kafka)
	if diff := cmp.Diff(before, survey(t, ours.Kafka, all, times)); diff != "" {
		t.Errorf("(-Kafka before the crash +Millrace)\n%s", diff)
	}
	if diff := cmp.Diff(written, look(t, ours.Kafka, late, times)); diff != "" {
		t.Errorf("written before the crash (-Kafka +Millrace)\n%s", diff)
	}
	ours.Stop()
}

func TestOurDirectoryIsExported(t *testing.T) {
	ourDir := t.TempDir()
	kafkaDir := t.TempDir()
	back := filepath.Join(t.TempDir(), "data")
	ours := startMillrace(t, ourDir)
	all, times := shelves(false), moments()
	furnish(t, ours.Kafka, all, false)
	before := survey(t, ours.Kafka, all, times)
	ours.Stop()

	kafkaProperties(t, kafkaDir)
	run(t, time.Minute, nil, io.Discard, millrace, "log", "export", filepath.Join(kafkaDir, "data"), "--data-dir", ourDir)
	kafka := startKafka(t, kafkaDir)
	if diff := cmp.Diff(before, survey(t, kafka.Kafka, all, times)); diff != "" {
		t.Fatalf("(-Millrace +Kafka)\n%s", diff)
	}
	kafka.Stop()

	// The data is moved back, and both brokers continue with it.
	run(t, time.Minute, nil, io.Discard, millrace, "log", "import", filepath.Join(kafkaDir, "data"), "--data-dir", back)
	ours = startMillrace(t, back)
	if diff := cmp.Diff(before, survey(t, ours.Kafka, all, times)); diff != "" {
		t.Fatalf("(-before +after it came back)\n%s", diff)
	}
	goOn(t, ours.Kafka, all, before)
	ours.Stop()
	kafka = startKafka(t, kafkaDir)
	goOn(t, kafka.Kafka, all, before)
	kafka.Stop()
}

// writeUntil writes to a topic until stop is closed.
func writeUntil(t *testing.T, addr, topic, codec string, stop <-chan struct{}) {
	c := connect(t, addr, kgo.DefaultProduceTopic(topic), kgo.ProducerBatchCompression(kgoCodec(codec)), kgo.AlwaysRetryEOF())
	ctx, cancel := context.WithTimeout(t.Context(), 2*limit)
	defer cancel()
	for i := 0; ; {
		select {
		case <-stop:
			return
		default:
		}
		var batch []*kgo.Record
		for range 100 {
			batch = append(batch, &kgo.Record{Key: fmt.Append(nil, i%1000), Value: fmt.Appendf(nil, "record %d of %s", i, topic)})
			i++
		}
		if err := c.ProduceSync(ctx, batch...).FirstErr(); err != nil {
			t.Errorf("%s: %v", topic, err)
			return
		}
	}
}

// wholeBatches returns the number of complete batches in a partition's directory. The partition may
// be in use.
func wholeBatches(t *testing.T, folder string) (n int) {
	t.Helper()
	for p := logBytes(t, folder); ; n++ {
		b, rest, err := record.Next(p)
		if err != nil || b.CheckHeader() != nil {
			return n
		}
		p = rest
	}
}

// logBytes returns the joined logs of a partition.
func logBytes(t *testing.T, folder string) (all []byte) {
	t.Helper()
	logs, err := filepath.Glob(filepath.Join(folder, "*.log")) // sorted by name, and so by offset
	for _, path := range logs {
		var p []byte
		if p, err = os.ReadFile(path); err != nil {
			break
		}
		all = append(all, p...)
	}
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// A mirror copies from a Kafka that is written to. The mirror is killed repeatedly, and Kafka is
// restarted. In the end both have identical logs.
func TestMirrorFollowsKafka(t *testing.T) {
	kafkaDir, ourDir := t.TempDir(), filepath.Join(t.TempDir(), "data")
	kafka := startKafka(t, kafkaDir)
	loads := map[string]string{"load-none": "none", "load-zstd": "zstd"}
	stop := make(chan struct{})
	var writers sync.WaitGroup
	for topic, codec := range loads {
		create(t, kafka.Kafka, topic, map[string]string{"segment.bytes": "1048576"})
		writers.Go(func() { writeUntil(t, kafka.Kafka, topic, codec, stop) })
	}
	mirror := func() *server {
		m := brokertest.Adopt(t, brokerproc.New(t.TempDir(), millrace, "log", "mirror", "-b", kafka.Kafka, "--data-dir", ourDir))
		m.Start() // what it has copied shows whether it runs
		return m
	}
	grows := func(m *server) {
		t.Helper()
		for topic := range loads {
			folder := filepath.Join(ourDir, topic+"-0")
			before := wholeBatches(t, folder)
			m.Await(time.Minute, func() bool { return wholeBatches(t, folder) > before+100 })
		}
	}
	for range 4 {
		m := mirror()
		grows(m)
		m.Kill()
	}
	m := mirror()
	all, times := shelves(true), moments()
	furnish(t, kafka.Kafka, all, true)
	kafka.Restart() // the restart begins a new leader epoch
	grows(m)
	close(stop)
	writers.Wait()
	before := survey(t, kafka.Kafka, all, times)
	m.Stop()
	run(t, time.Minute, nil, io.Discard, millrace, "log", "mirror", "-b", kafka.Kafka, "--data-dir", ourDir, "--exit")
	kafka.Stop()

	folders, err := filepath.Glob(filepath.Join(kafkaDir, "data", "*-*"))
	if err != nil {
		t.Fatal(err)
	}
	compared := 0
	for _, folder := range folders {
		name := filepath.Base(folder)
		if info, err := os.Stat(folder); err != nil || !info.IsDir() || name == "__cluster_metadata-0" {
			continue
		}
		theirs := logBytes(t, folder)
		if ours := logBytes(t, filepath.Join(ourDir, name)); !bytes.Equal(theirs, ours) {
			t.Errorf("%s: Kafka has %d bytes, the copy %d, or others", name, len(theirs), len(ours))
		}
		compared += len(theirs)
	}
	t.Logf("%d bytes are the same", compared)

	ours := startMillrace(t, ourDir)
	if diff := cmp.Diff(before, survey(t, ours.Kafka, all, times)); diff != "" {
		t.Fatalf("(-Kafka +Millrace)\n%s", diff)
	}
	goOn(t, ours.Kafka, all, before)
	ours.Stop()
	run(t, time.Minute, nil, io.Discard, millrace, "log", "verify", ourDir)
}
