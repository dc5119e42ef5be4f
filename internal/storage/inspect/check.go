package inspect

import (
	"context"
	"fmt"

	"github.com/millrace/millrace/internal/vfs"
)

// CheckLog reads every batch of a log file. It returns ErrInvalid at a position where a consumer
// could not continue. It calls read with the number of bytes after each batch.
func CheckLog(ctx context.Context, fs vfs.FS, path string, read func(n int64)) error {
	return Content(fs, path, func(content []byte) error {
		for p := content; len(p) > 0; {
			if err := ctx.Err(); err != nil {
				return err
			}
			e, rest, err := next(p)
			if err == nil && e.Old != nil {
				// A client that knows only format 2 gets the entry converted.
				if err = e.check(); isReadable(err) {
					err = nil
				}
			} else if err == nil {
				err = e.Header.CheckHeader()
			}
			if err != nil && zeros(p) {
				return nil // space allocated ahead of the tail
			}
			if err != nil {
				return fmt.Errorf("%s: %w at position %d: %w", path, ErrInvalid, len(content)-len(p), err)
			}
			read(int64(e.Header.Size()))
			p = rest
		}
		return nil
	})
}
