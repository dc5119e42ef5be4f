package journal

import "testing"

func TestTheJournalFollowsItsLogsAndItsLoad(t *testing.T) {
	const mib = 1 << 20
	for _, x := range []struct {
		Usage
		grows, checkpoint bool
	}{
		{Usage{Size: mib, Used: 4096, Logs: 2000}, false, false},
		{Usage{Size: 64 * mib, Used: 32 * mib, Logs: 12}, false, true},
		{Usage{Size: 64 * mib, Used: 32 * mib, Logs: 12, DuringCheckpoint: mib}, false, false},
		{Usage{Size: 64 * mib, Used: 32 * mib, Logs: 12, DuringCheckpoint: 8 * mib}, true, false},
		{Usage{Size: 64 * mib, Used: 32 * mib, Logs: 100}, true, false},
		{Usage{Size: 64 * mib, Used: 48 * mib, Logs: 100}, true, true},
		{Usage{Size: 512 * mib, Used: 256 * mib, Logs: 20_000}, false, true},
		{Usage{Size: 512 * mib, Used: 256 * mib, Logs: 3000, DuringCheckpoint: 90 * mib}, false, true},
		{Usage{Size: 512 * mib, Used: 64 * mib, Logs: 2000, Entries: mostEntries}, false, true},
	} {
		grows := x.IsHalfFull() && x.MayGrow()
		if grows != x.grows || x.CheckpointIsDue(grows) != x.checkpoint {
			t.Errorf("want %+v", x)
		}
	}
}
