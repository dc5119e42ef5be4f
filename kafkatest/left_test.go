package kafkatest_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"runtime/metrics"
	"runtime/pprof"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/kafkatest"
)

func descriptors(t *testing.T) int {
	t.Helper()
	list, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Fatal(err)
	}
	return len(list)
}

// After the test of a cluster the process has the goroutines and descriptors of before.
func TestNothingIsLeftBehind(t *testing.T) {
	use := func(t *testing.T, brokers int) {
		k := kafkatest.Start(t, kafkatest.Brokers(brokers))
		cl, err := kgo.NewClient(kgo.SeedBrokers(k.Addr()), kgo.AllowAutoTopicCreation(), kgo.ConsumeTopics("orders"), kgo.ConsumerGroup("billing"))
		if err != nil {
			t.Fatal(err)
		}
		if err := cl.ProduceSync(context.Background(), &kgo.Record{Topic: "orders", Value: []byte("tea")}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		cl.PollFetches(context.Background())
		k.PowerCut()
		k.Restart()
		late := k.Fail(kafkatest.Produce, "").Delay(time.Hour)
		cl.Produce(context.Background(), &kgo.Record{Topic: "orders", Value: []byte("milk")}, nil)
		wait.For(t, "the request that is delayed", func() bool { return late.Hits() > 0 })
		cl.Close()
	}
	t.Run("warm up", func(t *testing.T) { use(t, 1) }) // starts what belongs to Go and stays
	goroutines, files := runtime.NumGoroutine(), descriptors(t)
	t.Run("one", func(t *testing.T) { use(t, 1) })
	t.Run("three", func(t *testing.T) { use(t, 3) })
	wait.ForNoError(t, "the goroutines to end", func() error {
		if runtime.NumGoroutine() <= goroutines {
			return nil
		}
		var all strings.Builder
		_ = pprof.Lookup("goroutine").WriteTo(&all, 1)
		return errors.New(all.String())
	})
	if left := descriptors(t); left > files {
		t.Errorf("%d descriptors are open, %d were", left, files)
	}
}

func TestTheProcessKeepsItsLimitOfOpenFiles(t *testing.T) {
	var before, now unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &before); err != nil {
		t.Fatal(err)
	}
	lower := before
	lower.Cur--
	if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &lower); err != nil {
		t.Fatal(err)
	}
	defer unix.Setrlimit(unix.RLIMIT_NOFILE, &before)
	kafkatest.Start(t)
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &now); err != nil || now != lower {
		t.Errorf("the limit was %v and is %v, %v", lower, now, err)
	}
}

// A broker that waits keeps none of Go's processors from its clients.
func TestAnIdleClusterLeavesGoItsProcessors(t *testing.T) {
	k := kafkatest.Start(t, kafkatest.Brokers(3))
	k.Produce("orders", kafkatest.Record{Value: "tea"})
	wait.For(t, "the brokers to sleep without a system call", func() bool {
		s := []metrics.Sample{{Name: "/sched/goroutines/not-in-go:goroutines"}}
		metrics.Read(s)
		return s[0].Value.Uint64() == 0
	})
}

// Many tests may have a broker at the same time.
func TestManyBrokersAtOnce(t *testing.T) {
	n := effort.Pick(25, 200)
	var up, all sync.WaitGroup
	up.Add(n)
	for i := range n {
		all.Go(func() {
			t.Run(fmt.Sprint(i), func(t *testing.T) {
				arrived := sync.OnceFunc(up.Done)
				defer arrived() // also after a failure
				k := kafkatest.Start(t)
				value := fmt.Sprint("order ", i)
				cl := client(t, k)
				produce(t, cl, value)
				arrived()
				up.Wait() // now all brokers run
				produce(t, cl, value)
				if got := values(k.Records("orders")); got != value+" "+value {
					t.Errorf("broker %d holds %q", i, got)
				}
			})
		})
	}
	all.Wait()
}
