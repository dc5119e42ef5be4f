package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/testfile"
)

// The generator runs in the test process, so that the race detector covers it, against a real
// broker process.
func TestBenchMovesAndVerifiesEveryRecord(t *testing.T) {
	t.Parallel()
	text := filepath.Join(t.TempDir(), "text")
	for _, name := range strings.Fields("a b c d e f g h") {
		if err := os.MkdirAll(text, 0o755); err != nil {
			t.Fatal(err)
		}
		testfile.Write(t, filepath.Join(text, name), strings.Repeat(name+"\n\nsome line\n", 1000))
	}
	in, err := bench.OpenInput(text)
	if err != nil {
		t.Fatal(err)
	}
	var last bench.Progress
	o := bench.Options{Brokers: []string{kafka}, Topic: "bench-all", Partitions: 5, Workers: 2, Progress: func(p bench.Progress) { last = p }}
	if err := bench.CreateTopic(t.Context(), o, nil); err != nil {
		t.Fatal(err)
	}
	if mode, err := bench.Durability(t.Context(), o); err != nil || mode != "fsync" {
		t.Errorf("durability %q (%v)", mode, err)
	}
	ledger := bench.NewLedger(o.Partitions)
	produced, err := bench.Produce(t.Context(), o, in, ledger)
	if err != nil {
		t.Fatal(err)
	}
	if !last.Last || last.Done != in.Bytes {
		t.Errorf("the last progress is %+v, of %d bytes", last, in.Bytes)
	}
	consumed, err := bench.Consume(t.Context(), o, ledger)
	if err != nil {
		t.Fatal(err)
	}
	if v := ledger.Verdict(); !v.Intact() || v.Sent != 24000 || produced.Records != 24000 || consumed.Records != 24000 || produced.Bytes != consumed.Bytes {
		t.Errorf("%v; produced %d, consumed %d", v, produced.Records, consumed.Records)
	}
	var sampled int64
	for _, s := range produced.Series {
		sampled += s.Records
	}
	if sampled != produced.Records || produced.Requests == 0 || consumed.Requests == 0 {
		t.Errorf("the series sums up to %d records; %d and %d requests", sampled, produced.Requests, consumed.Requests)
	}

	// The verification detects a record of another producer in the topic.
	client := brokertest.Connect(t, kgo.SeedBrokers(kafka), kgo.DefaultProduceTopic(o.Topic))
	brokertest.Produce(t, client, kgo.StringRecord("stranger"))
	ledger = bench.NewLedger(o.Partitions)
	if err := in.Each(func(key, value []byte) error {
		ledger.Sent(bench.KeyPartition(key, o.Partitions), key, value)
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	if _, err := bench.Consume(t.Context(), o, ledger); err != nil {
		t.Fatal(err)
	}
	if v := ledger.Verdict(); v.Corrupted != 1 || v.Lost != 0 || v.Consumed != 24001 {
		t.Errorf("with a stranger's record: %v", v)
	}
}
