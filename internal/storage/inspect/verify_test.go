package inspect

import (
	"encoding/binary"
	"fmt"
	"maps"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire/record"
)

func nobody(int64) {}

// Verify finds every fault of Synth, reports nothing else, and uses its name. Partitions without a
// fault have no damage.
func TestVerifyFindsEachFault(t *testing.T) {
	if testing.Short() {
		t.Skip("it has a single goroutine")
	}
	classes, _ := Faults()
	for seed := range uint64(3) {
		m := vfs.NewMem()
		if err := Synth(m, "/logs", seed, classes); err != nil {
			t.Fatal(err)
		}
		list, err := engine.Look(m, "/logs", "")
		if err != nil || len(list) != len(classes)+3 {
			t.Fatalf("%d partitions, %v", len(list), err)
		}
		for i := range list {
			c, err := Verify(t.Context(), m, &list[i], nobody)
			if err != nil {
				t.Fatal(err)
			}
			want := map[Class]int{Class(list[i].Topic): 1}
			if list[i].Topic == "plain" || list[i].Topic == "transactional" || list[i].Topic == "compacted" {
				want = map[Class]int{}
			}
			if diff := cmp.Diff(want, c.Counts); diff != "" {
				t.Errorf("seed %d, %s: -want +got\n%s", seed, list[i].Name, diff)
				for _, d := range c.Damages {
					t.Logf("  %s %d: %s: %s, lost %d-%d", filepath.Base(d.File), d.Position, d.Class, d.Detail, d.From, d.To)
				}
			}
		}
	}
}

// The same seed writes the same files, whatever else the machine does.
func TestSynthIsDeterministic(t *testing.T) {
	if testing.Short() {
		t.Skip("it has a single goroutine")
	}
	classes, _ := Faults()
	var before map[string]string
	for range 2 {
		m := vfs.NewMem()
		if err := Synth(m, "/logs", 5, classes); err != nil {
			t.Fatal(err)
		}
		now := contents(t, m, "/logs")
		if len(now) < 100 {
			t.Fatalf("%d files", len(now))
		}
		if diff := cmp.Diff(now, before); before != nil && diff != "" {
			t.Fatal(diff)
		}
		before = now
	}
}

// contents returns the checksum of each file below a folder.
func contents(t *testing.T, fs vfs.FS, folder string) map[string]string {
	t.Helper()
	entries, err := fs.ReadDir(folder)
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]string{}
	for _, e := range entries {
		path := filepath.Join(folder, e.Name())
		if e.IsDir() {
			maps.Copy(all, contents(t, fs, path))
			continue
		}
		b, err := readSmall(fs, path)
		if err != nil {
			t.Fatal(err)
		}
		all[path] = fmt.Sprintf("%d bytes, %08x", len(b), record.CRC32C(b))
	}
	return all
}

// Zeros behind the last batch are space that a broker has allocated or written ahead, even if a
// write ended in the middle of them.
func TestZerosAheadAreNoDamage(t *testing.T) {
	m := vfs.NewMem()
	if err := Synth(m, "/logs", 1, nil); err != nil {
		t.Fatal(err)
	}
	bases := check(t, m, "/logs/plain-0").Folder.Bases
	path := filepath.Join("/logs/plain-0", fmt.Sprintf("%020d.log", bases[len(bases)-1]))
	b, err := readSmall(m, path)
	if err != nil {
		t.Fatal(err)
	}
	const ahead = 1 << 20
	torn := record.Batch(append([]byte(nil), b[:100]...))
	torn.Stamp(check(t, m, "/logs/plain-0").Next, 2)
	for _, x := range []struct {
		behind    []byte
		allocated int64
		counts    map[Class]int
	}{{nil, ahead, map[Class]int{}}, {torn, int64(ahead + len(torn) - torn.Size()), map[Class]int{TornTail: 1}}} {
		if err := write(m, path, append(append(b[:len(b):len(b)], x.behind...), make([]byte, ahead)...)); err != nil {
			t.Fatal(err)
		}
		c := check(t, m, "/logs/plain-0")
		if diff := cmp.Diff(x.counts, c.Counts); diff != "" || c.Allocated != x.allocated {
			t.Errorf("%d bytes allocated, want %d; -want +got\n%s", c.Allocated, x.allocated, diff)
		}
	}
}

// A broker may be running: segments that its retention deletes during Verify are no damage.
func TestSegmentsGoWhileTheyAreRead(t *testing.T) {
	m := vfs.NewMem()
	if err := Synth(m, "/logs", 1, nil); err != nil {
		t.Fatal(err)
	}
	list, err := engine.Look(m, "/logs/transactional-0", "")
	if err != nil {
		t.Fatal(err)
	}
	bases := list[0].Bases
	deleted := 0
	c, err := Verify(t.Context(), m, &list[0], func(int64) { // the first segment is open
		for ; deleted < len(bases)/2; deleted++ {
			for _, suffix := range []string{".log", ".index", ".timeindex", ".txnindex"} {
				_ = m.Remove(fmt.Sprintf("/logs/transactional-0/%020d%s", bases[deleted], suffix)) // some have no transactions
			}
		}
	})
	if err != nil || len(c.Damages) > 0 || deleted < 2 {
		t.Errorf("%d of %d segments deleted: %v, %+v", deleted, len(bases), err, c)
	}
	s, err := ReadStat(t.Context(), m, &list[0], nobody)
	if err != nil || s.Segments != len(bases)-deleted || s.Next != c.Next {
		t.Errorf("%v, %+v", err, s)
	}
}

// Kafka stores the offset deltas of a producer unchanged, even if they are outside of the batch.
// Its consumers can read such a log.
func TestRecordsOutsideTheirBatchAreNoDamage(t *testing.T) {
	var w record.Builder
	w.Reset(record.BuildOptions{})
	w.Add(1000, nil, []byte("v"))
	_, b, err := w.Build(nil)
	if err != nil {
		t.Fatal(err)
	}
	b[record.HeaderSize+3] = 2 * 5 // the delta, after length, attributes and timestamp
	binary.BigEndian.PutUint32(b[sumAt:], record.CRC32C(b[coveredAt:]))
	m := vfs.NewMem()
	const folder = "/logs/deltas-0"
	if err := m.MkdirAll(folder, 0o755); err != nil {
		t.Fatal(err)
	}
	for name, content := range map[string][]byte{"00000000000000000000.log": b, "00000000000000000000.index": nil, "00000000000000000000.timeindex": nil, "leader-epoch-checkpoint": nil} {
		if err := write(m, filepath.Join(folder, name), content); err != nil {
			t.Fatal(err)
		}
	}
	if c := check(t, m, folder); len(c.Damages) > 0 || c.Next != 1 {
		t.Errorf("the log ends at offset %d: %+v", c.Next, c.Damages)
	}
}
