package compare

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/testing/legacytest"
	"github.com/millrace/millrace/wire/record"
)

// The inputs in this file are built after public bug reports of other products.

func batchAt(t *testing.T, offset int64, epoch int32, value []byte) record.Batch {
	var w record.Builder
	w.Reset(record.BuildOptions{BaseOffset: offset, LeaderEpoch: epoch})
	w.Add(brokerNow, []byte("k"), value)
	_, b, err := w.Build(nil)
	must(t, err)
	return b
}

// withZeroChecksum changes the last four bytes of the value, so that the checksum of b is 0.
func withZeroChecksum(t *testing.T, b record.Batch) record.Batch {
	table, register := crc32.MakeTable(crc32.Castagnoli), uint32(math.MaxUint32)
	for range 5 { // runs the register backwards over those bytes and the count of headers
		i := slices.IndexFunc(table[:], func(entry uint32) bool { return entry>>24 == register>>24 })
		register = (register^table[i])<<8 | uint32(i)
	}
	binary.LittleEndian.PutUint32(b[len(b)-5:], register^^crc32.Checksum(b[21:len(b)-5], table))
	seal(b, 17)
	mustEqual(t, "the checksum", b.CRC(), 0)
	return b
}

func TestDirectoriesOfReportedBugs(t *testing.T) {
	first, second := batchAt(t, 0, 0, nil), batchAt(t, 1, 1, nil)
	_, marker := record.AppendControl(nil, record.Marker{ProducerID: 1})
	marker.Stamp(1, 0)
	name := func(base int, suffix string) string { return fmt.Sprintf("a-0/%020d%s", base, suffix) }
	startsAt := func(offset int) []byte { return fmt.Appendf(nil, "0\n1\na 0 %d\n", offset) }
	type files = map[string][]byte
	for _, c := range []struct {
		report     string
		files      files
		start, end int64
	}{
		{"KAFKA-7467, an empty control batch", files{name(0, ".log"): record.AppendEmpty(slices.Clone(first), marker)}, 0, 2},
		{"KAFKA-10432, leader epoch 0", files{name(0, ".log"): slices.Concat(first, second)}, 0, 2},
		{"KAFKA-13603, an empty last segment without an index", files{name(0, ".log"): first, name(1, ".log"): nil}, 0, 1},
		{"KAFKA-10101, a log start above the end", files{name(0, ".log"): first, "log-start-offset-checkpoint": startsAt(5)}, 1, 1},
		{"KAFKA-7401, a swap file below the log start", files{name(0, ".log.swap"): slices.Concat(first, second), name(2, ".log"): batchAt(t, 2, 1, nil),
			"log-start-offset-checkpoint": startsAt(1)}, 1, 3},
		{"bitnami-docker-kafka 33, indexes of zeros", files{name(0, ".log"): first, name(0, ".index"): make([]byte, 4096), name(0, ".timeindex"): make([]byte, 4092)}, 0, 1},
		{"Redpanda 4113, a checksum of 0 before allocated space",
			files{name(0, ".log"): slices.Concat(withZeroChecksum(t, batchAt(t, 0, 0, []byte("1234"))), second, make([]byte, 4096))}, 0, 2},
	} {
		for crashed := range byte(2) {
			t.Run(fmt.Sprint(c.report, "/", crashed), func(t *testing.T) {
				w := newWorld(t, firstIsCompacted)
				w.stop('S', crashed)
				for name, content := range c.files {
					w.files.write(t, name, content)
				}
				want, errs := w.predict()
				must(t, errs[0])
				w.start()
				p := w.partitions[0]
				must(t, w.retry(p.log.Ready))
				mustEqual(t, "the ends of the log", [2]int64{p.log.LogStart(), p.log.LogEnd()}, [2]int64{c.start, c.end})
				batches, err := w.compareBatches(p, want[0])
				must(t, err)
				w.compareTransactions(p, want[0], batches)
				w.compareLookups(p, want[0], batches)
			})
		}
	}
}

func TestBatchesOfReportedBugs(t *testing.T) {
	// kafka-go 1438: a negative number of records.
	b := batchAt(t, 0, 0, nil)
	copy(b[57:], "\xff\xff\xff\xff")
	seal(b, 17)
	mustRefuse(t, "Check", b.Check(&record.CheckOptions{}), codeInvalidRecord)

	// franz-go 854: records that cannot be decompressed.
	for codec := record.Gzip; codec <= record.Zstd; codec++ {
		b = batchAt(t, 0, 0, nil)
		b[22] = byte(codec)
		seal(b, 17)
		mustRefuse(t, "Check", b.Check(&record.CheckOptions{}), codeInvalidRecord)
	}

	// snappy-java 142: a raw block whose length begins with the first byte of the framing.
	b = batchAt(t, 0, 0, bytes.Repeat([]byte{'v'}, 120))
	mustEqual(t, "the first byte", compress(t, record.Snappy, b.Records(), 0)[0], 0x82)
	BatchRecords(t, append([]byte{byte(record.Snappy), 0}, b...))

	// KAFKA-3160: a wrong checksum in the header of an lz4 frame of format 0.
	right := compress(t, record.LZ4, legacytest.Append(nil, legacytest.Set{}, legacytest.Record{}), 0)
	wrong := slices.Clone(right)
	wrong[6]++
	entry := wrapLegacy(0, 0, byte(record.LZ4), wrong)
	binary.BigEndian.PutUint32(entry[8:], uint32(len(entry)-12))
	compareLegacy(t, entry, true)
	mended, _ := record.MendLZ4(wrong)
	mustEqual(t, "the mended frame", string(mended), string(right))
}
