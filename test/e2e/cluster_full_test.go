package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/vfs"
)

// The disk of a leader has 4 % free. `cluster health` and `doctor` say so, and producers continue
// with another leader.
func TestNearlyFullDiskOfALeader(t *testing.T) {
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
	free, err := vfs.OS.FreeBytes(disk)
	if err == nil {
		err = os.WriteFile(filepath.Join(disk, "other"), make([]byte, free-size*4/100), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	c.until(0, "of broker 3 is full")
	said, _ := exec.CommandContext(t.Context(), millrace, "doctor", "-b", c.at.Clients[0]).CombinedOutput() // its exit code is 1
	if !strings.Contains(string(said), "of broker 3 is full") {
		t.Errorf("doctor says:\n%s", said)
	}
	if !poll(time.Minute, func() bool {
		m, err := admin.Metadata(t.Context(), "t")
		return err == nil && m.Topics["t"].Partitions[0].Leader == 1
	}) {
		t.Fatal("the full node keeps its leadership")
	}
	if err := client.ProduceSync(within(t, 20*time.Second), &kgo.Record{Topic: "t"}).FirstErr(); err != nil {
		t.Fatal(err)
	}
}
