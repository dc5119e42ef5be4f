package e2e

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/millrace/millrace/internal/testing/wait"
)

// The tools show the leader of the metadata quorum as the controller, whichever node they ask. If a
// node is missing, they show the data of the others and name the missing part.
func TestToolsShowWhatIsThere(t *testing.T) {
	t.Parallel()
	c := newThreeWithoutDemotion(t)
	const topic = "parts"
	commands(t, "-b", c.Nodes[0].Kafka).Succeed("", "topic", "create", topic, "-p", "3", "-r", "1")
	for p := range 3 {
		commands(t, "-b", c.Nodes[0].Kafka).Succeed(fmt.Sprintln("of", p), "produce", topic, "-p", fmt.Sprint(p))
	}
	commands(t, "-b", c.Nodes[0].Kafka).Succeed("", "consume", topic, "-e", "-g", "readers")
	// A busy machine may cause an election. The answers count if there was none between them.
	var controllers map[string]bool
	client := c.Client()
	wait.For(t, "answers without an election between them", func() bool {
		_, before := c.Controller(client)
		controllers = map[string]bool{}
		for _, b := range c.Nodes {
			out, _, _ := commands(t, "-b", b.Kafka).Run("", "doctor", "--only", "cluster")
			for line := range strings.Lines(out) {
				if f := strings.Fields(line); len(f) == 4 && f[1] == "controller" {
					controllers[f[3]] = true
				}
			}
			if out, said, code := commands(t, "-b", b.Kafka).Run("", "healthcheck"); code != 0 {
				t.Errorf("%d: %s", code, said)
			} else {
				controllers[strings.TrimSpace(out[strings.LastIndex(out, " "):])] = true
			}
		}
		_, after := c.Controller(client)
		return after == before
	})
	if len(controllers) != 1 {
		t.Errorf("the controller is said to be %v", controllers)
	}

	away := 0
	if controllers["1"] {
		away = 1
	}
	rest := c.Nodes[2].Kafka
	out, _, _ := commands(t, "-b", rest).Run("", "topic", "describe", topic)
	partition := ""
	for line := range strings.Lines(out) {
		if f := strings.Fields(line); len(f) == 8 && f[1] == fmt.Sprint(away+1) {
			partition = f[0]
		}
	}
	if partition == "" {
		t.Fatalf("node %d leads nothing:\n%s", away+1, out)
	}
	c.Nodes[away].Kill()
	why := fmt.Sprintf("it has no leader, because broker %d has the only replica and is down", away+1)
	wait.ForNoError(t, "the node to be fenced", func() error {
		out, _, _ := commands(t, "-b", rest).Run("", "topic", "describe", topic)
		return errorUnless(strings.Contains(out, why), "the partition keeps its leader:\n%s", out)
	})
	// The commands run at the same time, because each waits for the missing node.
	var running sync.WaitGroup
	defer running.Wait()
	run := func(name string, f func(*testing.T)) { running.Go(func() { t.Run(name, f) }) }
	run("produce", func(t *testing.T) {
		_, said, code := commands(t, "-b", rest).Run("x\n", "produce", topic, "-p", partition, "--timeout", "4s")
		if code != 1 || !strings.Contains(said, "note: parts partition "+partition+": "+why) || !strings.Contains(said, "; waiting for up to ") {
			t.Errorf("exit code %d\n%s", code, said)
		}
	})
	run("topic describe", func(t *testing.T) {
		out, said, code := commands(t, "-b", rest).Run("", "topic", "describe", topic)
		if code != 0 || strings.Count(out, "\n"+partition+" ") != 1 || strings.Count(out, why) != 1 || strings.Count(out, "  0      1\n") != 2 {
			t.Errorf("exit code %d\n%s%s", code, out, said)
		}
	})
	run("consume", func(t *testing.T) {
		out, said, code := commands(t, "-b", rest).Run("", "consume", topic, "-e")
		if code != 1 || strings.Count(out, "of ") != 2 || strings.Contains(out, "of "+partition) || !strings.Contains(said, "parts partition "+partition+" was not read: "+why) {
			t.Errorf("exit code %d, %q\n%s", code, out, said)
		}
	})
	run("group lag --max-lag", func(t *testing.T) {
		if out, said, code := commands(t, "-b", rest).Run("", "group", "lag", "readers", "--max-lag", "5"); code != 1 || !strings.Contains(said, why) {
			t.Errorf("exit code %d\n%s%s", code, out, said)
		}
	})
	run("group lag", func(t *testing.T) {
		out, said, code := commands(t, "-b", rest).Run("", "group", "lag", "readers")
		if code != 0 || strings.Count(out, why) != 1 || !strings.Contains(out, "lag 0") {
			t.Errorf("exit code %d\n%s%s", code, out, said)
		}
	})
}
