package e2e

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
)

// three is a cluster of three processes.
type three struct {
	*brokertest.Cluster
	dirs [3]string // log directories, also of nodes that the test has replaced
}

// newThree starts the cluster. dirs are the data directories. Missing and empty names mean new
// directories.
func newThree(t *testing.T, dirs ...string) *three {
	t.Helper()
	c := prepareThree(t, dirs...)
	c.Start(0, 1, 2)
	return c
}

// prepareThree is like newThree without starting the processes.
func prepareThree(t *testing.T, dirs ...string) *three {
	t.Helper()
	c := &three{}
	copy(c.dirs[:], dirs)
	c.Cluster = brokertest.NewCluster(t, binary.Path(t), c.dirs[:])
	for i, b := range c.Nodes {
		c.dirs[i] = b.Dir
	}
	return c
}

// withoutDemotion sets brokertest.NoDemotion for the next start of each node.
func (c *three) withoutDemotion() *three {
	c.Set(brokertest.NoDemotion)
	return c
}

// newThreeWithoutDemotion is newThree with brokertest.NoDemotion.
func newThreeWithoutDemotion(t *testing.T, dirs ...string) *three {
	t.Helper()
	c := prepareThree(t, dirs...).withoutDemotion()
	c.Start(0, 1, 2)
	return c
}

// Nodes of a cluster are killed one after the other while topics are created and deleted. No
// created topic is lost, and no deleted one returns.
func TestKilledNodesLoseNoTopic(t *testing.T) {
	t.Parallel()
	n := max(*kills/2, 2)
	if testing.Short() {
		n = 2
	}
	c := newThree(t)
	client := brokertest.Connect(t, c.Seeds(), kgo.MetadataMinAge(20*time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 10 * time.Millisecond }))
	admin := kadm.NewClient(client)

	stop := make(chan struct{})
	present, gone := map[string]bool{}, map[string]bool{}
	var longest time.Duration
	var created atomic.Int64 // topics that stay
	var done sync.WaitGroup
	done.Go(func() {
		last := time.Now()
		for i := 0; ; i++ {
			select {
			case <-stop:
				return
			default:
			}
			name := fmt.Sprint("topic-", i)
			ctx := within(t, 5*time.Second)
			if r, err := admin.CreateTopic(ctx, 1, 1, nil, name); err != nil || r.Err != nil {
				continue // it may exist or not
			}
			longest, last = max(longest, time.Since(last)), time.Now()
			present[name] = true
			if i%3 == 0 {
				delete(present, name)
				if r, err := admin.DeleteTopic(ctx, name); err == nil && r.Err == nil {
					gone[name] = true
				}
			} else {
				created.Add(1)
			}
		}
	})
	end := sync.OnceFunc(func() {
		close(stop)
		done.Wait()
	})
	defer end()
	random := rand.New(rand.NewPCG(effort.Seed(t), 1))
	for range n {
		before := created.Load()
		wait.For(t, "another topic", func() bool { return created.Load() > before })
		i := random.IntN(3)
		time.Sleep(time.Duration(random.IntN(300)) * time.Millisecond) // kill at a random moment
		c.Nodes[i].Kill()
		time.Sleep(time.Duration(random.IntN(500)) * time.Millisecond)
		c.Start(i)
	}
	end()
	for i := range 3 {
		one := brokertest.Connect(t, kgo.SeedBrokers(c.At.Clients[i]))
		wait.ForNoError(t, "the topics", func() error {
			topics, err := kadm.NewClient(one).ListTopics(within(t, 5*time.Second))
			missing, back := "", ""
			for name := range present {
				if !topics.Has(name) {
					missing = name
				}
			}
			for name := range gone {
				if topics.Has(name) {
					back = name
				}
			}
			return errorUnless(err == nil && missing == "" && back == "", "node %d: missing %q, back %q, %v", i+1, missing, back, err)
		})
		one.Close()
	}
	t.Logf("%d kills, %d topics there, %d gone, at most %s without an acknowledgement", n, len(present), len(gone), longest.Round(time.Millisecond))
	if len(present) < n {
		t.Errorf("only %d topics were made", len(present))
	}
	brokertest.StopAll(c.Nodes...)
}

// askController sends a change of the metadata until it has taken effect. A busy machine can cause
// an election or fence a broker at any time. The test logs each repetition. The error done means
// that an earlier attempt has succeeded, which may also be one that the client made by itself.
func askController(t *testing.T, what string, done error, request func() error) {
	t.Helper()
	wait.ForNoError(t, what, func() error {
		err := request()
		if err == nil || errors.Is(err, done) {
			return nil
		}
		if !kerr.IsRetriable(err) && !errors.Is(err, kerr.InvalidReplicationFactor) {
			t.Fatalf("%s: %v", what, err)
		}
		t.Logf("%s: trying again after %v", what, err)
		return err
	})
}

// createTopic creates a topic in a cluster. Its name must be new.
func createTopic(t *testing.T, admin *kadm.Client, partitions int32, replicas int16, settings map[string]*string, name string) {
	t.Helper()
	askController(t, "the creation of "+name, kerr.TopicAlreadyExists, func() error {
		_, err := admin.CreateTopic(bounded(t), partitions, replicas, settings, name)
		return err
	})
}
