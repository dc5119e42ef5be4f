package inspect

import (
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire"
)

// A broker writes the index entry of an aborted transaction a moment after its marker. A kill in
// between is no damage. The same index is damaged when the table of logs says that it was written.
func TestAKillBehindAnAbortIsNoDamage(t *testing.T) {
	for _, flushed := range []bool{false, true} {
		m := vfs.NewMem()
		s := &synth{r: rand.New(rand.NewPCG(1, 1)), now: synthBegins}
		d, err := engine.OpenDir(engine.DirOptions{FS: m, Path: "/logs", Go: s.later, NodeID: 1, Rand: s.r.Uint64})
		if err != nil {
			t.Fatal(err)
		}
		l, p := d.Log("t", wire.NewUUID(s.r.Uint64), 0, engine.Config{}), &synthProducer{id: 7, txn: true}
		if err := errors.Join(s.append(l, s.batch(p), 0), s.append(l, p.end(false, s.now), 0)); err != nil {
			t.Fatal(err)
		}
		want := map[Class]int{}
		if flushed {
			_, err = l.Flush()
			err = errors.Join(err, m.Remove(segment.Path("/logs/t-0", 0, ".txnindex")))
			want[BadTxnIndex] = 1
		}
		if err := errors.Join(err, d.Close(false)); err != nil {
			t.Fatal(err)
		}
		s.work()
		if diff := cmp.Diff(want, check(t, m, "/logs/t-0").Counts); diff != "" {
			t.Errorf("flushed %t: -want +got\n%s", flushed, diff)
		}
	}
}

// A transaction index that is missing, empty or cut is found and repaired, also in a compacted log.
func TestIncompleteTransactionIndexes(t *testing.T) {
	const name = "/logs/t-0/00000000000000000000.txnindex"
	for _, compacted := range []bool{false, true} {
		for _, size := range []int{-1, 0, 34, 50} {
			m := vfs.NewMem()
			writeLog(t, m, "rArCrsAD")
			whole, err := readSmall(m, name)
			if size < 0 {
				err = errors.Join(err, m.Remove(name))
			} else {
				err = errors.Join(err, write(m, name, whole[:size]))
			}
			if compacted {
				err = errors.Join(err, write(m, "/logs/cleaner-offset-checkpoint", []byte("0\n1\nt 0 0\n")))
			}
			if err != nil {
				t.Fatal(err)
			}
			c := check(t, m, "/logs/t-0")
			if diff := cmp.Diff(map[Class]int{BadTxnIndex: 1}, c.Counts); diff != "" {
				t.Errorf("compacted %t, %d bytes: -want +got\n%s", compacted, size, diff)
			}
			if err := c.Repair(t.Context(), m); err != nil {
				t.Fatal(err)
			}
			if got, err := readSmall(m, name); err != nil || string(got) != string(whole) {
				t.Errorf("compacted %t, %d bytes: %x after the repair, want %x: %v", compacted, size, got, whole, err)
			}
		}
	}
}

// A broker must replay the indexes that millrace-aborts distrusts, also after a repair of other
// files. An invalid file distrusts all of them.
func TestRepairKeepsIndexesDistrusted(t *testing.T) {
	const sums = "/logs/t-0/" + engine.AbortSumsName
	m := vfs.NewMem()
	writeLog(t, m, "rArC")
	if err := errors.Join(write(m, sums, []byte("M")), m.Remove(segment.Path("/logs/t-0", 0, ".txnindex"))); err != nil {
		t.Fatal(err)
	}
	if err := check(t, m, "/logs/t-0").Repair(t.Context(), m); err != nil {
		t.Fatal(err)
	}
	content, err := readSmall(m, sums)
	if err != nil {
		t.Fatal(err)
	}
	const want = "offsets 0 to 9223372036854775806: hash of aborted transactions 0000000000000001\n"
	if got, err := engine.Dump(nil, engine.AbortSumsName, content); err != nil || string(got) != want {
		t.Errorf("the repair leaves %q, want %q: %v", got, want, err)
	}
}
