package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/vfs"
)

// The disk of a leader has 4 % free. `cluster health` and `doctor` say so, and producers continue
// with another leader.
func TestNearlyFullDiskOfALeader(t *testing.T) {
	t.Parallel()
	const size = 64 << 20
	disk := t.TempDir()
	if err := unix.Mount("tmpfs", disk, "tmpfs", 0, fmt.Sprint("size=", size)); err != nil {
		t.Skipf("a small file system cannot be mounted: %v", err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(disk, 0); err != nil {
			t.Error(err)
		}
	})
	c := newThree(t, "", "", filepath.Join(disk, "data"))
	client := c.client()
	admin := kadm.NewClient(client)
	c.topic(client, "t", 3, 1, 2)
	c.ready(admin, "t")
	// The broker may take space meanwhile, so the disk is filled in small files.
	for i := 0; ; i++ {
		free, err := vfs.OS.FreeBytes(disk)
		if err != nil {
			t.Fatal(err)
		}
		if free <= size*4/100 {
			break
		}
		if err := os.WriteFile(filepath.Join(disk, fmt.Sprint("other-", i)), make([]byte, min(free-size*4/100, 256<<10)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c.until(0, "of broker 3 is full")
	said, _ := exec.CommandContext(t.Context(), millrace, "doctor", "-b", c.at.Clients[0]).CombinedOutput() // its exit code is 1
	if !strings.Contains(string(said), "of broker 3 is full") {
		t.Errorf("doctor says:\n%s", said)
	}
	wait.For(t, "the full node to give up its leadership", func() bool {
		m, err := admin.Metadata(t.Context(), "t")
		return err == nil && m.Topics["t"].Partitions[0].Leader == 1
	})
	if err := client.ProduceSync(bounded(t), &kgo.Record{Topic: "t"}).FirstErr(); err != nil {
		t.Fatal(err)
	}
}
