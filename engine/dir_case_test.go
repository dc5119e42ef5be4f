package engine

import (
	"errors"
	"testing"

	"github.com/millrace/millrace/internal/testing/casefold"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire"
)

func TestTopicsThatDifferInCaseDoNotShareADirectory(t *testing.T) {
	w, otherID := memWorld(t), wire.UUID{9}
	w.fs = casefold.FS{FS: w.fs}
	w.mustAppend(w.open().d.Log("orders", testID, 0, Config{}), batch(1, 10, w.now), 1)
	for range 2 { // after the restart, the second topic comes first
		second := w.d.Log("Orders", otherID, 0, Config{})
		if _, err := w.append(second, batch(1, 10, w.now), 1); !errors.Is(err, vfs.ErrCaseCollision) || w.d.RecentRefusal() == nil {
			t.Fatalf("append to the second topic: %v", err)
		}
		must(t, second.Remove())
		if got := w.dump(w.mustBeReady(w.d.Log("orders", testID, 0, Config{}))); got != "0-0/1" {
			t.Fatalf("the first topic has %s", got)
		}
		w.close()
		w.open()
	}
	w.d.Log("orders", testID, 0, Config{}).Leave()
	w.mustAppend(w.d.Log("Orders", otherID, 0, Config{}), batch(1, 10, w.now), 1)
	w.close()
}

// Both topics are in the table of logs after a copy from a case-sensitive volume, but only one has a
// directory.
func TestDeletingATopicSparesTheDirectoryInAnotherCase(t *testing.T) {
	w := memWorld(t).open()
	otherID, c := wire.UUID{9}, Config{Alone: true}
	w.mustAppend(w.d.Log("orders", testID, 0, c), batch(1, 10, w.now), 1)
	w.mustAppend(w.d.Log("Orders", otherID, 0, c), batch(1, 10, w.now), 1)
	path := w.d.path("Orders-0")
	w.close()
	must(t, w.fs.RemoveAll(path))
	w.fs = casefold.FS{FS: w.fs}
	must(t, w.open().d.Log("Orders", otherID, 0, c).Remove())
	if got := w.dump(w.mustBeReady(w.d.Log("orders", testID, 0, c))); got != "0-0/1" {
		t.Errorf("the remaining topic has %s", got)
	}
	w.close()
}
