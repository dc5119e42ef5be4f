package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
)

func TestClusterVerify(t *testing.T) {
	t.Parallel()
	c := brokertest.NewCluster(t, binary.Path(t), make([]string, 3), brokertest.NoDemotion)
	c.Start(0, 1, 2)
	tool := brokertest.Tool{T: t, Program: binary.Path(t)}.With("-b", strings.Join(c.At.Clients, ","))
	tool.Until(0, "cluster health -o json", `"records_checked_at": null`)
	tool.Until(0, "cluster health", "3 brokers")
	for _, create := range []string{"three -r 3", "one -r 1"} {
		tool.Must(0, "topic create -p 1 "+create)
		for range 3 {
			tool.Succeed("a long enough value\n", "produce", strings.Fields(create)[0])
		}
	}
	tool.Must(0, "cluster verify", "broker 1: ", "broker 3: ", "no damage")
	tool.Until(0, "cluster health", "all records were last checked at")

	overwrite := func(n *brokertest.Node, partition string) {
		name := filepath.Join(n.Dir, partition, "00000000000000000000.log")
		if f, err := os.OpenFile(name, os.O_WRONLY, 0); err == nil { // Only one node has the topic "one".
			defer f.Close()
			if _, err := f.WriteAt([]byte("X"), 75); err != nil {
				t.Fatal(err)
			}
		}
	}
	overwrite(c.Nodes[1], "three-0")
	tool.Must(0, "cluster verify", "three-0 at offset 0: damaged, and repaired")
	if out := tool.Must(0, "cluster verify --throttle off"); strings.Count(out, "no damage") != 3 {
		t.Errorf("after the repair:\n%s", out)
	}
	for _, n := range c.Nodes {
		overwrite(n, "one-0")
	}
	tool.Must(3, "cluster verify", "one-0 at offset 0: damaged\n", "damage is left in 1 replica")
}
