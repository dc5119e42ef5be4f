package inspect

import (
	"path/filepath"
	"slices"

	"github.com/millrace/millrace/wire/record"
)

// A crash leaves unsynced files incomplete. The next start truncates the log at the first invalid
// batch above its durable end, and rebuilds the files beside it, so these findings are not damage.

const sectorSize = 512

// durableEnd returns the offset up to which the log is known to have been durable.
func (v *verifier) durableEnd() int64 {
	end := max(v.out.Folder.Durable, v.out.Folder.FlushedTo)
	if v.manifest != nil {
		end = max(end, v.manifest.End())
	}
	return end
}

// isLeftByCrash reports whether a crash explains a finding.
func (v *verifier) isLeftByCrash(d *Damage) bool {
	f := &v.out.Folder
	if !f.Unclean || !f.HasTable {
		return false
	}
	switch d.Class {
	case BadMetadata:
		content, err := readSmall(v.fs, d.File)
		return err == nil && zeros(content)
	case BadCheckpoint:
		return f.LostCache
	case BadIndex, BadTimeIndex, MissingIndex, BadTxnIndex:
		return (f.LostCache || v.isTruncated) && v.nextBase >= f.Durable
	case BadSnapshot:
		return v.isTruncated
	}
	if d.Class == BrokenLink || d.Class == LostTail || filepath.Ext(d.File) != ".log" || d.From < v.durableEnd() {
		return false
	}
	v.isTruncated = v.isTruncated || d.Class == TornTail || d.Class == MissingSegment || isPartlyWritten(v.b, int(d.Position), d.Class)
	return v.isTruncated
}

// isPartlyWritten reports whether a sector of the batch at a position has never reached the disk.
// Such a sector has zeros, or lies beyond the end of the file. Other bytes are corruption.
func isPartlyWritten(file []byte, at int, class Class) bool {
	end := at + record.HeaderSize
	if end <= len(file) && class != BadHeader {
		end = max(end, at+record.Batch(file[at:]).Size())
	}
	for ; at < end && end <= len(file); at += sectorSize - at%sectorSize {
		if zeros(file[at:min(at+sectorSize-at%sectorSize, len(file))]) {
			return true
		}
	}
	return end > len(file)
}

// TakeCrashRemains removes the findings that the next start resolves without a loss of durable
// records, and returns them. Repair cannot use the result afterwards.
func (c *Checked) TakeCrashRemains() (remains []Damage) {
	c.Damages = slices.DeleteFunc(c.Damages, func(d Damage) bool {
		if d.isLeftByCrash {
			c.uncount(d)
			remains = append(remains, d)
		}
		return d.isLeftByCrash
	})
	return remains
}
