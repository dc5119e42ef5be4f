package segment

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/millrace/millrace/internal/storage/batchcheck"
	"github.com/millrace/millrace/internal/vfs"
)

// Extent reads a segment file from its beginning and verifies every batch. It returns the offset
// behind the last valid batch, and whether the file ends there. It changes nothing. It blocks.
func Extent(fsys vfs.FS, dir string, base int64) (next int64, whole bool, err error) {
	return ExtentWith(dir, base, Options{FS: fsys})
}

// ExtentWith is Extent within the budget of Options.Cache.
func ExtentWith(dir string, base int64, o Options) (next int64, whole bool, err error) {
	s := newSegment(dir, base, o)
	h, err := s.o.FS.OpenFile(s.path(logSuffix), os.O_RDONLY, 0)
	if err != nil {
		return 0, false, fmt.Errorf("read segment: %w", err)
	}
	defer h.Close()
	size, err := h.Size()
	if err != nil {
		return 0, false, fmt.Errorf("read segment: %w", err)
	}
	next = base
	passage := s.o.Cache.NewPassage(h, 0, false)
	defer passage.Close()
	for sc := (scanner{log: h, size: size}); ; {
		_ = passage.Advance(sc.position) // it does not sync
		b, err := sc.next()
		switch {
		case err == io.EOF:
			return next, true, nil
		case errors.Is(err, errInvalid):
			return next, false, nil
		case err != nil:
			return 0, false, fmt.Errorf("read segment: %w", err)
		case batchcheck.Sum(sc.raw) != nil, b.NextOffset() <= next:
			return next, false, nil
		}
		next = b.NextOffset()
	}
}
