package e2e

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
)

// The disk of a leader has 4 % free. `cluster health` and `doctor` say so, and producers continue
// with another leader.
func TestNearlyFullDiskOfALeader(t *testing.T) {
	t.Parallel()
	const size = 64 << 20
	disk := smallDisk(t, size>>20)
	c := newThreeWithoutDemotion(t, "", "", filepath.Join(disk, "data"))
	client := c.Client()
	admin := kadm.NewClient(client)
	c.topic(client, "t", 3, 1, 2)
	c.AwaitInSync(admin, "t")
	fillDisk(t, disk, size*4/100)
	c.until(0, "of broker 3 is full")
	if out, said, _ := commands(t).Run("", "doctor", "-b", c.At.Clients[0]); !strings.Contains(out+said, "of broker 3 is full") {
		t.Errorf("doctor says:\n%s%s", out, said)
	}
	wait.For(t, "the full node to give up its leadership", func() bool {
		m, err := admin.Metadata(t.Context(), "t")
		return err == nil && m.Topics["t"].Partitions[0].Leader == 1
	})
	brokertest.Produce(t, client, &kgo.Record{Topic: "t"})
}
