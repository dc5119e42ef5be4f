package engine

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
)

// droppingQueue ends each write at once, and writes nothing.
type droppingQueue struct{}

func (droppingQueue) Takes(*vfs.Write) bool { return true }
func (droppingQueue) Hurry()                {}

func (droppingQueue) Submit(w *vfs.Write) bool {
	w.Ended(nil)
	w.Then()
	return true
}

// BenchmarkJournalLock measures for how long each batch holds the journal of its disk, without the wait
// for the disk. No number of processors shortens that time.
func BenchmarkJournalLock(b *testing.B) {
	for _, size := range []int{1 << 10, 16 << 10} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			var g goroutines
			d, err := OpenDir(DirOptions{FS: vfs.OS, Path: b.TempDir(), Go: g.run, Cache: segment.NewCache(segment.CacheOptions{Bytes: 256 << 20})})
			if err != nil {
				b.Fatal(err)
			}
			logs, committed := make([]*Log, 32), make([]bool, 32)
			for i := range logs {
				logs[i] = d.Log("t", testID, int32(i), Config{SegmentBytes: 64 << 20, Durable: true})
			}
			held, one := []time.Duration{}, batch(1, size, 1000)
			for b.Loop() {
				for _, l := range logs {
					if err := waitFor(l, func() error { _, err := l.AppendChecked(one, 0, 1000, Checks{AwaitsFlush: true}); return err }); err != nil {
						b.Fatal(err)
					}
				}
				began := time.Now()
				if d.StartCommit(droppingQueue{}, logs, committed, &err, func() {}) && committed[0] {
					held = append(held, time.Since(began))
					continue
				}
				for _, l := range logs {
					if _, err := l.Commit(); err != nil {
						b.Fatal(err)
					}
				}
				if err := d.Tick(1000); err != nil {
					b.Fatal(err)
				}
			}
			slices.Sort(held)
			if len(held) > 0 { // the median leaves out preemptions by the jobs that write
				b.ReportMetric(float64(held[len(held)/2])/float64(len(logs)), "held-ns/batch")
			}
			_ = d.Close(false)
			g.wg.Wait()
		})
	}
}
