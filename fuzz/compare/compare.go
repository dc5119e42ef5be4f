// Package compare holds the fuzz targets that find wrong results in the storage format. Each one
// gives its input to the broker's code and to a second implementation of docs/format.md. Both must
// accept and refuse alike, and return the same values.
//
// The package does not import the broker, so that it is built again quickly after a change. Each
// target takes one slice of bytes, as libFuzzer expects.
package compare

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"io/fs"
	"os"
	"path"

	"github.com/millrace/millrace/internal/testing/secondreader"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire/record"
)

// T is the part of *testing.T that targets use.
type T interface {
	Helper()
	Fatal(args ...any) // does not return
	Fatalf(format string, args ...any)
}

func must(t T, err error) {
	if err != nil {
		t.Helper()
		t.Fatal(err)
	}
}

// mustAgree fails the target if only one of the implementations accepts the input.
func mustAgree(t T, what string, err error, isValid bool) {
	if (err == nil) != isValid {
		t.Helper()
		t.Fatalf("%s returns the error %v, but by docs/format.md the input is valid: %v", what, err, isValid)
	}
}

func mustEqual[V comparable](t T, what string, got, want V) {
	if got != want {
		t.Helper()
		t.Fatalf("%s is %+v, want %+v", what, got, want)
	}
}

func sameBytes(a, b []byte) bool { return (a == nil) == (b == nil) && bytes.Equal(a, b) }

func sameRecord(got record.Record, want secondreader.Record) bool {
	same := got.Offset == want.Offset && got.Timestamp == want.Timestamp && len(got.Headers) == len(want.Headers) &&
		sameBytes(got.Key, want.Key) && sameBytes(got.Value, want.Value)
	for i := 0; same && i < len(got.Headers); i++ {
		same = got.Headers[i].Key == string(want.Headers[i].Key) && sameBytes(got.Headers[i].Value, want.Headers[i].Value)
	}
	return same
}

// seal writes the CRC-32C of b[at+4:] to b[at:].
func seal(b []byte, at int) {
	if len(b) >= at+4 {
		binary.BigEndian.PutUint32(b[at:], crc32.Checksum(b[at+4:], crc32.MakeTable(crc32.Castagnoli)))
	}
}

func i64(b []byte, at int) int64 { return int64(binary.BigEndian.Uint64(b[at:])) }
func i32(b []byte, at int) int32 { return int32(binary.BigEndian.Uint32(b[at:])) }
func i16(b []byte, at int) int16 { return int16(binary.BigEndian.Uint16(b[at:])) }

// dataPath is the data directory in the file system in memory.
const dataPath = "/data"

// memFiles shows the data directory as an fs.FS. It can list, stat and read files, but not open them.
type memFiles struct{ *vfs.Mem }

func (memFiles) Open(string) (fs.File, error) { return nil, fs.ErrInvalid }

func (m memFiles) Stat(name string) (fs.FileInfo, error) {
	return m.Mem.Stat(path.Join(dataPath, name))
}

func (m memFiles) ReadDir(name string) ([]fs.DirEntry, error) {
	return m.Mem.ReadDir(path.Join(dataPath, name))
}

func (m memFiles) ReadFile(name string) ([]byte, error) {
	return vfs.ReadFile(m.Mem, path.Join(dataPath, name), 64<<20)
}

func (m memFiles) write(t T, name string, content []byte) {
	name = path.Join(dataPath, name)
	must(t, m.MkdirAll(path.Dir(name), 0o755))
	f, err := m.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	must(t, err)
	_, err = f.WriteAt(content, 0)
	must(t, err)
	must(t, f.Sync())
	must(t, f.Close())
}

// all returns the names of the files in the directory and in its subdirectories.
func (m memFiles) all(t T) (names []string) {
	must(t, fs.WalkDir(m, ".", func(name string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			names = append(names, name)
		}
		return err
	}))
	return names
}
