package e2e

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/wait"
)

// A deployment of five members has more rebalances than the crash loop that follows it.
func TestHealthWarnsOfACrashLoopButNotOfADeployment(t *testing.T) {
	t.Parallel()
	c := newOperated(t, 3, func(int) []string {
		return []string{"group.initial.rebalance.delay.ms=0", "group.consumer.min.heartbeat.interval.ms=100", "group.consumer.heartbeat.interval.ms=100"}
	})
	c.Until(0, "topic create orders --if-not-exists -p 6")
	admin := kadm.NewClient(c.Client())
	groups := map[string]kgo.Opt{
		"eager":       kgo.Balancers(kgo.RangeBalancer()),
		"cooperative": kgo.Balancers(kgo.CooperativeStickyBalancer()),
		"modern":      kgo.ServerSideBalancer(),
	}
	// start starts a member of each group, and returns a func that stops them.
	start := func(id string, members int) (stop func()) {
		var clients []*kgo.Client
		for group, protocol := range groups {
			cl := c.Client(kgo.ConsumerGroup(group), protocol, kgo.ClientID(id), kgo.ConsumeTopics("orders"), kgo.HeartbeatInterval(100*time.Millisecond))
			clients = append(clients, cl)
		}
		wait.ForNoError(t, "stable groups", func() error {
			classic, err := admin.DescribeGroups(bounded(t), "eager", "cooperative")
			if err != nil {
				return err
			}
			modern, err := admin.DescribeConsumerGroups(bounded(t), "modern")
			if err != nil {
				return err
			}
			got := fmt.Sprint(classic["eager"].State, len(classic["eager"].Members), classic["cooperative"].State, len(classic["cooperative"].Members),
				modern["modern"].State, len(modern["modern"].Members))
			return errorUnless(got == strings.Repeat(fmt.Sprint("Stable", members), 3), "%s", got)
		})
		return func() {
			var closing sync.WaitGroup
			for _, cl := range clients {
				closing.Go(cl.Close)
			}
			closing.Wait()
		}
	}

	const size = 5
	var old []func()
	for i := range size {
		old = append(old, start("app", i+1))
	}
	for _, stop := range old {
		stop()
		start("app", size)
	}
	wait.ForNoError(t, "a healthy cluster", func() error {
		out, err := c.Try(0, "cluster health", "healthy: ")
		if strings.Contains(out, "rebalancing") {
			t.Fatalf("after a deployment:\n%s", out)
		}
		return err
	})

	for range 4 {
		start("unstable", size+1)()
	}
	c.Until(0, "cluster health", "healthy: ", "note: group eager keeps rebalancing", "note: group cooperative keeps rebalancing",
		"note: group modern keeps rebalancing", "unstable on 127.0.0.1: left", "find out why the client restarts")
	c.Until(0, "cluster health -o json", `"check": "rebalances"`, `"severity": "weak"`)
	c.Until(0, "doctor --only cluster", "group modern keeps rebalancing")
	c.Until(0, "cluster restart-check 2")
}
