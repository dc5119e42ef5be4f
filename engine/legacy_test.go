package engine

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testing/legacytest"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
	"github.com/millrace/millrace/wire/record"
)

// legacyFolder puts the folder of a partition into the directory, as an operator does with files of
// an old Kafka. It has two segments: the first has format 0, the second has format 1, and format 2
// from offset 12 on.
func legacyFolder(t *testing.T, w *world, codec int8) {
	t.Helper()
	w.open().close()
	var logs [2][]byte
	for i := range logs {
		for base := int64(i * 6); base < int64(i*6+6); base += 3 {
			var records []legacytest.Record
			for o := base; o < base+3; o++ {
				r := legacytest.Record{Offset: o, Timestamp: w.now + o, Key: fmt.Append(nil, "k", o%4), Value: fmt.Append(nil, "v", o)}
				if o == 7 {
					r.Value = nil
				}
				records = append(records, r)
			}
			logs[i] = legacytest.Append(logs[i], legacytest.Set{Magic: int8(i), Codec: codec}, records...)
		}
	}
	b := batch(2, 5, w.now+12)
	b.Stamp(12, 4)
	logs[1] = append(logs[1], b...)
	folder := join(w.path, "t-0")
	if err := w.fs.MkdirAll(folder, 0o755); err != nil {
		t.Fatal(err)
	}
	for i, log := range logs {
		if err := writeFile(w.fs, join(folder, offsetName(int64(i*6), logSuffix)), log); err != nil {
			t.Fatal(err)
		}
	}
}

// list prints the records of a log as offset=value, with a mark at the start of each batch of
// format 2.
func (w *world) list(t *testing.T, l *Log) string {
	t.Helper()
	var out strings.Builder
	for from := l.LogStart(); from < l.LogEnd(); {
		var s vfs.Slice
		if err := w.eventually(func() (err error) {
			s, err = l.Read(from, l.LogEnd(), 1<<20, true, true)
			return err
		}); err != nil {
			t.Fatal(err)
		}
		p := make([]byte, s.Length)
		if _, err := s.ReadAt(p, 0); err != nil && err != io.EOF {
			t.Fatal(err)
		}
		s.Release()
		if len(p) == 0 {
			break
		}
		show := func(r record.Record) error {
			if len(r.Key) > 0 && r.Offset >= from {
				fmt.Fprintf(&out, "%d=%s ", r.Offset, r.Value)
			}
			return nil
		}
		for len(p) > 0 {
			if old, rest, err := record.NextLegacy(p); err == nil {
				if err := old.Iterate(record.Limits{}, show); err != nil {
					t.Fatal(err)
				}
				from, p = old.NextOffset(), rest
				continue
			}
			b, rest, err := record.Next(p)
			if err != nil {
				t.Fatal(err)
			}
			out.WriteString("| ")
			if err := b.Iterate(record.Limits{}, show); err != nil {
				t.Fatal(err)
			}
			from, p = b.NextOffset(), rest
		}
	}
	return strings.TrimSpace(out.String())
}

// rollNow starts a new segment, so that compaction can clean all earlier ones.
func rollNow(t *testing.T, w *world, l *Log) {
	t.Helper()
	w.flush(l)
	l.work.Lock()
	defer l.work.Unlock()
	l.mu.Lock()
	l.mu.o.roller.rolling = true
	l.mu.Unlock()
	if _, err := l.roll(); err != nil {
		t.Fatal(err)
	}
}

const legacyRecords = "0=v0 1=v1 2=v2 3=v3 4=v4 5=v5 6=v6 7= 8=v8 9=v9 10=v10 11=v11"

// All records of a folder with formats 0 and 1 can be read when it is new, after kill -9 and after
// a clean stop. New batches follow them.
func TestFoldersOfOldFormatsAreServed(t *testing.T) {
	for codec := int8(legacytest.None); codec <= legacytest.LZ4; codec++ {
		t.Run(record.Codec(codec).String(), func(t *testing.T) {
			w := memWorld(t)
			legacyFolder(t, w, codec)
			for start, stop := range []func(){w.kill, w.close, w.close} {
				w.open()
				l := w.d.Log("t", testID, 0, Config{})
				if err := w.ready(l); err != nil {
					t.Fatal(err)
				}
				if got, want := w.list(t, l), legacyRecords+strings.Repeat(" |", 1+start); got != want || l.LogEnd() != int64(14+start) {
					t.Fatalf("start %d: end %d\n%s\nwant\n%s", start, l.LogEnd(), got, want)
				}
				for _, c := range []struct {
					offset int64
					epoch  int32
				}{{0, -1}, {11, -1}, {12, 4}} {
					if epoch, err := l.EpochAt(c.offset); err != nil || epoch != c.epoch {
						t.Fatalf("start %d: epoch %d at offset %d, %v", start, epoch, c.offset, err)
					}
				}
				var offset int64
				if err := w.eventually(func() (err error) {
					offset, _, _, err = l.OffsetForTime(w.now+8, true)
					return err
				}); err != nil || offset != 8 {
					t.Fatalf("start %d: offset %d for the time of record 8, %v", start, offset, err)
				}
				w.mustAppend(l, batch(1, 5, w.now), 5)
				w.flush(l)
				stop()
			}
		})
	}
}

// If a follower truncates its log inside a compressed entry, the whole entry is removed, as with a
// batch of format 2.
func TestTruncationInsideALegacyEntry(t *testing.T) {
	w := memWorld(t)
	legacyFolder(t, w, legacytest.Gzip)
	w.open()
	l := w.d.Log("t", testID, 0, Config{})
	if err := w.ready(l); err != nil {
		t.Fatal(err)
	}
	if err := l.TruncateTo(10); err != nil {
		t.Fatal(err)
	}
	if got := w.list(t, l); l.LogEnd() != 9 || got != "0=v0 1=v1 2=v2 3=v3 4=v4 5=v5 6=v6 7= 8=v8" {
		t.Fatalf("end %d: %s", l.LogEnd(), got)
	}
	w.mustAppend(l, batch(1, 5, w.now), 5)
	w.close()
}

// Compaction keeps the last record of each key. The remaining records of an entry become a batch of
// format 2, as in Kafka.
func TestLegacyEntriesAreCompacted(t *testing.T) {
	skipIfShort(t)
	for codec := int8(legacytest.None); codec <= legacytest.LZ4; codec++ {
		t.Run(record.Codec(codec).String(), func(t *testing.T) {
			w := memWorld(t)
			legacyFolder(t, w, codec)
			w.open()
			l := w.d.Log("t", testID, 0, Config{Compacted: true, DeleteRetentionMs: 1000})
			if err := w.ready(l); err != nil {
				t.Fatal(err)
			}
			rollNow(t, w, l)
			done, err := NewCleaner(CleanerOptions{}).Clean(l, w.now, l.LogEnd())
			if err != nil {
				t.Fatal(err)
			}
			// The keys are k0 to k3 in turn, so 8 to 11 stay. 8 is the only one from its entry.
			want := "| 8=v8 | 9=v9 10=v10 11=v11 |"
			if codec == legacytest.None {
				want = "| 8=v8 | 9=v9 | 10=v10 | 11=v11 |"
			}
			if got := w.list(t, l); got != want || done.RecordsBefore != 14 {
				t.Fatalf("%+v\n%s\nwant\n%s", done, got, want)
			}
			w.kill()
			w.open()
			l = w.d.Log("t", testID, 0, Config{Compacted: true, DeleteRetentionMs: 1000})
			if err := w.ready(l); err != nil {
				t.Fatal(err)
			}
			if got := w.list(t, l); got != want {
				t.Fatalf("after a crash:\n%s\nwant\n%s", got, want)
			}
			w.close()
		})
	}
}

// Compaction ends at a damaged entry and does not change the log.
func TestCompactionMeetsADamagedLegacyEntry(t *testing.T) {
	w := memWorld(t)
	legacyFolder(t, w, legacytest.None)
	config := Config{Compacted: true}
	w.open()
	if err := w.ready(w.d.Log("t", testID, 0, config)); err != nil {
		t.Fatal(err)
	}
	w.close()
	name := join(w.path, "t-0", offsetName(0, logSuffix))
	b, err := readFile(w.fs, name)
	if err != nil {
		t.Fatal(err)
	}
	b[30] ^= 1
	if err := writeFile(w.fs, name, b); err != nil {
		t.Fatal(err)
	}
	w.open()
	l := w.d.Log("t", testID, 0, config)
	if err := w.ready(l); err != nil {
		t.Fatal(err)
	}
	w.mustAppend(l, batch(1, 5, w.now), 5)
	rollNow(t, w, l)
	var corrupt *segment.CorruptError
	if _, err := NewCleaner(CleanerOptions{}).Clean(l, w.now, l.LogEnd()); !errors.As(err, &corrupt) {
		t.Fatalf("compaction: %v", err)
	}
	if after, err := readFile(w.fs, name); err != nil || !bytes.Equal(after, b) {
		t.Fatalf("the log has changed, %v", err)
	}
	w.close()
}

// A folder of a topic that was compacted elsewhere has missing offsets, in its segments and between
// them. They are not taken for damage.
func TestFolderOfACompactedTopicIsServedWhole(t *testing.T) {
	w := memWorld(t).open()
	w.close()
	folder := join(w.path, "t-0")
	if err := w.fs.MkdirAll(folder, 0o755); err != nil {
		t.Fatal(err)
	}
	for base, offsets := range map[int64][]int64{0: {2, 7}, 20: {21, 30}} {
		var log []byte
		for _, o := range offsets {
			b := batch(1, 5, w.now)
			b.Stamp(o, 1)
			log = append(log, b...)
		}
		if err := writeFile(w.fs, join(folder, offsetName(base, logSuffix)), log); err != nil {
			t.Fatal(err)
		}
	}
	for _, stop := range []func(){w.kill, w.close, w.close} {
		w.open()
		l := w.d.Log("t", testID, 0, Config{})
		if err := w.ready(l); err != nil {
			t.Fatal(err)
		}
		if got := w.dump(l); got != "2-2/1 7-7/1 21-21/1 30-30/1" {
			t.Fatal(got)
		}
		stop()
	}
}
