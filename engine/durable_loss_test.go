package engine

import (
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/storage/journal"
	"github.com/millrace/millrace/internal/vfs"
)

var (
	aloneFsync      = Config{Alone: true, Durable: true}
	aloneReplicated = Config{Alone: true, GroupCommit: true}
	aloneOS         = Config{Alone: true, OS: true}
)

// acknowledge appends single records, and commits each one with a journal write of its own.
func (w *world) acknowledge(l *Log, count int) {
	w.t.Helper()
	for range count {
		w.mustAppend(l, batch(1, 30, w.now), 1)
		w.journalled(l)
		l.NoteHighWatermark(l.FlushedTo())
	}
}

// powerOff returns the directory as a power cut leaves it, before the next start.
func (w *world) powerOff() *world {
	next := newWorld(w.t, w.mem().CrashClone(rand.New(rand.NewPCG(1, 2)), 0), w.path)
	next.boot = w.boot + "+"
	next.now = w.now + 1000
	return next
}

func (w *world) overwriteJournal(number uint64, position int64, b []byte) {
	w.t.Helper()
	f, err := w.fs.OpenFile(join(w.path, journal.Name(number)), os.O_RDWR, 0)
	must(w.t, err)
	_, err = f.WriteAt(b, position)
	must(w.t, errors.Join(err, f.Sync(), f.Close()))
}

func journalMarker(number uint64) string {
	return strings.Replace(journal.Name(number), journal.Prefix, journal.MarkerPrefix, 1)
}

func (w *world) removeJournal(number uint64) {
	must(w.t, w.fs.Remove(join(w.path, journal.Name(number))))
	must(w.t, w.fs.Remove(join(w.path, journalMarker(number))))
	must(w.t, w.fs.SyncDir(w.path))
}

// recovered starts the directory, and returns the log t when its end is known.
func (w *world) recovered(c Config) *Log {
	w.t.Helper()
	l := w.open().d.Log("t", testID, 0, c)
	must(w.t, w.ready(l))
	return l
}

// twoJournalFiles returns a directory whose log t has records in the journal files 1 and 2, and none
// in synced segments. inFirst is their number in the first file. With hasDir, the name of the
// partition directory is durable.
func twoJournalFiles(t *testing.T, c Config, hasDir bool) (w *world, l *Log, inFirst int64) {
	w = journalWorld(t)
	w.d.journal.Grow()
	w.pump()
	l = w.d.Log("t", testID, 0, c)
	for w.d.journal.Usage().Used < w.options().JournalBytes {
		inFirst = l.LogEnd()
		w.acknowledge(l, 1)
	}
	w.acknowledge(l, 2)
	if hasDir {
		must(t, errors.Join(w.fs.SyncDir(l.files.path("")), w.fs.SyncDir(w.path)))
	}
	w.jobs = nil // the checkpoint
	return w, l, inFirst
}

func TestDamageInTheOldestJournalFileIsReported(t *testing.T) {
	for _, hasDir := range []bool{true, false} {
		w, _, inFirst := twoJournalFiles(t, aloneFsync, hasDir)
		for write := range inFirst {
			next := w.powerOff()
			next.overwriteJournal(1, write*vfs.Block+70, []byte{0xff})
			if damaged, err := JournalDamaged(next.fs, next.path); err != nil || !damaged {
				t.Errorf("directory %v, write %d: the tools find no damage: %v", hasDir, write, err)
			}
			if got, want := Losses(next.recovered(aloneFsync)), []Loss{{0, -1}}; !slices.Equal(got, want) {
				t.Errorf("directory %v, write %d: losses %v, want %v", hasDir, write, got, want)
			}
		}
	}
}

// A file of zeros looks unused, so only the marks of a log show that the journal has lost writes.
func TestALogBelowItsDurableEndReportsALoss(t *testing.T) {
	for name, lose := range map[string]func(w *world, number uint64){
		"zeroed":  func(w *world, number uint64) { w.overwriteJournal(number, 0, make([]byte, w.options().JournalBytes)) },
		"removed": (*world).removeJournal,
	} {
		check := func(what string, w *world, c Config, want Loss) {
			for start := range 2 {
				if got := Losses(w.recovered(c)); !slices.Equal(got, []Loss{want}) {
					t.Errorf("%s %s, start %d: losses %v, want %v", what, name, start, got, want)
				}
				must(t, w.d.MarkLossReported())
				w = w.powerOff()
			}
		}
		for _, hasDir := range []bool{true, false} {
			for _, c := range []Config{aloneFsync, aloneReplicated} {
				w, l, _ := twoJournalFiles(t, c, hasDir)
				next := w.powerOff()
				lose(next, 1)
				check("the oldest file", next, c, Loss{0, -1})
				next = w.powerOff()
				lose(next, 1)
				must(t, next.fs.Remove(join(next.path, journalMarker(2))))
				check("without markers, the oldest file", next, c, Loss{0, l.LogEnd()})
			}

			w, l, inFirst := twoJournalFiles(t, aloneFsync, hasDir)
			must(t, w.d.Tick(w.now))
			next := w.powerOff()
			lose(next, 2)
			check("the newest file", next, aloneFsync, Loss{inFirst, l.LogEnd()})
			next = w.powerOff()
			lose(next, 1)
			lose(next, 2)
			check("both files", next, aloneFsync, Loss{0, l.LogEnd()})

			w, _, _ = twoJournalFiles(t, Config{Durable: true}, hasDir)
			next = w.powerOff()
			lose(next, 1)
			must(t, next.fs.Remove(join(next.path, journalMarker(2))))
			if _, lost := next.recovered(Config{Durable: true}).LostEnd(); !lost {
				t.Errorf("the oldest file %s: a log with other replicas has no lost end", name)
			}
		}
	}
}

func TestALostEndOfTheMetadataLogCountsAsADamagedJournal(t *testing.T) {
	for _, isLost := range []bool{false, true} {
		w := journalWorld(t)
		l := w.d.Log(metadataTopic, testID, 0, Config{Durable: true})
		w.mustAppend(l, batch(1, 30, w.now), 1)
		w.flush(l)
		w.acknowledge(l, 3)
		must(t, w.d.Tick(w.now))
		w = w.powerOff()
		if isLost {
			w.removeJournal(1)
		}
		must(t, w.ready(w.open().d.Log(metadataTopic, testID, 0, Config{Durable: true})))
		if w.d.JournalWasDamaged() != isLost {
			t.Errorf("the journal is lost: %v, the start finds damage: %v", isLost, !isLost)
		}
	}
}

func TestRecordsThatWereNeverDurableRaiseNoAlarm(t *testing.T) {
	unflushed := func(w *world, l *Log) {
		for range 5 {
			w.mustAppend(l, batch(1, 30, w.now), 1)
		}
	}
	visible := func(w *world, l *Log) {
		unflushed(w, l)
		l.NoteHighWatermark(l.LogEnd())
	}
	for name, c := range map[string]struct {
		before, after Config
		play          func(w *world, l *Log)
	}{
		"acks=1":                      {aloneFsync, aloneFsync, unflushed},
		"os":                          {aloneOS, aloneOS, visible},
		"replicated":                  {aloneReplicated, aloneReplicated, visible},
		"a switch while it is down":   {aloneOS, aloneFsync, visible},
		"a switch from replicated":    {aloneReplicated, aloneFsync, visible},
		"other replicas have flushed": {Config{Durable: true}, Config{Durable: true}, visible},
		"a switch before the flush": {aloneOS, aloneFsync, func(w *world, l *Log) {
			visible(w, l)
			l.SetConfig(aloneFsync)
		}},
		"deleted records": {aloneOS, aloneFsync, func(w *world, l *Log) {
			visible(w, l)
			must(w.t, l.DeleteBefore(l.LogEnd()))
		}},
		"a truncation": {aloneFsync, aloneFsync, func(w *world, l *Log) {
			w.acknowledge(l, 5)
			must(w.t, w.d.Tick(w.now))
			must(w.t, l.TruncateTo(2))
			unflushed(w, l)
		}},
	} {
		for _, isNew := range []bool{true, false} {
			w := journalWorld(t)
			l := w.d.Log("t", testID, 0, c.before)
			if !isNew {
				w.mustAppend(l, batch(1, 30, w.now), 1)
				w.flush(l)
			}
			c.play(w, l)
			must(t, w.d.Tick(w.now))
			l = w.powerOff().recovered(c.after)
			if _, lost := l.LostEnd(); lost || len(Losses(l)) > 0 {
				t.Errorf("%s, new log %v: lost end %v, losses %v", name, isNew, lost, Losses(l))
			}
		}
	}
}

// Kafka's high watermark covers records that were never synced.
func TestAHighWatermarkOfKafkaRaisesNoAlarm(t *testing.T) {
	w := memWorld(t).open()
	w.mustAppend(w.d.Log("t", testID, 0, aloneOS), batch(1, 30, w.now), 1)
	w.close()
	must(t, errors.Join(w.fs.Remove(w.d.path(tableName)), w.fs.Remove(w.d.path(cleanName))))
	must(t, writeFile(w.fs, w.d.path(highWatermarksName), []byte("0\n1\nt 0 9\n")))
	if l := w.recovered(aloneFsync); l.LogEnd() != 1 || len(Losses(l)) > 0 {
		t.Errorf("the log ends at %d, with the losses %v", l.LogEnd(), Losses(l))
	}
}

// The first write after a crash has a sequence far above the last one.
func TestTheFirstTwoWritesAfterACrashMayOverlap(t *testing.T) {
	for _, first := range []outcome{writeAbsent, writeTorn} {
		w := overlapWorld(t, vfs.NewMem())
		w.commit(w.durableLog("t", 10))
		w = overlapWorld(t, w.powerOff().fs)
		w.d.journal.Grow()
		w.pump()
		l := w.d.Log("t", testID, 0, Config{Durable: true})
		must(t, w.ready(l))
		q := &twoWrites{w: w, outcomes: [2]outcome{first, writeWhole}}
		for range 2 {
			w.mustAppend(l, batch(1, 1000, w.now), 1)
			q.start(l)
		}
		if at := q.writes[0].Offset; at != 0 {
			t.Fatalf("the first write is at position %d", at)
		}
		if _, l := w.restartAfterCut(); l.LogEnd() != 1 {
			t.Errorf("the first write is %s: the log ends at %d", first, l.LogEnd())
		}
	}
}
