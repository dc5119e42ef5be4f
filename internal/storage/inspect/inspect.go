// Package inspect reads the files of partitions without a broker. It works on the files of Millrace
// and of Apache Kafka. It does not trust the files: a length, a count or an index entry may be
// wrong.
//
//   - Verify finds the damage in a partition, and Checked.Repair mends it.
//   - ReadStat sums a partition up. Batches, Indexed, Small and Compat print its files.
//   - Synth writes sample logs, and Spoil damages a partition for tests.
package inspect

import (
	"errors"
	"fmt"
	"math"
	"os"
	"runtime/debug"

	"github.com/millrace/millrace/internal/vfs"
)

// mapped is a file that is mapped into memory. A batch with a wrong length then causes no
// allocation.
type mapped struct {
	file    vfs.File
	mapping vfs.Mapping
	b       []byte
}

func openMapped(fs vfs.FS, path string) (*mapped, error) {
	f, err := fs.OpenFile(path, os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	m := &mapped{file: f}
	size, err := f.Size()
	if err == nil && size > math.MaxInt32 {
		err = fmt.Errorf("%s: %d bytes, but a segment has at most 2 GiB", path, size)
	}
	if err == nil && size > 0 {
		if m.mapping, err = f.Map(size, vfs.MapOptions{}); err == nil {
			m.b = m.mapping.Bytes()
		}
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return m, nil
}

func (m *mapped) close() {
	if m.mapping != nil {
		_ = m.mapping.Unmap() // it was only read
	}
	_ = m.file.Close()
}

// guarded runs do, which reads mapped files. It returns an error if a page cannot be read, or if
// the file was shortened in the meantime.
func guarded(path string, do func() error) (err error) {
	old := debug.SetPanicOnFault(true)
	defer func() {
		r := recover()
		debug.SetPanicOnFault(old)
		if r == nil {
			return
		}
		if _, ok := r.(interface{ Addr() uintptr }); !ok {
			panic(r)
		}
		err = fmt.Errorf("%s: a page of the file cannot be read: the disk has an error, or the file was shortened meanwhile", path)
	}()
	return do()
}
