package iosched

import (
	"io"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/vfs"
)

// Warm reads a slice into the page cache, with permits. While reads are rationed, it reads whole aligned requests
// below the position limit, because the kernel's own read-ahead would spend the IOPS on smaller ones.
func (d *Disk) Warm(s vfs.Slice, limit int64) error {
	from, to := s.Position, s.Position+int64(s.Length)
	if !StateOf(d).RationsReads() {
		return d.warmAlone(s)
	}
	from -= from % Request
	to = max(min(requests(to)*Request, limit), to)
	part := func(bytes int64) vfs.Slice {
		return vfs.Slice{Pin: s.Pin, Position: from, Length: int(min(bytes, to-from))}
	}
	for from < to {
		if part(Request).Resident() {
			from += Request
			continue
		}
		permit := d.Begin(Read, to-from)
		next := part(permit.Bytes)
		if next.Resident() { // another reader was first
			permit.Cancel()
			continue
		}
		d.prefetching.Lock()
		next.Prefetch(Request)
		d.prefetching.Unlock()
		err := next.Warm()
		permit.End(permit.Bytes)
		if err != nil {
			return err
		}
		from += permit.Bytes
	}
	return nil
}

// warmAlone leaves the reads to the kernel, whose large folios cost less CPU time.
func (d *Disk) warmAlone(s vfs.Slice) error {
	for at := 0; at < s.Length; {
		permit := d.Begin(Read, int64(s.Length-at))
		err := s.Part(at, int(permit.Bytes)).Warm()
		permit.End(permit.Bytes)
		if err != nil {
			return err
		}
		at += int(permit.Bytes)
	}
	return nil
}

// WriteBack writes a range of a file from the page cache to the disk, with permits. The caller must treat an
// error like that of a sync, and no sync of this open file may run meanwhile (see vfs.WriteBack).
func (d *Disk) WriteBack(class Class, f vfs.File, from, to int64) error {
	for from < to {
		permit := d.Begin(class, to-from)
		err := vfs.WriteBack(f, from, permit.Bytes)
		permit.End(permit.Bytes)
		if err != nil {
			return err
		}
		from += permit.Bytes
	}
	return nil
}

// Reader returns a reader whose reads take permits as Maintenance.
func (d *Disk) Reader(r io.ReaderAt) io.ReaderAt {
	if d == nil {
		return r
	}
	return reader{d, r}
}

type reader struct {
	disk *Disk
	file io.ReaderAt
}

func (r reader) ReadAt(p []byte, position int64) (done int, err error) {
	for done < len(p) && err == nil {
		permit := r.disk.Begin(Maintenance, int64(len(p)-done))
		var n int
		n, err = r.file.ReadAt(p[done:done+int(permit.Bytes)], position+int64(done))
		permit.release(int64(n))
		done += n
	}
	return done, err
}

// Yield waits for a permit and ends it at once. It precedes an operation that takes locks, such as a sync.
func (d *Disk) Yield(class Class) { d.Begin(class, 0).release(0) }

// Rest follows work that has used the disk for so many ns without permits. If there are commits, it
// leaves the disk to them for as long.
func (d *Disk) Rest(took int64) {
	if d.refreshed().Committing && !d.serial {
		time.Sleep(time.Duration(min(took, longestPause)))
	}
}

// Together calls do for 0 to n-1 at the same time, and waits for all calls. Syncs that run together share
// one commit of the file system's journal. A nil or serial Disk makes one call after the other.
func (d *Disk) Together(n int, do func(i int)) {
	var all sync.WaitGroup
	for i := range n {
		if d == nil || d.serial || i == n-1 {
			do(i)
		} else {
			all.Go(func() { do(i) })
		}
	}
	all.Wait()
}
