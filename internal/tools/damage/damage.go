// Package damage chooses and makes random damage to the files of a log directory, for the simulator
// and for the tests of the real binary.
package damage

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/vfs"
)

// Kind is a way in which a file is damaged.
type Kind string

// The kinds of damage. A directory is only removed, or replaced by its older copy.
const (
	Bit     Kind = "a changed bit"
	Zeros   Kind = "zeros"
	Cut     Kind = "a cut"
	Removal Kind = "a removal"
	Older   Kind = "an older copy"
)

// Damage is one damage to a file or a directory.
type Damage struct {
	Path string // relative to the log directory; "." is the whole of it
	Kind Kind
	dir  bool
	seed uint64 // chooses the place in the file
}

func (d Damage) String() string { return fmt.Sprintf("%s of %s", d.Kind, d.Path) }

// Copy has the files of a log directory by their relative paths.
type Copy map[string][]byte

// Take reads all files of a log directory. Files that disappear meanwhile are left out.
func Take(fs vfs.FS, dir string) Copy {
	c := Copy{}
	for _, name := range list(fs, dir, ".") {
		if b, err := vfs.ReadFile(fs, path.Join(dir, name), 1<<30); err == nil {
			c[name] = b
		}
	}
	return c
}

// list returns the relative paths of all files below a directory, in order.
func list(fs vfs.FS, dir, below string) (names []string) {
	entries, _ := fs.ReadDir(path.Join(dir, below)) // a running broker may have removed it
	for _, e := range entries {
		name := path.Join(below, e.Name())
		if e.IsDir() {
			names = append(names, list(fs, dir, name)...)
		} else {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// Choose returns a random damage. Each kind of file has the same chance, except that segments and
// the journal, which have the records, are chosen more often. allowed limits the paths.
func Choose(r *rand.Rand, fs vfs.FS, dir string, allowed func(name string) bool) (d Damage, ok bool) {
	const directories = "/"
	byKind := map[string][]string{}
	for _, name := range list(fs, dir, ".") {
		if allowed(name) {
			byKind[kindOfFile(name)] = append(byKind[kindOfFile(name)], name)
		}
		if parent := path.Dir(name); allowed(parent) && !slices.Contains(byKind[directories], parent) {
			byKind[directories] = append(byKind[directories], parent)
		}
	}
	var kinds []string
	for _, kind := range slices.Sorted(maps.Keys(byKind)) {
		weight := 1
		if strings.HasSuffix(kind, ".log") || strings.HasPrefix(kind, "millrace-journal") || kind == directories {
			weight = 6
		}
		kinds = append(kinds, slices.Repeat([]string{kind}, weight)...)
	}
	if len(kinds) == 0 {
		return d, false
	}
	kind := kinds[r.IntN(len(kinds))]
	d = Damage{Path: byKind[kind][r.IntN(len(byKind[kind]))], dir: kind == directories, seed: r.Uint64()}
	ways := []Kind{Removal, Older, Bit, Zeros, Cut}
	if d.dir {
		ways = ways[:2]
	}
	d.Kind = ways[r.IntN(len(ways))]
	return d, true
}

// kindOfFile returns a name without its numbers. Files of the metadata log are kinds of their own.
func kindOfFile(name string) string {
	kind := strings.Trim(path.Base(name), "0123456789abcdef-")
	if strings.HasPrefix(name, "__cluster_metadata") {
		return "metadata " + kind
	}
	return kind
}

// IsDirectory reports whether the damage concerns a directory.
func (d Damage) IsDirectory() bool { return d.dir }

// Make damages the log directory. older is an earlier copy of it. A file is changed in place, so
// that a running broker sees the damage.
func (d Damage) Make(fs vfs.FS, dir string, older Copy) error {
	name := path.Join(dir, d.Path)
	if d.dir {
		return d.replaceDirectory(fs, dir, older)
	}
	if _, existed := older[d.Path]; d.Kind == Removal || (d.Kind == Older && !existed) {
		return fs.Remove(name)
	}
	b, err := vfs.ReadFile(fs, name, 1<<30)
	if err != nil {
		return err
	}
	// Journals, indexes and active segments end with zeros, in which damage would mean nothing.
	used := len(b)
	for used > 0 && b[used-1] == 0 {
		used--
	}
	r := rand.New(rand.NewPCG(d.seed, 0))
	at := r.IntN(max(used, 1))
	if r.IntN(4) == 0 {
		at = r.IntN(min(max(used, 1), 20)) // the fields of a batch that its checksum does not cover
	}
	switch {
	case d.Kind == Older:
		return change(fs, name, 0, older[d.Path], len(older[d.Path]))
	case len(b) == 0:
		return nil
	case d.Kind == Bit:
		return change(fs, name, at, []byte{b[at] ^ 1<<r.IntN(8)}, len(b))
	case d.Kind == Zeros:
		return change(fs, name, at, make([]byte, min(len(b)-at, 1<<r.IntN(21))), len(b))
	}
	return change(fs, name, 0, nil, at*r.IntN(2))
}

func (d Damage) replaceDirectory(fs vfs.FS, dir string, older Copy) error {
	if err := fs.RemoveAll(path.Join(dir, d.Path)); err != nil {
		return err
	}
	if err := fs.MkdirAll(dir, 0o755); err != nil || d.Kind == Removal {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(older)) {
		if d.Path != "." && path.Dir(name) != d.Path {
			continue
		}
		if err := fs.MkdirAll(path.Dir(path.Join(dir, name)), 0o755); err != nil {
			return err
		}
		if err := change(fs, path.Join(dir, name), 0, older[name], len(older[name])); err != nil {
			return err
		}
	}
	return nil
}

// change writes bytes to a file, sets its size, and syncs it.
func change(fs vfs.FS, name string, at int, b []byte, size int) error {
	f, err := fs.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.WriteAt(b, int64(at)); err != nil {
		return err
	}
	if err := f.Truncate(int64(size)); err != nil {
		return err
	}
	return f.Sync()
}
