package inspect

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/index"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

func check(t *testing.T, fs vfs.FS, path string) *Checked {
	t.Helper()
	list, err := engine.Look(fs, path, "")
	if err != nil {
		t.Fatal(err)
	}
	c, err := Verify(t.Context(), fs, &list[0], nobody)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// eachBatch calls fn for the batches of all segments of a partition.
func eachBatch(t *testing.T, fs vfs.FS, path string, fn func(*Entry) error) error {
	t.Helper()
	list, err := engine.Look(fs, path, "")
	for i := 0; err == nil && i < len(list[0].Bases); i++ {
		_, err = Batches(t.Context(), fs, segment.Path(path, list[0].Bases[i], ".log"), 0, math.MaxInt64, fn)
	}
	return err
}

// offsets returns the offsets of a log that have no record, and the end of the log.
func offsets(t *testing.T, fs vfs.FS, path string) (empty map[int64]bool, end int64) {
	t.Helper()
	list, err := engine.Look(fs, path, "")
	if err != nil {
		t.Fatal(err)
	}
	empty = map[int64]bool{}
	next := list[0].Bases[0]
	for _, base := range list[0].Bases {
		if _, err := Batches(t.Context(), fs, filepath.Join(path, fmt.Sprintf("%020d.log", base)), 0, math.MaxInt64, func(e *Entry) error {
			b := e.Header
			for ; next < b.NextOffset(); next++ {
				if b.MarksLoss() || b.Count() == 0 || next < b.BaseOffset() {
					empty[next] = true
				}
			}
			return nil
		}); err != nil {
			t.Fatal(err)
		}
	}
	return empty, next
}

// After a repair no damage is left and no offset is missing. The offsets without a record are the
// ones that Verify has reported as lost. A broker opens the log.
func TestRepair(t *testing.T) {
	classes, _ := Faults()
	m := vfs.NewMem()
	if err := Synth(m, "/logs", 3, classes); err != nil {
		t.Fatal(err)
	}
	for _, class := range classes {
		path := "/logs/" + string(class) + "-0"
		before := check(t, m, path)
		lost := map[int64]bool{}
		for _, d := range before.Damages {
			for at := d.From; d.Lost() && at < d.To; at++ {
				lost[at] = true
			}
		}
		for i := range before.segments {
			for _, p := range before.segments[i].pieces {
				if p.batch != nil && !p.batch.MarksLoss() {
					// Repair restores the end of this transaction
					delete(lost, p.batch.BaseOffset())
				}
			}
		}
		for _, s := range before.Lost() {
			for at := s.From; at < s.To; at++ {
				if !lost[at] {
					t.Errorf("%s: offset %d is lost, by no damage", class, at)
				}
			}
		}
		if err := before.Repair(t.Context(), m); err != nil {
			t.Fatal(class, err)
		}
		after := check(t, m, path)
		if len(after.Damages) > 0 {
			t.Errorf("%s: still damaged: %+v", class, after.Damages)
		}
		if want := slices.DeleteFunc(before.Lost(), func(s Span) bool { return s.To < 0 }); !slices.Equal(after.Accepted, want) {
			t.Errorf("%s: the log records the losses %v, want %v", class, after.Accepted, want)
		}
		empty, end := offsets(t, m, path)
		if diff := cmp.Diff(lost, empty); diff != "" {
			t.Errorf("%s: offsets without a record, -said +are\n%s", class, diff)
		}
		if end < before.Folder.Durable {
			t.Errorf("%s: ends at offset %d, was on disk up to %d", class, end, before.Folder.Durable)
		}
		kept, err := m.ReadDir(path)
		if err != nil {
			t.Fatal(err)
		}
		aside := 0
		for _, e := range kept {
			if strings.HasSuffix(e.Name(), DamagedSuffix) {
				aside++
			}
		}
		if aside != len(before.Logs()) {
			t.Errorf("%s: %d damaged logs kept, %d written anew", class, aside, len(before.Logs()))
		}
	}
	opens(t, m)
}

// opens reads all logs through the engine, as a started broker does. Readers of committed records
// stop where Verify says.
func opens(t *testing.T, m *vfs.Mem) {
	t.Helper()
	s := &synth{}
	d, err := engine.OpenDir(engine.DirOptions{FS: m, Path: "/logs", Go: s.later, NodeID: 1, Rand: rand.New(rand.NewPCG(1, 2)).Uint64})
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range d.Partitions() {
		l := d.Log(p.Topic, p.ID, p.Partition, engine.Config{RetentionMs: -1, Compacted: p.Topic == "compacted"})
		// The table of logs no longer knows the epochs, so the engine reads the files.
		if _, err := l.LatestEpoch(); errors.Is(err, engine.ErrWait) {
			s.work()
		}
		if err := l.Ready(); err != nil {
			t.Errorf("%s: %v", p.Topic, err)
		}
		if _, end := offsets(t, m, "/logs/"+p.Topic+"-0"); l.LogEnd() != end {
			t.Errorf("%s: the engine ends at offset %d, the files at %d", p.Topic, l.LogEnd(), end)
		}
		c, stable := check(t, m, "/logs/"+p.Topic+"-0"), l.LogEnd()
		if len(c.Open) > 0 {
			stable = c.Open[0]
		}
		// The engine finds only the fillers that are alone in their segments.
		if got := acceptedLosses(t, s, l); !slices.Equal(got, c.Accepted) {
			t.Errorf("%s: the engine has the accepted losses %v, the files %v", p.Topic, got, c.Accepted)
		}
		if lost := engine.Losses(l); len(lost) > 0 {
			t.Errorf("%s: the engine lacks %v", p.Topic, lost)
		}
		if got := l.LastStable(l.LogEnd()); got != stable {
			t.Errorf("%s: committed records end at offset %d, not %d", p.Topic, got, stable)
		}
	}
	if err := d.Close(true); err != nil {
		t.Error(err)
	}
}

func acceptedLosses(t *testing.T, s *synth, l *engine.Log) (list []Span) {
	t.Helper()
	found, err := engine.AcceptedLosses(l)
	for errors.Is(err, engine.ErrWait) {
		s.work()
		found, err = engine.AcceptedLosses(l)
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, loss := range found {
		list = append(list, Span{loss.From, loss.To})
	}
	return list
}

// If the end of an aborted transaction is lost, the transaction index still has it. Without the
// marker, readers of committed records would treat all later records of this producer as aborted.
func TestRepairKeepsTheEndsOfAbortedTransactions(t *testing.T) {
	m := vfs.NewMem()
	if err := Synth(m, "/logs", 3, nil); err != nil {
		t.Fatal(err)
	}
	const folder = "/logs/transactional-0"
	markers := func(seen func(path string, position int64, size int)) (list []string) {
		for _, base := range check(t, m, folder).Folder.Bases {
			path := filepath.Join(folder, fmt.Sprintf("%020d.log", base))
			if _, err := Batches(t.Context(), m, path, 0, math.MaxInt64, func(e *Entry) error {
				b := e.Header
				if end, err := record.ParseControl(b); err == nil && !end.Commit && e.Sound() {
					list = append(list, fmt.Sprintf("%d: producer %d, epoch %d", b.BaseOffset(), end.ProducerID, end.ProducerEpoch))
					seen(path, e.Position, len(b))
				}
				return nil
			}); err != nil {
				t.Fatal(err)
			}
		}
		return list
	}
	type place struct {
		path     string
		position int64
		size     int
	}
	var places []place
	before := markers(func(path string, position int64, size int) { places = append(places, place{path, position, size}) })
	for i, at := range places {
		f, err := m.OpenFile(at.path, os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		from := at.position
		if i%2 == 1 {
			from -= 50 // and of the batch before it
		}
		if _, err := f.WriteAt(make([]byte, at.position+int64(at.size)-from), from); err != nil {
			t.Fatal(err)
		}
		_ = f.Close()
	}
	if err := check(t, m, folder).Repair(t.Context(), m); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(before, markers(func(string, int64, int) {})); diff != "" || len(before) < 4 {
		t.Errorf("%d transactions were aborted; -before +after\n%s", len(before), diff)
	}
	if after := check(t, m, folder); len(after.Damages) > 0 {
		t.Errorf("still damaged: %+v", after.Damages)
	}
}

// writeLog writes one batch for each letter to partition t-0: r for records of producer 7, C and A
// for the end of its transaction; s and D for records and a commit of producer 8. It returns the
// position and size of each batch, the offsets of the abort markers, and the end of the log.
func writeLog(t *testing.T, m *vfs.Mem, batches string) (places [][2]int64, aborts []int64, end int64) {
	t.Helper()
	s := &synth{r: rand.New(rand.NewPCG(1, 1)), now: synthBegins}
	d, err := engine.OpenDir(engine.DirOptions{FS: m, Path: "/logs", Go: s.later, NodeID: 1, Rand: s.r.Uint64})
	if err != nil {
		t.Fatal(err)
	}
	l := d.Log("t", wire.NewUUID(s.r.Uint64), 0, engine.Config{RetentionMs: -1})
	seven, eight := &synthProducer{id: 7, txn: true}, &synthProducer{id: 8, txn: true}
	size := int64(0)
	for _, kind := range batches {
		p := seven
		if kind == 's' || kind == 'D' {
			p = eight
		}
		p.open = false // so that batch returns records
		var b record.Batch
		switch kind {
		case 'r', 's':
			b = s.batch(p)
		case 'A':
			aborts = append(aborts, l.LogEnd())
			b = p.end(false, s.now)
		default:
			b = p.end(true, s.now)
		}
		if err := s.append(l, b, 0); err != nil {
			t.Fatal(err)
		}
		places = append(places, [2]int64{size, int64(len(b))})
		size += int64(len(b))
	}
	l.NoteHighWatermark(l.LogEnd())
	end = l.LogEnd()
	if err := d.Close(true); err != nil {
		t.Fatal(err)
	}
	s.work()
	return places, aborts, end
}

// lose overwrites the batches that have an x in lost with zeros.
func lose(t *testing.T, m *vfs.Mem, path string, places [][2]int64, lost string) {
	t.Helper()
	f, err := m.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for i, at := range places {
		if lost[i] == 'x' {
			if _, err := f.WriteAt(make([]byte, at[1]), at[0]); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := f.Sync(); err != nil {
		t.Fatal(err)
	}
}

// A damaged transaction index may name another producer. The batch at the begin of the transaction
// shows that, so its own producer gets the abort marker, and the records of the other one stay
// committed.
func TestRepairDoesNotAbortForAnotherProducer(t *testing.T) {
	m := vfs.NewMem()
	places, _, _ := writeLog(t, m, "rsAsDr")
	const folder = "/logs/t-0"
	lose(t, m, segment.Path(folder, 0, ".log"), places, "..x...")
	name := segment.Path(folder, 0, ".txnindex")
	b, err := readSmall(m, name)
	if err != nil || len(b) != index.TxnEntrySize || b[9] != 7 {
		t.Fatalf("the index has %x, %v", b, err)
	}
	b[9] = 8
	if err := write(m, name, b); err != nil {
		t.Fatal(err)
	}
	checked := check(t, m, folder)
	if err := checked.Repair(t.Context(), m); err != nil {
		t.Fatal(err)
	}
	ends := 0
	if err := eachBatch(t, m, folder, func(e *Entry) error {
		if end, err := record.ParseControl(e.Header); err == nil {
			ends++
			if end.Commit != (end.ProducerID == 8) {
				t.Errorf("producer %d has the wrong marker at offset %d", end.ProducerID, e.Header.BaseOffset())
			}
		}
		return nil
	}); err != nil || ends != 2 {
		t.Errorf("%d markers, %v", ends, err)
	}
}

// The transaction index has the end of an aborted transaction, although the batches show another
// begin of it, because the marker before it or its first records are lost, too. No transaction may
// stay open then, and none of its records may become committed.
func TestRepairAbortsAlthoughTheBeginDiffers(t *testing.T) {
	for _, c := range []struct{ log, lost string }{
		// r: records, C: commit, A: abort; x: lost
		{"rrCrrAr", "..x..x."},
		{"rrCrrAr", "..xxxx."},
		{"rrCrrAr", "...x.x."},
		{"rrArrAr", "..x..x."},
		{"rrCrAr", "..xxx."},
		{"rrCrrAr", "..x...."},
		{"rrCrrAr", "..xx..."},
		{"rrCrrCrAr", "..x..x.x."},
	} {
		m := vfs.NewMem()
		places, aborts, last := writeLog(t, m, c.log)
		const folder = "/logs/t-0"
		path := segment.Path(folder, 0, ".log")
		// aborted returns the aborted transactions that a new follower of this log finds.
		aborted := func() (list []index.Aborted) {
			var r engine.Replay
			if err := eachBatch(t, m, folder, func(e *Entry) error {
				if a, ended := r.Apply(e.Header); ended {
					list = append(list, a)
				}
				return nil
			}); err != nil {
				t.Fatal(err)
			}
			return list
		}
		before := aborted()
		lose(t, m, path, places, c.lost)
		if err := check(t, m, folder).Repair(t.Context(), m); err != nil {
			t.Fatal(err)
		}
		var got []int64
		if err := eachBatch(t, m, folder, func(e *Entry) error {
			if end, err := record.ParseControl(e.Header); err == nil && !end.Commit {
				got = append(got, e.Header.BaseOffset())
			}
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		for _, now := range aborted() {
			if !slices.ContainsFunc(before, func(a index.Aborted) bool { return a.LastOffset == now.LastOffset && a.FirstOffset <= now.FirstOffset }) {
				t.Errorf("%s, lost %s: %+v has committed records; before the damage %+v", c.log, c.lost, now, before)
			}
		}
		after := check(t, m, folder)
		if !slices.Equal(got, aborts) || len(after.Damages) > 0 || after.Next != last {
			t.Errorf("%s, lost %s: aborted at offsets %v, want %v; ends at %d, want %d; damages %+v", c.log, c.lost, got, aborts, after.Next, last, after.Damages)
		}
		// Only the transaction behind the last marker is open.
		if len(after.Open) != 1 || after.Open[0] <= aborts[len(aborts)-1] {
			t.Errorf("%s, lost %s: open from %v, the last marker is at %d", c.log, c.lost, after.Open, aborts)
		}
	}
}

// A copy of a log gets no snapshots and no indexes, so the batches alone must give each transaction
// the outcome that the repaired log has.
func TestRepairRestoresCommitMarkers(t *testing.T) {
	for _, c := range []struct {
		log, lost string
		want      string // the markers after the repair; c is a commit with a guessed offset
	}{
		{"rCsD", ".x..", "cD"},
		{"rrCsD", ".xx..", "cD"},
		{"rsCD", "..xx", "cc"},
		{"rsCDsD", "..xx..", "cD"}, // the last marker commits both transactions of its producer
		{"rCrCsD", ".x.x..", "cD"},
		{"rCsDrA", ".x....", "cDA"},
		{"rAsD", ".x..", "AD"},
		{"rrAsD", "x.x..", "AD"},
		{"rrCsD", ".x...", "CD"},
	} {
		m := vfs.NewMem()
		places, _, _ := writeLog(t, m, c.log)
		const folder = "/logs/t-0"
		lose(t, m, segment.Path(folder, 0, ".log"), places, c.lost)
		checked := check(t, m, folder)
		if err := checked.Repair(t.Context(), m); err != nil {
			t.Fatal(err)
		}
		var replay engine.Replay
		got := ""
		if err := eachBatch(t, m, folder, func(e *Entry) error {
			replay.Apply(e.Header)
			switch end, err := record.ParseControl(e.Header); {
			case err != nil:
			case !end.Commit:
				got += "A"
			case e.Header.MarksLoss():
				got += "c"
			default:
				got += map[int64]string{7: "C", 8: "D"}[end.ProducerID]
			}
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		if damages := check(t, m, folder).Damages; got != c.want || len(damages) > 0 || len(replay.Open()) > 0 {
			t.Errorf("%s, lost %s: markers %s, want %s; open from %v; damages %+v", c.log, c.lost, got, c.want, replay.Open(), damages)
		}
	}
}

// One lost offset can take only one marker, so the later batches must show which transaction has
// ended.
func TestRepairAbortsTheTransactionThatHasLostItsMarker(t *testing.T) {
	for _, c := range []struct {
		log, lost         string
		aborted, unmarked int // indexes of the first batches
	}{
		{"srArCD", "..x...", 1, 0},
		{"rsArCD", "..x...", 0, 1},
		{"srAsD", "..x..", 1, 0},
	} {
		m := vfs.NewMem()
		places, _, _ := writeLog(t, m, c.log)
		const folder = "/logs/t-0"
		var bases []int64
		err := eachBatch(t, m, folder, func(e *Entry) error { bases = append(bases, e.Header.BaseOffset()); return nil })
		if err := errors.Join(err, m.Remove(segment.Path(folder, 0, ".txnindex"))); err != nil {
			t.Fatal(err)
		}
		lose(t, m, segment.Path(folder, 0, ".log"), places, c.lost)
		got := check(t, m, folder)
		if !slices.Equal(got.Aborted, bases[c.aborted:][:1]) || !slices.Equal(got.Unmarked, bases[c.unmarked:][:1]) {
			t.Errorf("%s with the offsets %v: aborted from %v, unmarked from %v", c.log, bases, got.Aborted, got.Unmarked)
		}
	}
}

// A healed log has no transaction indexes until a consumer needs them, and operators may remove
// them, too.
func TestRepairAbortsIfTheIndexesMayBeMissing(t *testing.T) {
	m := vfs.NewMem()
	if err := Synth(m, "/logs", 3, nil); err != nil {
		t.Fatal(err)
	}
	const folder = "/logs/transactional-0"
	files := check(t, m, folder).Folder
	base := files.Txns[0]
	aborted, err := openTxns(m, segment.Path(folder, base, ".txnindex"))
	if err != nil {
		t.Fatal(err)
	}
	var marker [2]int64
	path := segment.Path(folder, base, ".log")
	_, err = Batches(t.Context(), m, path, base, math.MaxInt64, func(e *Entry) error {
		if e.Header.BaseOffset() == aborted[0].LastOffset {
			marker = [2]int64{e.Position, int64(len(e.Header))}
		}
		return nil
	})
	for _, base := range files.Txns {
		err = errors.Join(err, m.Remove(segment.Path(folder, base, ".txnindex")))
	}
	if err := errors.Join(err, m.Remove(filepath.Join(folder, engine.AbortSumsName))); err != nil {
		t.Fatal(err)
	}
	lose(t, m, path, [][2]int64{marker}, "x")
	if got := check(t, m, folder).Aborted; !slices.Equal(got, []int64{aborted[0].FirstOffset}) {
		t.Errorf("the repair aborts the transactions from %v, want %+v", got, aborted[0])
	}
}

// If the end of a transaction is lost, the producer snapshots or the table of logs may still show
// that there was one. Otherwise the transaction stays open. Verify reports it as a broker will see
// it.
func TestTransactionWithoutItsEnd(t *testing.T) {
	const folder = "/logs/lost-tail-0"
	for _, known := range []bool{true, false} {
		m := vfs.NewMem()
		if err := Synth(m, "/logs", 2, []Class{LostTail}); err != nil {
			t.Fatal(err)
		}
		entries, err := m.ReadDir(folder)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range entries {
			if ext := filepath.Ext(e.Name()); !known && (ext == ".snapshot" || ext == ".producers") {
				if err := m.Remove(filepath.Join(folder, e.Name())); err != nil {
					t.Fatal(err)
				}
			}
		}
		c := check(t, m, folder)
		if len(c.Open) > 0 {
			t.Errorf("files of producers %v: with the table, open from offsets %v", known, c.Open)
		}
		c.Folder.EndedBelow = 0
		c, err = Verify(t.Context(), m, &c.Folder, nobody)
		if err != nil {
			t.Fatal(err)
		}
		if known != (len(c.Open) == 0) {
			t.Errorf("files of producers %v: open from offsets %v", known, c.Open)
		}
		if err := c.Repair(t.Context(), m); err != nil {
			t.Fatal(err)
		}
		opens(t, m)
	}
}

// For any change of the files, Verify ends, Repair mends all that it has found, and a second Verify
// finds nothing. A broker can read the rest. Every offset stays that Verify has not reported as
// lost.
func TestRepairOfAnything(t *testing.T) {
	if testing.Short() {
		t.Skip("it has a single goroutine")
	}
	rounds := effort.Pick(40, 250)
	whole := vfs.NewMem()
	if err := Synth(whole, "/logs", 9, nil); err != nil {
		t.Fatal(err)
	}
	for seed := range uint64(rounds) {
		r := rand.New(rand.NewPCG(seed, 1))
		m := whole.CrashClone(r, 100)
		path := "/logs/" + []string{"plain-0", "transactional-0", "compacted-0"}[r.IntN(3)]
		var done []string
		for range 1 + r.IntN(4) {
			done = append(done, hurt(t, m, path, r))
		}
		before := check(t, m, path)
		if err := before.Repair(t.Context(), m); err != nil {
			t.Fatalf("seed %d, %v: %v", seed, done, err)
		}
		if after := check(t, m, path); len(after.Damages) > 0 {
			t.Errorf("seed %d, %s, %v: still damaged:", seed, path, done)
			for _, d := range before.Damages {
				t.Logf("  before: %s %d: %s: %s, lost %d-%d", filepath.Base(d.File), d.Position, d.Class, d.Detail, d.From, d.To)
			}
			for _, d := range after.Damages {
				t.Logf("  after: %s %d: %s: %s, lost %d-%d", filepath.Base(d.File), d.Position, d.Class, d.Detail, d.From, d.To)
			}
		}
		opens(t, m)
	}
}

// hurt changes one of a partition's files in some way and describes the change.
func hurt(t *testing.T, m *vfs.Mem, path string, r *rand.Rand) string {
	t.Helper()
	entries, err := m.ReadDir(path)
	if err != nil {
		t.Fatal(err)
	}
	name := entries[r.IntN(len(entries))].Name()
	b, err := readSmall(m, filepath.Join(path, name))
	if err != nil {
		t.Fatal(err)
	}
	at := r.IntN(len(b) + 1)
	end := min(len(b), at+1+r.IntN(5000))
	what := ""
	switch r.IntN(7) {
	case 0:
		what, b = "cut", b[:at]
	case 1:
		what, b = "zeros behind", append(b, make([]byte, 1+r.IntN(10_000))...)
	case 2:
		what = "zeros"
		clear(b[at:end])
	case 3:
		what = "random bytes"
		for i := at; i < end; i++ {
			b[i] = byte(r.Uint32())
		}
	case 4:
		what = "copied within"
		copy(b[at:end], b[r.IntN(len(b)+1):])
	case 5:
		what, b = "taken out", append(b[:at:at], b[end:]...)
	case 6:
		if err := m.Remove(filepath.Join(path, name)); err != nil {
			t.Fatal(err)
		}
		return name + ": removed"
	}
	if err := write(m, filepath.Join(path, name), b); err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("%s: %s at %d-%d", name, what, at, end)
}
