package segment

import (
	"math"
	"testing"

	"github.com/millrace/millrace/internal/storage/iosched"
	"github.com/millrace/millrace/internal/vfs"
)

// An event loop that waited for a turn would stall all its connections.
func TestANonBlockingReadTakesNoTurnAtTheDisk(t *testing.T) {
	s := newStream(t, worlds(t)[0], NewCache(CacheOptions{Bytes: 64 * mib}), false)
	s.add(8<<10, false)
	s.add(8<<10, false)
	s.o.Disk = iosched.New(func() int64 { return 0 })
	s.o.Disk.Committed(1, 1, true)
	f := s.open.Load()
	f.b = nil // as in a small address space
	pin := f.pin
	f.pin = vfs.NewPin(f.log, &evictedMapping{Mapping: f.mapping}, nil)
	defer func() { f.pin = pin }()
	slice, err := s.Slice(s.batches[1].BaseOffset(), math.MaxInt64, mib, true, false)
	slice.Release()
	if stats, _ := s.o.Disk.Stats(); err != nil || stats[iosched.Read].Requests > 0 {
		t.Errorf("%d reads have taken a turn: %v", stats[iosched.Read].Requests, err)
	}
}
