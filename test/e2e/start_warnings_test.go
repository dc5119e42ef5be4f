package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
)

func TestAllNodesNameALostMajority(t *testing.T) {
	t.Parallel()
	c := brokertest.NewCluster(t, binary.Path(t), []string{"", "", ""}, "controller.quorum.auto.join.enable=true")
	c.Start(0, 1, 2)
	c.Nodes[0].Kill()
	c.Nodes[1].Kill()
	emptyDirs(t, c.Nodes[:2]...)
	c.Nodes[0].Start()
	c.Nodes[1].Start()
	for _, n := range c.Nodes {
		awaitLogLine(t, n, "has lost the majority of its voters", `nodes="[1 2]"`, "millrace cluster recover")
	}
}

func TestEachStartWarnsOfANewPasswordInTheSecrets(t *testing.T) {
	t.Parallel()
	const warning = "the cluster refuses the password that this node hands out"
	secrets := filepath.Join(t.TempDir(), "secrets")
	commands(t).Must(0, "cluster secrets "+secrets)
	n := brokertest.NewNode(t, binary.Path(t), "--data-dir", t.TempDir(), "--port", "0", "--secrets", secrets).
		Set("listeners=SASL_SSL://127.0.0.1:0")
	n.StartAndAwait().Restart()
	if strings.Contains(n.Log(), warning) {
		t.Fatal("the password has not changed")
	}
	if err := os.WriteFile(filepath.Join(secrets, "admin-password"), []byte("another: one\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		before := strings.Count(n.Log(), warning)
		n.Restart()
		n.Await(wait.Limit, func() bool { return strings.Count(n.Log(), warning) > before })
	}
}

func TestTheWaitForDNSNeedsAName(t *testing.T) {
	t.Parallel()
	n := brokertest.NewNode(t, binary.Path(t), "--data-dir", t.TempDir(), "--port", "0").Set("millrace.dns.cache.ms=600000").StartAndAwait()
	awaitLog(n, "millrace.dns.cache.ms has no effect")
}
