package kraft

import (
	"archive/zip"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// told prints what a cluster has, for people and comparisons.
func told(m *Metadata) string {
	var b strings.Builder
	m.Image.EachTopic(func(t *meta.Topic) bool {
		fmt.Fprintf(&b, "%s %s %v\n", t.Name, t.ID, t.Config)
		for i, p := range t.Partitions {
			fmt.Fprintf(&b, "  %d replicas %v isr %v elr %v leader %d epoch %d\n", i, p.Replicas, p.ISR, p.ELR, p.Leader, p.LeaderEpoch)
		}
		return true
	})
	m.Image.EachFeature(func(name string, level int16) bool { fmt.Fprintf(&b, "%s %d\n", name, level); return true })
	fmt.Fprintf(&b, "brokers %v, producer ids from %d\n", m.Image.Config(meta.Resource{Type: meta.BrokerResource}), m.Image.NextProducerID())
	for _, name := range slices.Sorted(maps.Keys(m.Skipped)) {
		fmt.Fprintf(&b, "skipped %d %s\n", m.Skipped[name], name)
	}
	return b.String()
}

// kafkaDir unpacks a log directory of Apache Kafka 4.4.0, with the files that matter here. Topics
// were created, changed, extended and deleted over three runs of Kafka, with a snapshot near the
// end.
func kafkaDir(t *testing.T) string {
	files, err := zip.OpenReader("testdata/kafka.zip")
	if err != nil {
		t.Fatal(err)
	}
	defer files.Close()
	dir := t.TempDir()
	if err := os.CopyFS(dir, files); err != nil {
		t.Fatal(err)
	}
	return dir
}

const kafkas = `__consumer_offsets 8SnCKBniTuyQmRam1B4n9g map[cleanup.policy:compact compression.type:producer segment.bytes:104857600]
  0 replicas [1] isr [] elr [1] leader -1 epoch 7
orders eGGhGnCPQouodVr62s2YLA map[max.message.bytes:2000000 segment.bytes:1048576]
  0 replicas [1] isr [] elr [1] leader -1 epoch 7
  1 replicas [1] isr [] elr [1] leader -1 epoch 7
  2 replicas [1] isr [] elr [1] leader -1 epoch 7
state 9t1HOmP1SRiW1sAtwrB43w map[cleanup.policy:compact]
  0 replicas [1] isr [] elr [1] leader -1 epoch 7
  1 replicas [1] isr [] elr [1] leader -1 epoch 7
  2 replicas [1] isr [] elr [1] leader -1 epoch 5
eligible.leader.replicas.version 1
group.version 1
metadata.version 33
share.version 2
streams.version 1
transaction.version 2
brokers map[min.insync.replicas:1], producer ids from 4000
skipped 1 SCRAM credential
`

func TestReadsWhatKafkaWrote(t *testing.T) {
	dir := kafkaDir(t)
	m, err := Read(dir)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(kafkas, told(m)); diff != "" {
		t.Error(diff)
	}
	// The log alone, from its first record on, says the same.
	if err := os.Remove(filepath.Join(dir, DirName, "00000000000000000143-0000000005.checkpoint")); err != nil {
		t.Fatal(err)
	}
	whole, err := Read(dir)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(told(m), told(whole)); diff != "" {
		t.Errorf("the snapshot and the log differ:\n%s", diff)
	}
}

var id = wire.UUID{1, 2, 3}

// A cluster that is written as Kafka's first records is read as it was.
func TestBootstrapIsRead(t *testing.T) {
	records := []meta.Record{
		meta.ProducerIDsRecord{Broker: 4, BrokerEpoch: -1, Next: 3000},
		meta.ConfigRecord{Resource: meta.Resource{Type: meta.BrokerResource}, Name: "log.retention.ms", Value: "-1"},
		meta.TopicRecord{Name: "orders", ID: id},
		meta.ConfigRecord{Resource: meta.Resource{Type: meta.TopicResource, Name: "orders"}, Name: "cleanup.policy", Value: strings.Repeat("x", 200)},
	}
	for i := range int32(20_000) { // several batches
		p := meta.Partition{Replicas: []int32{4}, ISR: []int32{4}, Leader: 4, LeaderEpoch: 70_000 + i, PartitionEpoch: 3, Dirs: []wire.UUID{{9}}}
		records = append(records, meta.PartitionRecord{TopicID: id, Number: i, Partition: p})
	}
	want, err := meta.Empty().Apply(records, 0)
	if err != nil {
		t.Fatal(err)
	}
	file, err := Bootstrap(records, 1790000000000)
	if err != nil {
		t.Fatal(err)
	}
	m, err := Read(directory(t, file))
	if err != nil {
		t.Fatal(err)
	}
	got := told(m)
	for _, feature := range []string{"eligible.leader.replicas.version 1\n", "group.version 1\n", "metadata.version 33\n", "share.version 2\n", "streams.version 1\n", "transaction.version 2\n"} {
		if !strings.Contains(got, feature) {
			t.Errorf("no %s", feature)
		}
		got = strings.Replace(got, feature, "", 1)
	}
	if diff := cmp.Diff(told(&Metadata{Image: want}), got); diff != "" {
		t.Error(diff)
	}
	if _, err := Bootstrap([]meta.Record{meta.TailLostRecord{}}, 0); err == nil {
		t.Error("a record that Kafka does not have was written")
	}
}

// directory has a metadata log of these bytes.
func directory(t *testing.T, log []byte) string {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, DirName), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, DirName, "00000000000000000000.log"), log, 0o644); err != nil {
		t.Fatal(err)
	}
	return dir
}

func logOf(t *testing.T, values ...[]byte) []byte {
	var b record.Builder
	b.Reset(record.BuildOptions{})
	for _, v := range values {
		b.Add(0, nil, v)
	}
	file, _, err := b.Build(nil)
	if err != nil {
		t.Fatal(err)
	}
	return file
}

func mustEncode(t *testing.T, r meta.Record) []byte {
	b, err := encode(r)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// The records of an aborted or unfinished transaction have no effect.
func TestMetadataTransactions(t *testing.T) {
	topic := func(n byte) []byte {
		return mustEncode(t, meta.TopicRecord{Name: fmt.Sprint("t", n), ID: wire.UUID{n}})
	}
	begin := []byte{1, beginTransaction, 0, 0}
	end := []byte{1, endTransaction, 0, 0}
	abort := []byte{1, abortTransaction, 0, 0}
	for _, c := range []struct {
		name   string
		values [][]byte
		want   string
	}{
		{"committed", [][]byte{topic(1), begin, topic(2), end, topic(3)}, "t1 t2 t3"},
		{"aborted", [][]byte{topic(1), begin, topic(2), abort, topic(3)}, "t1 t3"},
		{"open", [][]byte{topic(1), begin, topic(2)}, "t1"},
	} {
		t.Run(c.name, func(t *testing.T) {
			m, err := Read(directory(t, logOf(t, c.values...)))
			if err != nil {
				t.Fatal(err)
			}
			var names []string
			m.Image.EachTopic(func(t *meta.Topic) bool { names = append(names, t.Name); return true })
			if got := strings.Join(names, " "); got != c.want {
				t.Errorf("topics %s, want %s", got, c.want)
			}
		})
	}
}

// A later Kafka's records are refused, not guessed at; kinds that nobody knows are counted.
func TestLaterVersions(t *testing.T) {
	if _, err := Read(directory(t, logOf(t, []byte{1, partitionRecord, 3, 0}))); err == nil || !strings.Contains(err.Error(), "later Kafka") {
		t.Errorf("version 3 of a partition: %v", err)
	}
	m, err := Read(directory(t, logOf(t, []byte{1, 99, 0, 7, 7})))
	if err != nil || m.Skipped["record of the unknown kind 99"] != 1 {
		t.Errorf("%+v, %v", m, err)
	}
	whole := logOf(t, []byte{1, 99, 0, 7, 7})
	for _, n := range []int{7, len(whole) - 1} {
		dir := directory(t, append(slices.Clone(whole), whole[:n]...))
		if m, err := Read(dir); err != nil || m.Skipped["record of the unknown kind 99"] != 1 {
			t.Errorf("%d of %d bytes at the end after a crash: %+v, %v", n, len(whole), m, err)
		}
		if err := os.WriteFile(filepath.Join(dir, CleanName), []byte(CleanMarker), 0o644); err != nil {
			t.Fatal(err)
		}
		if _, err := Read(dir); err == nil || !strings.HasSuffix(err.Error(), fmt.Sprintf("position %d: the file ends inside a batch", len(whole))) {
			t.Errorf("%d of %d bytes at the end after a clean stop: %v", n, len(whole), err)
		}
	}
	if _, err := Read(t.TempDir()); !errors.Is(err, ErrNone) {
		t.Errorf("of an empty directory: %v", err)
	}
}

// Records that end early or hold anything else are errors, whatever lengths they claim.
func TestDamagedRecords(t *testing.T) {
	p := meta.Partition{Replicas: []int32{1, 2}, ISR: []int32{1}, Leader: 1, Dirs: []wire.UUID{{9}, {8}}}
	for _, r := range []meta.Record{meta.TopicRecord{Name: "orders", ID: id}, meta.PartitionRecord{TopicID: id, Partition: p}, meta.ProducerIDsRecord{Next: 5},
		meta.ConfigRecord{Resource: meta.Resource{Type: meta.TopicResource, Name: "orders"}, Name: "a", Value: "b"}} {
		whole := mustEncode(t, r)
		for n := range whole {
			if _, _, err := decode(whole[:n]); err == nil {
				t.Errorf("%T: %d of %d bytes are a record", r, n, len(whole))
			}
		}
		for i := range whole {
			for _, with := range []byte{0x00, 0x7f, 0xff} {
				b := slices.Clone(whole)
				b[i] = with
				_, _, _ = decode(b) // no panic, no memory
			}
		}
	}
}
