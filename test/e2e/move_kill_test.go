package e2e

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/wait"
)

// Partitions move between two log directories without a pause while the broker is killed. Each
// record of an idempotent producer is there once.
func TestKillWhilePartitionsMove(t *testing.T) {
	t.Parallel()
	const partitions = 3
	dirs := []string{t.TempDir(), t.TempDir()}
	b := startAtFixedAddress(t, "log.dirs="+strings.Join(dirs, ","), "log.segment.bytes=1048576", "log.segment.delete.delay.ms=0")
	patient := []kgo.Opt{kgo.RetryBackoffFn(func(int) time.Duration { return 10 * time.Millisecond }), kgo.MetadataMinAge(20 * time.Millisecond),
		kgo.UnknownTopicRetries(-1), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0)}
	producer, admin := b.Client(patient...), kadm.NewClient(b.Client(patient...))
	if _, err := admin.CreateTopics(bounded(t), partitions, 1, nil, "t"); err != nil {
		t.Fatal(err)
	}
	running, stop := context.WithCancel(t.Context())
	var all sync.WaitGroup
	defer func() { stop(); all.Wait() }()
	var acked, rounds atomic.Int64
	sent := make([]uint64, partitions)
	for p := range int32(partitions) {
		all.Go(func() {
			for ; running.Err() == nil; sent[p]++ {
				if err := producer.ProduceSync(bounded(t), &kgo.Record{Topic: "t", Partition: p, Value: sealed(nil, sent[p])}).FirstErr(); err != nil {
					t.Errorf("produce: %v", err)
					return
				}
				acked.Add(1)
			}
		})
	}
	all.Go(func() {
		for running.Err() == nil { // requests that fail during a restart are repeated
			to := dirs[rounds.Load()%2]
			_, _ = admin.AlterBrokerReplicaLogDirs(running, 1, kadm.AlterReplicaLogDirsReq{to: {"t": {0: {}, 1: {}, 2: {}}}})
			described, _ := admin.DescribeBrokerLogDirs(running, 1, nil)
			arrived := 0
			for _, p := range described[to].Topics["t"] {
				if !p.IsFuture {
					arrived++
				}
			}
			if arrived == partitions {
				rounds.Add(1)
			}
		}
	})
	for kill := range max(*kills/5, 2) {
		records, round := acked.Load()+int64(50+37*kill%200), rounds.Load()+1
		wait.ForNoError(t, "moves and records", func() error {
			return errorUnless(rounds.Load() >= round && acked.Load() >= records, "after kill %d: %d records, %d rounds of moves", kill, acked.Load(), rounds.Load())
		})
		b.KillAndRestart()
	}
	stop()
	all.Wait()
	t.Logf("%d records, %d rounds of moves", acked.Load(), rounds.Load())
	verify(t, b, "t", sent, true)
}

func TestConfigCommandSetsTheLogLevel(t *testing.T) {
	t.Parallel()
	b := start(t, t.TempDir(), 0)
	commands(t, "-b", b.Kafka).Expect(0, "config set broker-logger/1 root=DEBUG", "INFO")
	commands(t, "-b", b.Kafka).Expect(0, "config get broker-logger/1", "DEBUG")
	if !strings.Contains(b.Log(), "the log level is changed") {
		t.Errorf("the log:\n%s", b.Log())
	}
}
