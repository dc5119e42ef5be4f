package engine

import (
	"testing"

	"github.com/millrace/millrace/internal/vfs"
)

func TestTheJournalGrowsAlthoughSegmentsHaveUsedTheirBudget(t *testing.T) {
	disk := vfs.NewMem()
	disk.SetCapacity(50 << 20)
	var jobs []func()
	d, err := OpenDir(DirOptions{FS: disk, Path: "/logs", Go: func(job func()) { jobs = append(jobs, job) }})
	if err != nil {
		t.Fatal(err)
	}
	d.budget.Reserve(d.budgetBytes, true)
	for range 5 {
		d.journal.Grow()
		for ; len(jobs) > 0; jobs = jobs[1:] {
			jobs[0]()
		}
	}
	if size := d.JournalStats().Size; size != 2<<20 {
		t.Errorf("the journal has %d bytes, want the two files that fit into its budget of %d", size, d.budgetBytes)
	}
}
