//go:build compat

package compat

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/storage/inspect"
	"github.com/millrace/millrace/internal/vfs"
)

// A data directory of Apache Kafka is damaged in every way that `log synth` supports, with one
// partition for each. `log verify` finds and names all of them, and `log repair` repairs them.
// Kafka then serves every record except the reported losses, and accepts new ones.
func TestDamagedKafkaDirectory(t *testing.T) {
	dir := t.TempDir()
	data := filepath.Join(dir, "data")
	classes, _ := inspect.Faults()
	kafka := startKafka(t, dir, "auto.create.topics.enable=false")
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	size := "1048576"
	if _, err := kadm.NewClient(connect(t, kafka.Kafka)).CreateTopic(ctx, int32(len(classes)), 1, map[string]*string{"segment.bytes": &size}, "hurt"); err != nil {
		t.Fatal(err)
	}
	fillAll(ctx, t, kafka.Kafka, len(classes))
	kafka.Stop()
	if _, diagnosis := diagnose(t, data); len(diagnosis) > 0 {
		t.Fatalf("damage in what Kafka has left: %v", diagnosis)
	}

	r := rand.New(rand.NewPCG(7, 0))
	for i, class := range classes {
		if err := inspect.Spoil(vfs.OS, filepath.Join(data, fmt.Sprintf("hurt-%d", i)), class, r); err != nil {
			t.Fatalf("%s: %v", class, err)
		}
	}
	lost, diagnosis := diagnose(t, data)
	for i, class := range classes {
		if got := diagnosis[fmt.Sprintf("hurt-%d", i)]; got != string(class) {
			t.Errorf("%s is called %q", class, got)
		}
	}
	if len(diagnosis) != len(classes) {
		t.Errorf("%d partitions are damaged, not %d", len(diagnosis), len(classes))
	}
	offline(t, 0, "log", "repair", data, "--yes")
	if _, diagnosis = diagnose(t, data); len(diagnosis) > 0 {
		t.Errorf("still damaged: %v", diagnosis)
	}

	kafka = startKafka(t, dir)
	for i, class := range classes {
		want := int64(perPartition)
		for _, at := range lost[fmt.Sprintf("hurt-%d", i)] {
			if isRecord(at) {
				want--
			}
		}
		if got := served(ctx, t, kafka.Kafka, int32(i)); got != want {
			t.Errorf("%s: Kafka serves %d records of %d, want %d", class, got, perPartition, want)
		}
	}
	kafka.Stop()
}

// Each transaction has this many records in each partition, followed by a marker.
const (
	perTransaction = 100
	perPartition   = 4000
)

func isRecord(offset int64) bool { return offset%(perTransaction+1) != perTransaction }

// fillAll writes about 4 MB to each partition in transactions. Every third one is aborted.
func fillAll(ctx context.Context, t *testing.T, addr string, partitions int) {
	t.Helper()
	c := connect(t, addr, kgo.DefaultProduceTopic("hurt"), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProducerBatchMaxBytes(20_000), kgo.TransactionalID("hurt"))
	value := make([]byte, 100_000)
	for i := range value {
		value[i] = byte(i * i >> 5)
	}
	var failed kgo.FirstErrPromise
	for n := 0; n < perPartition; n += perTransaction {
		if err := c.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		for i := range perTransaction * partitions {
			at := (n + i) * 37 % (len(value) - 1000)
			c.Produce(ctx, &kgo.Record{Partition: int32(i % partitions), Value: value[at : at+1000]}, failed.Promise())
		}
		endTransaction(ctx, t, c, n/perTransaction%3 != 0)
	}
	if err := failed.Err(); err != nil {
		t.Fatal(err)
	}
}

// diagnose runs `log verify` and returns the lost offsets and the classes of damage by partition.
func diagnose(t *testing.T, data string) (lost map[string][]int64, classes map[string]string) {
	t.Helper()
	var document struct {
		Damages []struct {
			File, Class, Detail string
			From                *int64 `json:"lost_from"`
			To                  *int64 `json:"lost_to"`
		}
	}
	out := offline(t, -1, "log", "verify", data, "-o", "json")
	if err := json.Unmarshal([]byte(out), &document); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	lost, classes = map[string][]int64{}, map[string]string{}
	for _, d := range document.Damages {
		t.Logf("%s: %s: %s", d.File, d.Class, d.Detail)
		name := filepath.Base(filepath.Dir(d.File))
		classes[name] = strings.TrimPrefix(classes[name]+" "+d.Class, " ")
		if d.From != nil && d.To != nil {
			for at := *d.From; at < *d.To; at++ {
				lost[name] = append(lost[name], at)
			}
		}
	}
	return lost, classes
}

// served reads a partition to its end and appends one record.
func served(ctx context.Context, t *testing.T, addr string, partition int32) (n int64) {
	t.Helper()
	ends, err := kadm.NewClient(connect(t, addr)).ListEndOffsets(ctx, "hurt")
	if err != nil {
		t.Fatal(err)
	}
	end, _ := ends.Lookup("hurt", partition)
	last := &kgo.Record{Topic: "hurt", Partition: partition, Value: []byte("last")}
	if err := connect(t, addr, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DisableIdempotentWrite()).ProduceSync(ctx, last).FirstErr(); err != nil {
		t.Fatal(err)
	}
	if last.Offset != end.Offset {
		t.Errorf("partition %d goes on at offset %d, its end was %d", partition, last.Offset, end.Offset)
	}
	c := connect(t, addr, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"hurt": {partition: kgo.NewOffset().AtStart()}}))
	for {
		f := c.PollFetches(ctx)
		if err := f.Err(); err != nil {
			t.Fatal(err)
		}
		for _, r := range f.Records() {
			if r.Offset == last.Offset {
				return n
			}
			n++
		}
	}
}
