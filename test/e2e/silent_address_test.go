package e2e

import (
	"net"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/testing/wait"
)

func TestCommandsBlameAnAdvertisedAddressThatDropsPackets(t *testing.T) {
	t.Parallel()
	path := startPathProxy(t, "127.0.0.1:0") // forwards nothing
	path.vanish()
	wait.For(t, "a full queue", func() bool {
		conn, err := net.DialTimeout("tcp", path.address(), 200*time.Millisecond)
		if err == nil {
			t.Cleanup(func() { _ = conn.Close() })
		}
		return err != nil
	})
	tool := commands(t, "-b", start(t, t.TempDir(), 0, "advertised.listeners=PLAINTEXT://"+path.address()).Kafka, "--timeout", "2s")
	tool.Expect(1, "cluster events", "no response from "+path.address())
	tool.Expect(1, "user list", "no response from "+path.address())
	tool.Expect(5, "cluster rebalance --dry-run", "checks the advertised addresses")
}
