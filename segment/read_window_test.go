package segment

import (
	"testing"

	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire/record"
)

type readCounter struct {
	vfs.File
	calls, bytes int
}

func (c *readCounter) ReadAt(p []byte, position int64) (int, error) {
	c.calls++
	c.bytes += len(p)
	return c.File.ReadAt(p, position)
}

func TestAWalkReadsAheadOnlyAmongSmallBatches(t *testing.T) {
	const large, small = 20, 50
	w := worlds(t)[1]
	var f filled
	for offset := range int64(large) {
		f.add(batch(offset, 0, 2*window, 1))
	}
	for offset := range int64(small) {
		f.add(batch(large+offset, 0, 100, 1))
	}
	writeFile(t, w.fs, Path(w.dir, 0, logSuffix), f.bytes())
	s, err := OpenSealed(w.dir, 0, large+small, w.options())
	if err != nil {
		t.Fatal(err)
	}
	var read readCounter
	err = s.withLog(func(r *reader) error {
		read.File = r.f.log
		r.f.log = &read
		return r.eachHeader(0, func(record.Batch, int64) error { return nil })
	})
	if err != nil || read.calls != large+2 || read.bytes > 2*window+large*record.HeaderSize {
		t.Errorf("the walk has read %d bytes in %d calls: %v", read.bytes, read.calls, err)
	}
}
