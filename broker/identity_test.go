package broker

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/config"
)

// The error about a missing meta.properties contains the lines of the file. With them the node
// serves the same topics again.
func TestLostMetaPropertiesComeBackFromTheMessage(t *testing.T) {
	t.Parallel()
	first, second := t.TempDir(), t.TempDir()
	dirs := "log.dirs=" + first + "," + second
	n := tryStart(t, Options{}, dirs, "node.id=7")
	id := createTopic(t, n, "orders", 4)
	for partition := range int32(4) {
		if r := dial(t, n).produce(produceRequest(9, -1, "orders", id, partition, batchOf(t, 0, "x"))); r.ErrorCode != 0 {
			t.Fatal(r.ErrorCode)
		}
	}
	stopNode(t, n)
	for _, dir := range []string{first, second} {
		path := filepath.Join(dir, "meta.properties")
		was, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if dir == first {
			err = os.Remove(path)
		} else {
			err = os.Truncate(path, 0)
		}
		if err != nil {
			t.Fatal(err)
		}
		c, err := config.Load("", []string{"listeners=PLAINTEXT://127.0.0.1:0", "node.id=7", dirs})
		if err != nil {
			t.Fatal(err)
		}
		_, err = Start(Options{Config: c, Fatal: func(err error) { t.Error(err) }})
		var lost *engine.LostIdentityError
		if !errors.As(err, &lost) || !strings.Contains(err.Error(), "partitions of 1 topics are here (orders)") || !strings.Contains(err.Error(), path) {
			t.Fatalf("a start without %s: %v", path, err)
		}
		_, lines, _ := strings.Cut(err.Error(), "start again\n")
		for line := range strings.Lines(lines) {
			if !strings.Contains(string(was), strings.TrimSpace(line)) {
				t.Errorf("%s: %q was not in the file:\n%s", path, line, was)
			}
		}
		if err := os.WriteFile(path, []byte(lines), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	n = tryStart(t, Options{}, dirs, "node.id=7")
	for partition := range int32(4) {
		if end := n.broker.table.Lookup("orders", partition).Log().LogEnd(); end != 1 {
			t.Errorf("partition %d ends at %d, want 1", partition, end)
		}
	}
}
