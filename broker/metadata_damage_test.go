package broker

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/segment"
)

// No other node restores a damaged metadata log, so the message must not promise that.
func TestACutMetadataLogStopsTheStartWithItsRemedy(t *testing.T) {
	t.Parallel()
	dir, log := t.TempDir(), new(logText)
	n := startNodeIn(t, dir)
	createTopic(t, n, "t", 1)
	stopNode(t, n)
	if err := os.Truncate(segment.Path(filepath.Join(dir, meta.MetadataTopic+"-0"), 0, ".log"), 70); err != nil {
		t.Fatal(err)
	}
	if n, err := Start(Options{DataDir: dir, Config: n.config, Log: slog.New(slog.NewTextHandler(log, nil))}); err == nil {
		stopNode(t, n)
		t.Fatal("the node has started")
	}
	if log.lines("log offline: corrupt", "restore a single node from a backup") == nil {
		t.Errorf("the log has no remedy: %q", log.lines())
	}
}
