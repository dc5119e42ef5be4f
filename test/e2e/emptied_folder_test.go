package e2e

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testing/wait"
)

// The first consumer makes the broker find the damage. It learns why it gets no records.
func TestTheFirstConsumerOfAnEmptiedFolder(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	b := start(t, dir, 0)
	for _, args := range [][]string{{"topic", "create", "t"}, {"produce", "t"}} {
		commands(t, "-b", b.Kafka).Succeed("a\n", args...)
	}
	b.Stop()
	folder := filepath.Join(dir, "t-0")
	if err := errors.Join(os.RemoveAll(folder), os.Mkdir(folder, 0o755)); err != nil {
		t.Fatal(err)
	}
	b = start(t, dir, 0)
	stderr, err := os.Create(filepath.Join(t.TempDir(), "stderr"))
	if err != nil {
		t.Fatal(err)
	}
	defer stderr.Close()
	consume := exec.CommandContext(t.Context(), millrace, "consume", "t", "-b", b.Kafka, "--timeout", "3s")
	consume.Stderr = stderr
	if err := consume.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = consume.Wait() }) // the end of the test kills it
	var said []byte
	wait.For(t, "a message", func() bool {
		said, _ = os.ReadFile(stderr.Name())
		return strings.HasSuffix(string(said), "\n")
	})
	if !strings.Contains(string(said), "t partition 0 cannot be read now: it has no leader") {
		t.Errorf("consume says: %s", said)
	}
}
