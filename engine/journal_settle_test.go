package engine

import (
	"errors"
	"strings"
	"syscall"
	"testing"

	"github.com/millrace/millrace/internal/storage/journal"
)

// A checkpoint has several steps. The journal file is free only when each of them has succeeded.
func TestSeveralJobsSyncTheLogsOfAJournalFile(t *testing.T) {
	for _, failing := range []string{"", "/t-0/", "/t-40/", "/t-159/"} {
		w := memWorld(t).open()
		logs := make([]*Log, 5*journal.Step)
		for i := range logs {
			logs[i] = w.d.Log("t", testID, int32(i), Config{Durable: true})
		}
		w.commitOne(logs[0])
		for range 2 { // the first commit of a new log syncs its files
			for _, l := range logs {
				w.mustAppend(l, batch(1, 10, w.now), 0)
			}
			w.commit(logs...)
		}
		j := w.d.journal
		if j.Usage().Entries < len(logs) {
			t.Fatalf("the journal has %+v", j.Usage())
		}
		w.mem().SetHook(func(op, name string) error {
			if op == "sync" && failing != "" && strings.Contains(name, failing) {
				return syscall.EIO
			}
			return nil
		})
		j.Tick(w.now+journal.LeastAge, false)
		w.pump()
		if settled := j.Usage().Used == 0; settled != (failing == "") || settled == errors.Is(w.d.Err(), ErrOffline) {
			t.Errorf("failing %q: settled %v, %v", failing, settled, w.d.Err())
		}
		for i, l := range logs {
			if failing == "" && l.offsets.syncedTo.Load() != l.LogEnd() {
				t.Errorf("log %d is synced to %d of %d", i, l.offsets.syncedTo.Load(), l.LogEnd())
			}
		}
	}
}
