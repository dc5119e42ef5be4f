package e2e

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/tools/brokerproc"
)

// three is a cluster of three processes.
type three struct {
	t     *testing.T
	at    brokerproc.Cluster
	dirs  [3]string
	nodes [3]*broker
}

// newThree starts the cluster. dirs are the data directories. Missing and empty names mean new
// directories.
func newThree(t *testing.T, dirs ...string) *three {
	t.Helper()
	c := prepareThree(t, dirs...)
	c.start(0, 1, 2)
	return c
}

// prepareThree is like newThree without starting the processes.
func prepareThree(t *testing.T, dirs ...string) *three {
	t.Helper()
	c := &three{t: t, at: freeCluster(t)}
	for i := range c.nodes {
		if c.dirs[i] = t.TempDir(); i < len(dirs) && dirs[i] != "" {
			c.dirs[i] = dirs[i]
		}
		c.nodes[i] = newBroker(t, "--data-dir", c.dirs[i])
		c.nodes[i].set(append(c.at.Settings(i), "millrace.admin.listener=off")...)
	}
	return c
}

func freeCluster(t *testing.T) brokerproc.Cluster {
	t.Helper()
	at, err := brokerproc.NewCluster(3)
	if err != nil {
		t.Fatal(err)
	}
	return at
}

// start starts some nodes and waits until all of them are ready.
func (c *three) start(nodes ...int) {
	c.t.Helper()
	for _, i := range nodes {
		c.nodes[i].launch()
	}
	for _, i := range nodes {
		c.nodes[i].await()
	}
}

func (c *three) seeds() kgo.Opt { return kgo.SeedBrokers(c.at.Clients...) }

// Nodes of a cluster are killed one after the other while topics are created and deleted. No
// created topic is lost, and no deleted one returns.
func TestKilledNodesLoseNoTopic(t *testing.T) {
	n := max(*kills/2, 2)
	if testing.Short() {
		n = 2
	}
	c := newThree(t)
	client, err := kgo.NewClient(c.seeds(), kgo.MetadataMinAge(20*time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return 10 * time.Millisecond }))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	admin := kadm.NewClient(client)

	stop := make(chan struct{})
	present, gone := map[string]bool{}, map[string]bool{}
	var longest time.Duration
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
			}
		}
	})
	for range n {
		i := rand.IntN(3)
		time.Sleep(time.Duration(rand.IntN(300)) * time.Millisecond) // kill at a random moment
		c.nodes[i].Kill()
		time.Sleep(time.Duration(rand.IntN(500)) * time.Millisecond)
		c.start(i)
	}
	close(stop)
	done.Wait()
	for i := range 3 {
		one, err := kgo.NewClient(kgo.SeedBrokers(c.at.Clients[i]))
		if err != nil {
			t.Fatal(err)
		}
		missing, back := "", ""
		if !poll(20*time.Second, func() bool {
			topics, err := kadm.NewClient(one).ListTopics(within(t, 5*time.Second))
			missing, back = "", ""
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
			return err == nil && missing == "" && back == ""
		}) {
			t.Errorf("node %d: missing %q, back %q", i+1, missing, back)
		}
		one.Close()
	}
	t.Logf("%d kills, %d topics there, %d gone, at most %s without an acknowledgement", n, len(present), len(gone), longest.Round(time.Millisecond))
	if len(present) < n {
		t.Errorf("only %d topics were made", len(present))
	}
	for _, b := range c.nodes {
		b.stop()
	}
}
