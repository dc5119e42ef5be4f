package engine

import (
	"encoding/binary"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/klauspost/compress/s2"

	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/wire/record"
)

// oversizedBatch has the keys a and z in one snappy block that exceeds the default limits.
var oversizedBatch = sync.OnceValue(func() record.Batch {
	var w record.Builder
	w.Reset(record.BuildOptions{})
	w.Add(5000, []byte("a"), make([]byte, 65<<20))
	w.Add(6000, []byte("z"), []byte("z"))
	_, plain, err := w.Build(nil)
	if err != nil {
		panic(err)
	}
	b := append(plain[:record.HeaderSize:record.HeaderSize], s2.EncodeSnappy(nil, plain.Records())...)
	binary.BigEndian.PutUint32(b[8:], uint32(len(b)-12))
	b[22] = byte(record.Snappy)
	binary.BigEndian.PutUint32(b[17:], record.CRC32C(b[21:]))
	return b
})

// wantKeys compares the keys of a log with want, in which a capital letter is a tombstone.
func (w *world) wantKeys(l *Log, want string) {
	w.t.Helper()
	batches, err := w.read(l, 0, l.LogEnd())
	w.succeed(err)
	got := ""
	for _, b := range batches {
		w.succeed(b.Skim(record.LimitsFor(100<<20), func(r record.Record) error {
			if r.Value == nil {
				got += strings.ToUpper(string(r.Key))
			} else {
				got += string(r.Key)
			}
			return nil
		}))
	}
	if got != want {
		w.t.Fatalf("the log has the keys %s, not %s", got, want)
	}
}

func TestNoKeyReturnsFromABatchThatTheCleanerHasSkipped(t *testing.T) {
	effort.Costly(t)
	for _, restart := range []bool{false, true} {
		t.Run(fmt.Sprint("restart=", restart), func(t *testing.T) {
			config := Config{SegmentBytes: 8 << 20, Compacted: true, KeepAll: true, MinCleanableRatio: -1, DeleteRetentionMs: -1}
			w := memWorld(t)
			l := w.openLog(config)
			w.writeKeys(l, "bB")
			w.mustAppend(l, append(record.Batch(nil), oversizedBatch()...), 0)
			w.writeAndClean(l, "Acc", "d", "d")
			w.wantKeys(l, "azAcd")
			marks, err := l.CompactionMarks()
			if dirt, _ := l.Cleanable(w.now, l.LogEnd()); err != nil || dirt.Due || marks.CompactedTo != 2 || l.Damaged() {
				t.Fatalf("after the cleanings: %+v, %+v, damaged: %v, %v", dirt, marks, l.Damaged(), err)
			}

			config.MaxMessageBytes = 100 << 20
			if restart {
				w.close()
				l = w.openLog(config)
			} else {
				l.SetConfig(config)
			}
			if dirt, err := l.Cleanable(w.now, l.LogEnd()); err != nil || !dirt.Due || dirt.first != 2 {
				t.Fatalf("with a higher limit the log is not dirty from the skipped batch on: %+v, %v", dirt, err)
			}
			w.writeAndClean(l, "e", "f")
			w.wantKeys(l, "zcdef")
		})
	}
}

func TestAbortedRecordsStayBehindASkippedBatch(t *testing.T) {
	effort.Costly(t)
	w := memWorld(t)
	l := w.openLog(Config{SegmentBytes: 8 << 20, Compacted: true, KeepAll: true, MinCleanableRatio: -1, DeleteRetentionMs: -1})
	w.mustAppend(l, append(record.Batch(nil), oversizedBatch()...), 0)
	w.mustAppend(l, transactional(7, 0, 0, 1, 1), 0)
	w.mustAppend(l, marker(7, 0, false, w.now), 0)
	w.writeAndClean(l, "a", "b", "c")
	w.wantAborted(l, 0, l.LogEnd(), AbortedTxn{ProducerID: 7, FirstOffset: 2})
}

func TestASearchReportsABatchBeyondTheLimits(t *testing.T) {
	effort.Costly(t)
	config := Config{SegmentBytes: 8 << 20, KeepAll: true}
	w := memWorld(t)
	l := w.openLog(config)
	w.mustAppend(l, append(record.Batch(nil), oversizedBatch()...), 0)
	w.writeKeys(l, "b")
	if offset, _, _, err := l.OffsetForTime(5500, true); !record.IsTooLarge(err) || isCorrupt(err) || l.Damaged() {
		t.Fatalf("offset %d, damaged: %v, %v", offset, l.Damaged(), err)
	}
	config.MaxMessageBytes = 100 << 20
	l.SetConfig(config)
	if offset, _, _, err := l.OffsetForTime(5500, true); offset != 1 || err != nil {
		t.Fatalf("with a higher limit: offset %d, %v", offset, err)
	}
}
