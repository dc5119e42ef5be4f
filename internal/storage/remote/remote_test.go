package remote

import (
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/index"
	"github.com/millrace/millrace/internal/storage/logstate"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// segmentMaker numbers the batches that it gives to a builder.
type segmentMaker struct {
	t    *testing.T
	b    *Builder
	next int64
	data []byte // bytes of the present part
}

func (m *segmentMaker) add(b record.Batch) {
	m.t.Helper()
	b.Stamp(m.next, int32(m.next/4))
	if err := m.b.Add(b, b); err != nil {
		m.t.Fatal(err)
	}
	m.next, m.data = b.NextOffset(), append(m.data, b...)
}

// records adds a batch whose timestamps are ten times the offsets. A producer makes it transactional.
func (m *segmentMaker) records(producer int64, count, bytes int) {
	m.t.Helper()
	var builder record.Builder
	var o record.BuildOptions
	if producer > 0 {
		o = record.BuildOptions{Transactional: true, Idempotent: true, ProducerID: producer, BaseSequence: int32(m.next)}
	}
	builder.Reset(o)
	for i := range int64(count) {
		builder.Add(10*(m.next+i), nil, make([]byte, bytes))
	}
	_, b, err := builder.Build(nil)
	if err != nil {
		m.t.Fatal(err)
	}
	m.add(b)
}

func (m *segmentMaker) marker(producer int64, commit bool) {
	_, b := record.AppendControl(nil, record.Marker{ProducerID: producer, Commit: commit, Timestamp: 10 * m.next})
	m.add(b)
}

func (m *segmentMaker) endPart() (*Part, []byte) {
	data := m.data
	m.data = nil
	return m.b.EndPart(data), data
}

func TestTransactionsAndProducersPassFromIndexToIndex(t *testing.T) {
	m := &segmentMaker{t: t, b: NewBuilder(0, 7, nil)}
	m.records(1, 2, 1) // 0, 1
	m.records(2, 1, 1) // 2
	m.marker(1, false) // 3
	m.endPart()
	m.records(1, 1, 1) // 4
	m.records(3, 1, 1) // 5
	m.marker(3, true)  // 6
	m.endPart()
	if open := m.b.Open(); !slices.Equal(open, []OpenTxn{{2, 2}, {1, 4}}) {
		t.Fatalf("open: %v", open)
	}
	x, entry, epochs := m.b.Finish([]int64{2}, math.MaxInt64)
	want := []index.Aborted{{ProducerID: 1, LastOffset: 3, LastStable: 2}, {ProducerID: 2, FirstOffset: 2, LastOffset: 7}}
	if !slices.Equal(x.Aborted, want) || entry.End != 7 || entry.MaxTimestamp != 60 || fmt.Sprint(epochs) != "[{0 0} {1 4}]" {
		t.Fatalf("aborted %v, entry %+v, epochs %v", x.Aborted, entry, epochs)
	}
	back, err := ParseIndexOf(entry, x.Append(nil))
	if err != nil || !reflect.DeepEqual(back, x) {
		t.Fatalf("decoded %+v, %v", back, err)
	}

	m.b = NewBuilder(7, 8, back)
	m.marker(2, false) // 7
	m.endPart()
	if open := m.b.Open(); open != nil {
		t.Errorf("a transaction without a batch in the segment needs no outcome: %v", open)
	}
	x, _, _ = m.b.Finish(nil, 65)
	_, producers, _ := logstate.ParseProducers(x.Producers)
	if len(producers) != 2 || producers[0].TxnFirst != 4 || producers[1].ID != 2 || len(x.Aborted) != 1 || x.Aborted[0].FirstOffset != 2 {
		t.Errorf("producer 3 has expired, 1 is open and 2 has aborted; got %+v and %v", producers, x.Aborted)
	}
}

func TestBuilderRefusesDamagedBatches(t *testing.T) {
	m := &segmentMaker{t: t, b: NewBuilder(0, 1, nil)}
	m.records(0, 3, 10)
	again := record.Batch(slices.Clone(m.data))
	again.Stamp(2, 0)
	if m.b.Add(again, again) == nil {
		t.Error("a batch overlaps the one before it")
	}
	again.Stamp(3, 0)
	again[len(again)-1]++
	if m.b.Add(again, again) == nil {
		t.Error("a batch has a wrong checksum")
	}
}

func TestEachOffsetIsFoundInAPart(t *testing.T) {
	m := &segmentMaker{t: t, b: NewBuilder(0, 1, nil)}
	var positions []int // positions by offset
	for i := range 300 {
		before := len(m.data)
		if i%50 == 49 { // compaction has left a gap
			m.next, positions = m.next+1, append(positions, before)
		}
		m.records(0, 1+i%3, []int{1, 300, 20_000}[i%7%3])
		positions = append(positions, slices.Repeat([]int{before}, 1+i%3)...)
	}
	part, data := m.endPart()
	outline, err := part.Check(data)
	if err != nil {
		t.Fatal(err)
	}
	for offset, want := range positions {
		from, length := outline.Window(int64(offset))
		position, size, err := Locate(data[from:from+length], int64(offset))
		if err != nil || from+position != want || size != record.Batch(data[want:]).Size() || outline.EndAt(want+1) <= int64(offset) {
			t.Fatalf("offset %d: position %d, size %d, %v; want position %d", offset, from+position, size, err, want)
		}
	}
	if found, ok, err := FindTime(data, 41, 0, record.Limits{}); found != (Found{5, 50}) || !ok || err != nil {
		t.Errorf("by time: %v, %v, %v", found, ok, err)
	}
	if found, _, _ := FindTime(data, 0, 8, record.Limits{}); found.Offset != 8 {
		t.Errorf("by time from offset 8: %v", found)
	}
	data[len(data)/2]++
	for _, bad := range [][]byte{data, data[1:], nil} {
		if _, err := part.Check(bad); !errors.Is(err, ErrDamaged) {
			t.Errorf("%d changed bytes: %v", len(bad), err)
		}
	}
}

func TestIndexBytesAreGolden(t *testing.T) {
	x := &Index{Base: 1, End: 3, Name: 0xabc, Parts: []Part{{1, 3, 4, 5, 70, 0x11223344}}, Producers: logstate.AppendProducers(nil, 3, nil),
		Aborted: []index.Aborted{{ProducerID: 9, FirstOffset: 1, LastOffset: 2, LastStable: 3}}}
	want := strings.Join(strings.Fields(`4d527273 00000001 SUM 0000000000000001 0000000000000003 0000000000000abc 00000001 00000001
		0000000000000001 0000000000000003 0000000000000004 0000000000000005 00000046 11223344
		0000000000000009 0000000000000001 0000000000000002 0000000000000003`), "") + hex.EncodeToString(x.Producers)
	b := x.Append(nil)
	if got := hex.EncodeToString(b); got != strings.Replace(want, "SUM", fmt.Sprintf("%08x", record.CRC32C(b[12:])), 1) {
		t.Errorf(" got %s\nwant %s", got, want)
	}
	for i := range b {
		changed := slices.Clone(b)
		changed[i] ^= 1
		for _, bad := range [][]byte{changed, b[:i]} {
			if _, err := ParseIndex(bad); !errors.Is(err, ErrDamaged) {
				t.Fatalf("damage at byte %d: %v", i, err)
			}
		}
	}
	if _, err := ParseIndexOf(meta.RemoteSegment{Base: 1, End: 3, Name: 1}, b); !errors.Is(err, ErrDamaged) {
		t.Errorf("the index of another segment: %v", err)
	}
}

func TestNames(t *testing.T) {
	l := &meta.RemoteList{Topic: "orders", TopicID: wire.UUID{15: 1}, Partition: 3}
	folder := PartitionFolder("c", l, 0)
	name := PartName(SegmentFolder(folder, 120, 0xff), &Part{Base: 125})
	if want := "c/topics/orders-AAAAAAAAAAAAAAAAAAAAAQ/3/00000000000000000120-00000000000000ff/00000000000000000125.log"; name != want {
		t.Errorf(" got %s\nwant %s", name, want)
	}
	if base, random, ok := SegmentOf(folder, name); base != 120 || random != 0xff || !ok {
		t.Errorf("segment %d, %x, %v", base, random, ok)
	}
	for _, other := range []string{folder + "notes", folder + "120-ff/index", strings.Replace(name, "/3/", "/3.1/", 1)} {
		if _, _, ok := SegmentOf(folder, other); ok {
			t.Errorf("%s counts as a segment of %s", other, folder)
		}
	}
	if !strings.HasPrefix(name, PrefixOf(folder, 100, 121)) || strings.HasPrefix(name, PrefixOf(folder, 200, 300)) {
		t.Errorf("prefixes %s and %s", PrefixOf(folder, 100, 121), PrefixOf(folder, 200, 300))
	}
	l.Topic = strings.Repeat("x", 249)
	if part := strings.Split(PartitionFolder("c", l, 2), "/"); len(part[2]) > 255 || part[3] != "3.2" {
		t.Errorf("folder %v", part)
	}
}

func TestABatchBeyondTheLimitsIsNoDamage(t *testing.T) {
	var w record.Builder
	w.Reset(record.BuildOptions{Codec: record.Zstd})
	w.Add(1, nil, make([]byte, 1<<20))
	w.Add(2, nil, nil)
	data, _, err := w.Build(nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, ok, err := FindTime(data, 2, 0, record.Limits{MaxRaw: 1 << 20}); ok || !record.IsTooLarge(err) || errors.Is(err, ErrDamaged) {
		t.Errorf("found: %v, %v", ok, err)
	}
	if found, _, err := FindTime(data, 2, 0, record.LimitsFor(0)); found.Offset != 1 || err != nil {
		t.Errorf("within the limits: %+v, %v", found, err)
	}
}
