package engine

import (
	"errors"
	"io/fs"
	"sync"

	"github.com/millrace/millrace/internal/storage/logstate"
)

// cleanerOffsetsName is Kafka's checkpoint of the cleaned offsets.
const cleanerOffsetsName = "cleaner-offset-checkpoint"

// cleanOffsets holds for each log the offset up to which it was compacted. The offset must never be
// too large, because compaction removes tombstones below it without a search for older records of
// the same key. Therefore a larger offset is stored only after the cleaning is durable. A
// truncation or a removal stores the smaller offset before anything is appended again.
type cleanOffsets struct {
	sync.Mutex // held during file work
	loaded     bool
	offsets    logstate.OffsetCheckpoint // offsets by directory name
	gone       map[string]bool           // removed directories that may still have a line in the file
	skipped    map[string]*skippedBatch  // by directory name
}

// load reads the file when it is first needed. The caller holds the mutex.
func (c *cleanOffsets) load(d *Dir) error {
	if c.loaded {
		return nil
	}
	b, err := readFile(d.fs, d.path(cleanerOffsetsName))
	if err == nil {
		c.offsets, err = logstate.ParseOffsetCheckpoint(b)
		if err != nil {
			d.o.Log.Warn("checkpoint ignored", "file", cleanerOffsetsName, "err", err)
			err = nil
		}
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if c.offsets == nil {
		c.offsets = logstate.OffsetCheckpoint{}
	}
	c.skipped = map[string]*skippedBatch{}
	c.loaded = true
	return nil
}

// write makes the file durable. The caller holds the mutex.
func (c *cleanOffsets) write(d *Dir) error {
	if err := writeFile(d.fs, d.path(cleanerOffsetsName), c.offsets.Append(nil)); err != nil {
		return err
	}
	if err := d.fs.SyncDir(d.o.Path); err != nil {
		return err
	}
	c.gone = nil
	return nil
}

// cleanedTo returns the offset up to which a log was cleaned. ok is false if it was never cleaned.
func (d *Dir) cleanedTo(dirName string) (offset int64, ok bool, err error) {
	c := &d.cleaned
	c.Lock()
	defer c.Unlock()
	if err := c.load(d); err != nil {
		return 0, false, err
	}
	offset, ok = c.offsets[dirName]
	return offset, ok, nil
}

// setCleaned durably stores the offset up to which a log was cleaned.
func (d *Dir) setCleaned(dirName string, offset int64) error {
	c := &d.cleaned
	c.Lock()
	defer c.Unlock()
	if err := c.load(d); err != nil {
		return err
	}
	if was, ok := c.offsets[dirName]; ok && was == offset {
		return nil
	}
	return c.set(d, dirName, offset)
}

// set durably changes a line. On a full disk nothing changes, so that the next attempt writes it.
// The caller holds the mutex.
func (c *cleanOffsets) set(d *Dir, dirName string, offset int64) error {
	was, known := c.offsets[dirName]
	c.offsets[dirName] = offset
	err := c.write(d)
	if isFull(err) {
		c.offsets[dirName] = was
		if !known {
			delete(c.offsets, dirName)
		}
	}
	return err
}

// ExpectHoles makes every recovery of this log expect missing offsets, whatever the settings of the
// topic are. It is for a copy of a compacted log. The log gets a line in the cleaner's checkpoint
// with offset 0, because none of it was cleaned here. It blocks.
func (l *Log) ExpectHoles() error {
	l.work.Lock()
	defer l.work.Unlock()
	// The partition directory must exist, because its creation removes an older line.
	if err := l.open(true); err != nil {
		return err
	}
	l.hasOffsetGaps.Store(true)
	_, known, err := l.files.dir.cleanedTo(l.files.dirName)
	if err == nil && !known {
		err = l.files.dir.setCleaned(l.files.dirName, 0)
	}
	if err != nil {
		return l.files.fail(err)
	}
	return nil
}

// lowerCleaned durably limits the cleaned offset of a log to offset.
func (d *Dir) lowerCleaned(dirName string, offset int64) error {
	c := &d.cleaned
	c.Lock()
	defer c.Unlock()
	if err := c.load(d); err != nil {
		return err
	}
	if s := c.skipped[dirName]; s != nil && s.cleanedTo > offset {
		delete(c.skipped, dirName)
	}
	if was, ok := c.offsets[dirName]; !ok || was <= offset {
		return nil
	}
	return c.set(d, dirName, offset)
}

// forgetCleaned removes the line of a partition directory that was removed. The file is written
// before another directory with the same name appears.
func (d *Dir) forgetCleaned(dirName string) error {
	c := &d.cleaned
	c.Lock()
	defer c.Unlock()
	if err := c.load(d); err != nil {
		return err
	}
	delete(c.skipped, dirName)
	if _, ok := c.offsets[dirName]; ok {
		delete(c.offsets, dirName)
		if c.gone == nil {
			c.gone = map[string]bool{}
		}
		c.gone[dirName] = true
	}
	return nil
}

// beginUncleaned is called before a partition directory is created. It durably removes the line of
// an earlier directory with the same name.
func (d *Dir) beginUncleaned(dirName string) error {
	if err := d.forgetCleaned(dirName); err != nil {
		return err
	}
	c := &d.cleaned
	c.Lock()
	defer c.Unlock()
	if !c.gone[dirName] {
		return nil
	}
	return c.write(d)
}

// tidyCleaned removes old lines from the file at a clean stop.
func (d *Dir) tidyCleaned() error {
	c := &d.cleaned
	c.Lock()
	defer c.Unlock()
	if len(c.gone) == 0 {
		return nil
	}
	return c.write(d)
}
