package engine

import (
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"
)

// The target of a move fails at the last rename, and is missing at the next start. The old directory
// stays, and a later start with the target finishes the move.
func TestAMoveToAMissingDirectoryKeepsItsRecords(t *testing.T) {
	x := filledTwoDirs(t)
	m, err := BeginMove(x.l, x.dirs[1])
	if err == nil {
		err = x.copyAll(m)
	}
	if err != nil {
		t.Fatal(err)
	}
	x.mem().SetHook(func(op, name string) error {
		if op == "rename" && strings.HasPrefix(name, "/b/t-0") && strings.Count(strings.TrimSuffix(name, "/"), "/") == 2 {
			return syscall.EIO
		}
		return nil
	})
	if gone, err := x.switchTo(m); err != nil || gone.Discard() == nil {
		t.Fatalf("the move is not committed and unfinished: %v", err)
	}
	r := rand.New(rand.NewPCG(1, 1))
	y := openTwoDirs(t, x.mem().CrashClone(r, 100), "second", "/a")
	if len(y.gone) != 1 {
		t.Fatalf("%d departures", len(y.gone))
	}
	if err := y.gone[0].Discard(); err != nil {
		t.Fatal(err)
	}
	if names := y.partitionDirs("/a"); len(names) != 1 || !strings.HasSuffix(names[0], strayDirSuffix) {
		t.Errorf("the old log directory has %v", names)
	}
	openTwoDirs(t, y.mem().CrashClone(r, 0), "third", "/a", "/b").check("with the target", x.acked)
}
