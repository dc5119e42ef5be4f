package e2e

import (
	"encoding/json"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
)

// A follower is paused, and then the leader. Another node names both, and the leader logs the
// stall.
func TestClusterSlowNamesAPausedFollower(t *testing.T) {
	t.Parallel()
	c := newThreeWithoutDemotion(t)
	client := c.Client()
	c.topic(client, "pay", 1, 2, 3)
	produce := func() {
		brokertest.Produce(t, client, &kgo.Record{Topic: "pay"})
	}
	// pause stops a node during a request.
	pause := func(node int) {
		produce()
		pid, resumed := c.Nodes[node].Pid(), make(chan error)
		if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(400*time.Millisecond, func() { resumed <- syscall.Kill(pid, syscall.SIGCONT) })
		produce()
		if err := <-resumed; err != nil {
			t.Fatal(err)
		}
	}
	slow := func(args ...string) string {
		out, said, _ := commands(t, "-b", c.At.Clients[1]).Run("", append([]string{"cluster", "slow", "--limit", "0"}, args...)...)
		return out + said
	}
	wait.ForNoError(t, "the follower to be named", func() error {
		pause(2)
		var d struct {
			Requests []struct {
				Node, Follower int
				Total          time.Duration            `json:"total_ns"`
				Phases         map[string]time.Duration `json:"phases_ns"`
			}
		}
		out := slow("--cause", "follower", "--topic", "pay", "-o", "json")
		if err := json.Unmarshal([]byte(out), &d); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		for _, r := range d.Requests {
			for _, took := range r.Phases {
				r.Total -= took
			}
			if r.Total != 0 {
				t.Fatalf("the phases do not add up: %s", out)
			}
			if r.Node == 1 && r.Follower == 3 && r.Phases["followers"] > 200*time.Millisecond {
				return nil
			}
		}
		return fmt.Errorf("%s", out)
	})
	if out := slow(); !strings.Contains(out, "produce to pay-0 took") || !strings.Contains(out, "waiting for follower 3") {
		t.Errorf("cluster slow:\n%s", out)
	}
	wait.For(t, "a line in the log", func() bool { return strings.Contains(c.Nodes[0].Log(), "requests were slow") })
	wait.ForNoError(t, "the pause of the leader to be named", func() error {
		pause(0)
		out := slow("--cause", "machine")
		return errorUnless(strings.Contains(out, "broker 1 did not run for"), "%s", out)
	})
	wait.ForNoError(t, "top to show all brokers", func() error {
		out, said, _ := commands(t, "-b", c.At.Clients[2]).Run("", "top", "--interval", "100ms")
		return errorUnless(strings.HasPrefix(out, "3 brokers, 1 partition, all in sync") && strings.Contains(out, "\npay "), "%s%s", out, said)
	})
}
