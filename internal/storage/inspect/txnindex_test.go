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

// A broker that has skipped damage may write an entry whose last stable offset lies above an open
// transaction. Readers would stop their search for aborted transactions there.
func TestRepairLowersTheLastStableOffset(t *testing.T) {
	const folder = "/logs/t-0"
	m := vfs.NewMem()
	places, _, _ := writeLog(t, m, "rCsrAD")
	path := segment.Path(folder, 0, ".txnindex")
	want, err := openTxns(m, path)
	if err != nil {
		t.Fatal(err)
	}
	late := want[0]
	late.LastStable = late.LastOffset + 1
	if err := write(m, path, late.Append(nil)); err != nil {
		t.Fatal(err)
	}
	lose(t, m, segment.Path(folder, 0, ".log"), places, "x.....")
	if err := check(t, m, folder).Repair(t.Context(), m); err != nil {
		t.Fatal(err)
	}
	got, err := openTxns(m, segment.Path(folder, check(t, m, folder).Folder.Txns[0], ".txnindex"))
	if diff := cmp.Diff(want, got); err != nil || diff != "" {
		t.Errorf("%v: -want +got\n%s", err, diff)
	}
}

// Without indexes, the header of a damaged batch still tells whose marker it was, or that it was
// none.
func TestRepairUsesTheHeaderOfADamagedBatch(t *testing.T) {
	const folder = "/logs/t-0"
	for log, aborted := range map[string][]int{"srAsrDC": {1}, "rsArsCD": {0}, "srrsCD": nil} {
		m := vfs.NewMem()
		places, _, _ := writeLog(t, m, log)
		var bases, want []int64
		err := eachBatch(t, m, folder, func(e *Entry) error { bases = append(bases, e.Header.BaseOffset()); return nil })
		_ = m.Remove(segment.Path(folder, 0, ".txnindex")) // a log without aborts has none
		if err := errors.Join(err, m.Remove(folder+"/"+engine.AbortSumsName)); err != nil {
			t.Fatal(err)
		}
		lose(t, m, segment.Path(folder, 0, ".log"), [][2]int64{{places[3][0] - 16, 16}}, "x")
		for _, i := range aborted {
			want = append(want, bases[i])
		}
		if diff := cmp.Diff(want, check(t, m, folder).Aborted); diff != "" {
			t.Errorf("%s: -want +got\n%s", log, diff)
		}
	}
}
