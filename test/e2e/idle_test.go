package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
)

// wakeUps returns how often the threads of a process have gone to sleep, which is as often as they
// have woken up. A busy machine does not add to this number.
func wakeUps(t *testing.T, pid int) (n int) {
	t.Helper()
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", pid))
	if err != nil || len(threads) == 0 {
		t.Fatalf("no threads of process %d: %v", pid, err)
	}
	for _, name := range threads {
		text, _ := os.ReadFile(name) // the thread may have ended
		if _, rest, ok := strings.Cut(string(text), "\nvoluntary_ctxt_switches:"); ok {
			count, _ := strconv.Atoi(strings.Fields(rest)[0])
			n += count
		}
	}
	return n
}

// awaitRest waits for two seconds in which the broker does not wake up at all. A timer with a period
// of a second prevents that.
func awaitRest(t *testing.T, b *broker) {
	t.Helper()
	count, since := 0, time.Now()
	wait.ForNoError(t, "two seconds without a wake-up", func() error {
		if now := wakeUps(t, b.Pid()); now != count {
			count, since = now, time.Now()
		}
		return errorUnless(time.Since(since) >= 2*time.Second, "%d wake-ups since the start", count)
	})
}

// useAllCoordinators commits a transaction, and reads it with a consumer group and a share group.
// It closes its clients.
func useAllCoordinators(t *testing.T, b *broker, topic string) {
	t.Helper()
	producer := b.Client(kgo.TransactionalID("id"), kgo.DefaultProduceTopic(topic))
	defer producer.Close()
	admin := kadm.NewClient(producer)
	if _, err := admin.CreateTopic(bounded(t), 20, 1, nil, topic); err != nil {
		t.Fatal(err)
	}
	commands(t, "-b", b.Kafka).Succeed("", "config", "set", "group/workers", "share.auto.offset.reset=earliest")
	if err := producer.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	brokertest.Produce(t, producer, &kgo.Record{})
	if err := producer.EndTransaction(bounded(t), kgo.TryCommit); err != nil {
		t.Fatal(err)
	}
	for _, group := range []kgo.Opt{kgo.ConsumerGroup("readers"), kgo.ShareGroup("workers")} {
		consumer := b.Client(group, kgo.ConsumeTopics(topic), kgo.FetchMaxWait(100*time.Millisecond))
		if fetches := consumer.PollFetches(bounded(t)); fetches.NumRecords() != 1 {
			t.Fatalf("%d records: %v", fetches.NumRecords(), fetches.Err())
		}
		consumer.Close()
	}
}

func TestBrokerWithoutClientsRests(t *testing.T) {
	t.Parallel()
	t.Run("new", func(t *testing.T) {
		t.Parallel()
		b := start(t, t.TempDir(), 0, "connections.max.idle.ms=200")
		awaitRest(t, b)
		c := dial(b)
		defer c.Close()
		if err := ended(c); err != nil {
			t.Errorf("an idle connection after the rest: %v", err)
		}
	})
	t.Run("used", func(t *testing.T) {
		t.Parallel()
		b := start(t, t.TempDir(), 0, "group.initial.rebalance.delay.ms=0")
		useAllCoordinators(t, b, "orders")
		awaitRest(t, b)
	})
}
