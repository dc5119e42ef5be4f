package inspect

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
)

const plainFolder = "/logs/plain-0"

// sample returns the sample logs with these faults in the partition plain-0.
func sample(t *testing.T, seed uint64, classes ...Class) *vfs.Mem {
	t.Helper()
	m := vfs.NewMem()
	err := Synth(m, "/logs", 1, nil)
	for _, class := range classes {
		err = errors.Join(err, Spoil(m, plainFolder, class, rand.New(rand.NewPCG(seed, 0))))
	}
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// emptyPools drops the pooled zstd decoders. One that was made in a synctest bubble has a channel of
// that bubble, and its use anywhere else ends the process.
func emptyPools() {
	runtime.GC()
	runtime.GC() // a sync.Pool keeps its items through one collection
}

// Each reading sees another state of the files, and the last state stays. nil is a deleted partition.
func TestOnlyFindingsThatStayAreDamage(t *testing.T) {
	for _, c := range []struct {
		name   string
		states []*vfs.Mem
		want   map[Class]int
		unread int
	}{
		{"a write ends", []*vfs.Mem{sample(t, 1, TornTail), sample(t, 1)}, map[Class]int{}, 0},
		{"a slow step ends", []*vfs.Mem{sample(t, 1, MissingIndex), sample(t, 1, MissingIndex), sample(t, 1)}, map[Class]int{}, 0},
		{"each reading meets another change", []*vfs.Mem{sample(t, 1, MissingSegment), sample(t, 1, LostTail), sample(t, 1, BadIndex)}, map[Class]int{}, 0},
		{"damage beside a write", []*vfs.Mem{sample(t, 1, Checksum, TornTail), sample(t, 1, Checksum)}, map[Class]int{Checksum: 1}, 0},
		{"a damaged index", []*vfs.Mem{sample(t, 1, BadIndex)}, map[Class]int{BadIndex: 1}, 0},
		{"a lost end", []*vfs.Mem{sample(t, 1, LostTail)}, map[Class]int{LostTail: 1}, 0},
		{"a write that does not end", []*vfs.Mem{sample(t, 1, TornTail)}, map[Class]int{}, 1},
		{"a deletion", []*vfs.Mem{sample(t, 1, MissingSegment), nil}, nil, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			defer emptyPools()
			first := check(t, c.states[0], plainFolder)
			r, later := &Result{Folder: first.Folder, Checked: first}, c.states
			err := Confirm(t.Context(), []*Result{r}, func() ([]engine.Folder, vfs.FS, error) {
				if later = later[min(1, len(later)-1):]; later[0] == nil {
					return nil, nil, nil
				}
				list, err := engine.Look(later[0], "/logs", "")
				return list, later[0], err
			})
			if err != nil || r.Err != nil || (r.Checked == nil) != (c.want == nil) {
				t.Fatalf("%s: %v, %+v", c.name, err, r)
			}
			if c.want != nil && (!cmp.Equal(c.want, r.Checked.Counts) || len(r.Checked.Damages) != len(c.want) || len(r.Checked.Unread) != c.unread) {
				t.Errorf("%s: %v, %+v, unread %v", c.name, r.Checked.Counts, r.Checked.Damages, r.Checked.Unread)
			}
		})
	}
}

// A broker cuts the allocated space off the last segment when it rolls. A reader that is slower
// than the broker meets such a cut in every reading.
func TestReadersContinueAfterTheCutOfAllocatedSpace(t *testing.T) {
	dir := t.TempDir()
	if err := Synth(vfs.OS, dir, 1, nil); err != nil {
		t.Fatal(err)
	}
	f := check(t, vfs.OS, filepath.Join(dir, "plain-0")).Folder
	last := segment.Path(f.Path, f.Bases[len(f.Bases)-1], ".log")
	info, err := os.Stat(last)
	if err != nil {
		t.Fatal(err)
	}
	resize := func(size int64) {
		if err := os.Truncate(last, size); err != nil {
			t.Fatal(err)
		}
	}
	// Each reader calls read after every batch, and returns its result as text.
	for name, reader := range map[string]func(read func(int64)) (string, error){
		"Verify": func(read func(int64)) (string, error) {
			c, err := Verify(t.Context(), vfs.OS, &f, read)
			if err != nil {
				return "", err
			}
			return fmt.Sprint(c.Batches, c.Bytes, c.Next, c.Damages, c.Unread), nil
		},
		"ReadStat": func(read func(int64)) (string, error) {
			s, err := ReadStat(t.Context(), vfs.OS, &f, read)
			return fmt.Sprint(s), err
		},
		"Batches": func(read func(int64)) (string, error) {
			var positions []int64
			rest, err := Batches(t.Context(), vfs.OS, last, 0, math.MaxInt64, func(e *Entry) error {
				positions = append(positions, e.Position)
				read(0)
				return nil
			})
			return fmt.Sprint(positions, rest), err
		},
	} {
		batches := 0
		resize(info.Size())
		want, err := reader(func(int64) { batches++ })
		if err != nil {
			t.Fatal(err)
		}
		cutAfterLastBatch := func(size int64) (string, error) {
			resize(info.Size() + 1<<20)
			left := batches
			return reader(func(int64) {
				if left--; left == 0 {
					resize(size)
				}
			})
		}
		if got, err := cutAfterLastBatch(info.Size()); err != nil || got != want {
			t.Errorf("%s: %v\ngot  %s\nwant %s", name, err, got, want)
		}
		content, err := os.ReadFile(last)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := cutAfterLastBatch(0); !errors.Is(err, errPage) {
			t.Errorf("%s after the loss of batches that it has read: %v", name, err)
		}
		if err := os.WriteFile(last, content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// A direct write follows the index entries of its batches, so a reader or kill -9 may come between.
func TestIndexesOfAnOpenLogMayBeAheadOfItsFile(t *testing.T) {
	m := sample(t, 1)
	f := check(t, m, plainFolder).Folder
	f.Bases = f.Bases[:len(f.Bases)-1] // the last segment may be too short for index entries
	last := f.Bases[len(f.Bases)-1]
	if err := write(m, segment.Path(plainFolder, last, ".log"), make([]byte, 4096)); err != nil {
		t.Fatal(err)
	}
	f.Durable = last
	for unclean, want := range map[bool]map[Class]int{true: {}, false: {BadIndex: 1, BadTimeIndex: 1}} {
		f.Unclean = unclean
		if c, err := Verify(t.Context(), m, &f, nobody); err != nil || !cmp.Equal(want, c.Counts) {
			t.Errorf("unclean %v: %v, %+v", unclean, err, c.Damages)
		}
	}
}

func TestRemovedFirstSegmentsAreFoundAndRepaired(t *testing.T) {
	for _, name := range []string{"plain-0", "transactional-0", "compacted-0"} {
		m, folder := sample(t, 1), "/logs/"+name
		bases := check(t, m, folder).Folder.Bases
		for _, suffix := range []string{".log", ".index", ".timeindex", ".txnindex"} {
			_ = m.Remove(segment.Path(folder, bases[0], suffix)) // some have no transactions
		}
		c := check(t, m, folder)
		if !cmp.Equal(c.Counts, map[Class]int{MissingSegment: 1}) || !slices.Equal(c.Lost(), []Span{{0, bases[1]}}) {
			t.Fatalf("%s: lost %v, %+v", name, c.Lost(), c.Damages)
		}
		if err := c.Repair(t.Context(), m); err != nil {
			t.Fatal(err)
		}
		if after := check(t, m, folder); len(after.Damages) > 0 || after.Next != c.Next {
			t.Errorf("%s after the repair: %+v", name, after.Damages)
		}
	}
}

// denying refuses to open the files whose names end with a suffix.
type denying struct {
	vfs.FS
	suffix string
}

func (d denying) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	if strings.HasSuffix(name, d.suffix) {
		return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrPermission}
	}
	return d.FS.OpenFile(name, flag, perm)
}

// A file that may not be read is neither sound nor damaged, and it does not hide other damage.
func TestFilesThatCannotBeReadAreNamed(t *testing.T) {
	const folder = "/logs/transactional-0"
	m := sample(t, 1)
	if err := Spoil(m, folder, BitFlip, rand.New(rand.NewPCG(1, 0))); err != nil {
		t.Fatal(err)
	}
	for _, suffix := range []string{"partition.metadata", "leader-epoch-checkpoint", ".snapshot", ".producers", ".index", ".txnindex",
		"00000000000000000000.log", "millrace-logs", "cleaner-offset-checkpoint", ".kafka_cleanshutdown"} {
		c := check(t, denying{m, suffix}, folder)
		if len(c.Unread) == 0 || !strings.Contains(c.Unread[0].Error(), suffix) || !cmp.Equal(c.Counts, map[Class]int{BitFlip: 1}) {
			t.Errorf("%s: unread %v, %+v", suffix, c.Unread, c.Damages)
		}
		if err := c.Repair(t.Context(), m); !errors.Is(err, fs.ErrPermission) {
			t.Errorf("%s: the repair returns %v", suffix, err)
		}
	}
}
