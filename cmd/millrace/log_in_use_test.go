package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
)

// The broker writes large batches directly, rolls, compacts and deletes while the commands read.
func TestLogCommandsBesideARunningBroker(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	data := filepath.Join(dir, "data")
	server := startServer(t, dir, "log.initial.task.delay.ms=1000", "log.retention.check.interval.ms=50", "log.cleaner.backoff.ms=10",
		"log.segment.delete.delay.ms=10")
	create := func(topic, settings string) {
		args := []string{"topic", "create", topic, "-b", server.Kafka}
		for setting := range strings.FieldsSeq(settings) {
			args = append(args, "-c", setting)
		}
		withEnv(t, nil).Succeed("", args...)
	}
	create("stream", "segment.bytes=33554432 retention.bytes=1")
	create("retained", "segment.bytes=1048576 retention.bytes=3000000")
	create("compacted", "segment.bytes=1048576 cleanup.policy=compact min.cleanable.dirty.ratio=0.01")
	create("quiet", "")
	for _, value := range []string{"first value", "second value", "third value"} {
		withEnv(t, nil).Succeed(value+"\n", "produce", "quiet", "-b", server.Kafka)
	}

	ctx, cancel := context.WithCancel(t.Context())
	var producers sync.WaitGroup
	defer producers.Wait()
	defer cancel()
	for topic, size := range map[string]int{"stream": 900_000, "retained": 100_000, "compacted": 100_000} {
		client := brokertest.Connect(t, kgo.SeedBrokers(server.Kafka), kgo.DefaultProduceTopic(topic), kgo.ProducerBatchCompression(kgo.NoCompression()),
			kgo.ProducerLinger(0))
		producers.Go(func() {
			defer client.Close()
			value := []byte(strings.Repeat("v", size))
			for i := 0; ctx.Err() == nil; i++ {
				client.ProduceSync(ctx, &kgo.Record{Key: fmt.Append(nil, i%7), Value: value})
			}
		})
	}
	wait.For(t, "the first deletion", func() bool {
		logs, _ := filepath.Glob(filepath.Join(data, "stream-0", "*.log")) // the pattern is valid
		return len(logs) > 0 && !strings.HasSuffix(logs[0], "00000000000000000000.log")
	})
	for i := range effort.Pick(5, 300) {
		commands := [][]string{{"verify", data}}
		if i%5 == 0 {
			commands = append(commands, []string{"dump", data}, []string{"dump", "--all", data}, []string{"stat", data})
		}
		for _, args := range commands {
			if out, said, exit := millrace(t, append([]string{"log"}, args...)...); exit != cli.ExitOK {
				t.Fatalf("run %d of %q: exit code %d\n%s%s", i, args, exit, out[max(0, len(out)-1000):], said)
			}
		}
	}

	// The file is changed in place, because the broker has it open.
	file, _, at := findText(filepath.Join(data, "quiet-0", "*.log"), "second value")
	log, err := os.OpenFile(file, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	if _, err := log.WriteAt([]byte("XX"), int64(at)); err != nil {
		t.Fatal(err)
	}
	var readers sync.WaitGroup
	for command, want := range map[string]string{"verify": "damaged: 1 checksum\n", "dump": "the batch at offset 1 has a wrong checksum"} {
		readers.Go(func() {
			if _, said, exit := millrace(t, "log", command, data); exit != cli.ExitDamaged || !strings.Contains(said, want) {
				t.Errorf("%s of a damaged log: exit code %d\n%s", command, exit, said)
			}
		})
	}
	readers.Wait()
}
