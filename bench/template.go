package bench

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/millrace/millrace/wire/record"
)

// template is a produce request that was encoded in advance. ready patches the parts that differ
// between batches: the correlation id, partition, timestamps, producer id and sequence, the keys
// and stamps of the records, and the checksum. One thread uses a template. It may be used again
// when send has returned.
type template struct {
	frame   []byte
	at      templateFields
	records []templateRecord
	payload int64     // size of keys and values
	patched *patchSum // updates the checksum; nil when the records are small
	// isPrepared is set if load provides the batch. Only its header changes then.
	isPrepared bool
	// Codec, builder and coded are used when each batch is compressed again.
	codec   record.Codec
	builder *record.Builder
	coded   []byte // the frame with the compressed batch
}

type templateFields struct{ partition, length, batch int }

// templateRecord holds the positions of a record's key, value and stamp in the frame, and the hash
// of its body.
type templateRecord struct {
	key, value, end int
	stamp, stampEnd int // the stamp lies within the value, or in a header after it
	body            uint64
}

// Positions in a batch, as described in the record package.
const (
	batchLength        = 8
	batchMagic         = 16
	batchCRC           = 17
	batchAttributes    = 21
	batchLastDelta     = 23
	batchBaseTimestamp = 27
	batchMaxTimestamp  = 35
	batchProducerID    = 43
	batchProducerEpoch = 51
	batchSequence      = 53
	batchCount         = 57
)

// emptyTemplate encodes a request up to its batch.
func emptyTemplate(s Spec, topic string) *template {
	t := &template{}
	t.frame, t.at.partition = appendProduce(nil, topic, acksOf(s.Acks), produceTimeoutMs)
	t.at.length = len(t.frame)
	t.frame = be.AppendUint32(t.frame, 0)
	t.at.batch = len(t.frame)
	return t
}

// newTemplate encodes a request with one batch.
func newTemplate(s Spec, topic string, w *workload, values *values, by shifts) *template {
	t := emptyTemplate(s, topic)
	t.codec = codecs[s.Codec]
	p := slices.Grow(t.frame, record.HeaderSize+s.BatchRecords*(int(w.sizes.Mean())+keySize))
	p = append(p, make([]byte, record.HeaderSize)...)
	for i := range s.BatchRecords {
		var line string
		size, header := 0, 0
		if w.lines != nil {
			line = w.nextLine()
			size, header = len(line), stampHeaderSize
		} else {
			size = w.sizes.Draw(w.random)
		}
		key := -1
		if !w.keys.None() {
			key = keySize
		}
		length := 1 + 1 + varintSize(int64(i)) + varintSize(int64(key)) + max(key, 0) + varintSize(int64(size)) + size + 1 + header
		p = binary.AppendVarint(p, int64(length))
		p = append(p, 0, 0) // attributes, timestamp delta
		p = binary.AppendVarint(p, int64(i))
		p = binary.AppendVarint(p, int64(key))
		at := templateRecord{key: len(p)}
		p = append(p, make([]byte, max(key, 0))...)
		p = binary.AppendVarint(p, int64(size))
		at.value = len(p)
		p = append(p, make([]byte, size)...)
		at.end = len(p)
		if w.lines != nil {
			copy(p[at.value:], line)
			p = append(binary.AppendVarint(binary.AppendVarint(p, 1), int64(len(stampHeader))), stampHeader...)
			p = append(binary.AppendVarint(p, MinSize), make([]byte, MinSize)...)
			at.stamp = len(p) - MinSize
			at.stampEnd = len(p)
			at.body = xxhash.Sum64String(line)
		} else {
			at.stamp = at.value
			at.stampEnd = at.value + stampSize(size)
			at.body = xxhash.Sum64(values.fillValue(p[at.value:]))
			p = append(p, 0) // number of headers
		}
		t.records = append(t.records, at)
		t.payload += int64(max(key, 0) + size)
	}
	t.frame = p
	putSize(t.frame)
	b := p[t.at.batch:]
	be.PutUint32(p[t.at.length:], uint32(len(b)))
	be.PutUint32(b[batchLength:], uint32(len(b)-12))
	b[batchMagic] = 2
	be.PutUint32(b[batchLastDelta:], uint32(s.BatchRecords-1))
	be.PutUint64(b[batchProducerID:], ^uint64(0))
	be.PutUint16(b[batchProducerEpoch:], ^uint16(0))
	be.PutUint32(b[batchSequence:], ^uint32(0))
	be.PutUint32(b[batchCount:], uint32(s.BatchRecords))
	if t.codec == record.None && len(b) > patchFrom*(1+len(t.records)) {
		places := [][2]int{{batchBaseTimestamp - batchAttributes, batchCount - batchAttributes}}
		for _, r := range t.records {
			places = append(places, [2]int{r.key - t.at.batch - batchAttributes, r.stampEnd - t.at.batch - batchAttributes})
		}
		t.patched = newPatchSum(b[batchAttributes:], places, by)
	}
	return t
}

// stampHeaderSize is the size of a header with a stamp: key and value, each with its length.
const stampHeaderSize = 1 + len(stampHeader) + 1 + MinSize

func varintSize(v int64) int {
	var p [binary.MaxVarintLen64]byte
	return binary.PutVarint(p[:], v)
}

// batchFields holds the parts of a request that differ between batches.
type batchFields struct {
	correlation   int32
	topic         string // a name of the same length as the name in the template; "": unchanged
	partition     int32
	now           int64 // ms since 1970
	stamp         stamp // stamp of the first record; the following records count on from it
	producerID    int64 // -1: not idempotent
	producerEpoch int16
	sequence      int32  // sequence of the producer id in the partition
	keys          []byte // keySize bytes for each record, or empty
}

// ready patches the template and returns the frame to send.
func (t *template) ready(s *batchFields, seal *sealer) ([]byte, error) {
	p := t.frame
	be.PutUint32(p[atCorrelation:], uint32(s.correlation))
	copy(p[t.at.partition-4-len(s.topic):], s.topic) // the number of partitions is between them
	be.PutUint32(p[t.at.partition:], uint32(s.partition))
	for i := range t.records {
		r := &t.records[i]
		var key []byte
		if len(s.keys) > 0 {
			key = p[r.key : r.key+keySize]
			copy(key, s.keys[i*keySize:])
		}
		seal.seal(p[r.stamp:r.stampEnd], s.stamp, r.body, key)
		s.stamp.sequence++
	}
	if t.codec != record.None {
		return t.compressed(s)
	}
	b := p[t.at.batch:]
	be.PutUint64(b[batchBaseTimestamp:], uint64(s.now))
	be.PutUint64(b[batchMaxTimestamp:], uint64(s.now))
	if s.producerID >= 0 || t.isPrepared {
		be.PutUint64(b[batchProducerID:], uint64(s.producerID))
		be.PutUint16(b[batchProducerEpoch:], uint16(s.producerEpoch))
		be.PutUint32(b[batchSequence:], uint32(s.sequence))
	}
	if t.patched != nil {
		be.PutUint32(b[batchCRC:], t.patched.update(b[batchAttributes:]))
	} else {
		be.PutUint32(b[batchCRC:], record.CRC32C(b[batchAttributes:]))
	}
	return p, nil
}

// compressed encodes the batch again, because a compressed batch cannot be patched.
func (t *template) compressed(s *batchFields) ([]byte, error) {
	t.builder.Reset(record.BuildOptions{
		Codec: t.codec, LeaderEpoch: record.NoLeaderEpoch, Idempotent: s.producerID >= 0,
		ProducerID: s.producerID, ProducerEpoch: s.producerEpoch, BaseSequence: s.sequence,
	})
	for i := range t.records {
		r := &t.records[i]
		var key []byte
		if len(s.keys) > 0 {
			key = t.frame[r.key : r.key+keySize]
		}
		if r.stamp > r.end {
			t.builder.Add(s.now, key, t.frame[r.value:r.end], record.Header{Key: stampHeader, Value: t.frame[r.stamp:r.stampEnd]})
		} else {
			t.builder.Add(s.now, key, t.frame[r.value:r.end])
		}
	}
	t.coded = append(t.coded[:0], t.frame[:t.at.batch]...)
	coded, b, err := t.builder.Build(t.coded)
	if err != nil {
		return nil, err
	}
	t.coded = coded
	be.PutUint32(coded[t.at.length:], uint32(len(b)))
	putSize(coded)
	return coded, nil
}

var codecs = map[string]record.Codec{"none": record.None, "gzip": record.Gzip, "snappy": record.Snappy, "lz4": record.LZ4, "zstd": record.Zstd}

func acksOf(acks string) int16 {
	return map[string]int16{"all": -1, "1": 1, "0": 0}[acks]
}

// produceTimeoutMs is the time that a broker may wait for its replicas.
const produceTimeoutMs = 30_000

// templates holds the templates of a thread, which are used in turn. There are enough to vary sizes
// and contents, and few enough to stay in the processor's cache.
type templates struct {
	list []*template
	next int
}

const (
	templateBytes = 512 << 10
	minTemplates  = 8
	maxTemplates  = 1024
)

func newTemplates(s Spec, topic string, w *workload) *templates {
	ts := &templates{}
	values, by := w.values(s), shifts{}
	builder := new(record.Builder)
	// Every line of a payload file is in a template.
	least := minTemplates
	if w.lines != nil {
		least = (len(w.lines) + s.BatchRecords - 1) / s.BatchRecords
	}
	for bytes := 0; len(ts.list) < least || (w.lines == nil && bytes < templateBytes && len(ts.list) < maxTemplates); {
		t := newTemplate(s, topic, w, values, by)
		t.builder = builder
		bytes += len(t.frame)
		ts.list = append(ts.list, t)
	}
	return ts
}

// take returns the template for the next batch.
func (ts *templates) take() *template {
	t := ts.list[ts.next]
	if ts.next++; ts.next == len(ts.list) {
		ts.next = 0
	}
	return t
}

// unixMs converts a time of the run to milliseconds since 1970, as records carry it.
func (c runClock) unixMs(at time.Duration) int64 { return c.zero.UnixMilli() + at.Milliseconds() }
