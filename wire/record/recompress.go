package record

import (
	"encoding/binary"
	"errors"
)

// RecompressOptions say how to compress the records of a batch.
type RecompressOptions struct {
	Codec    Codec
	Level    int   // Kafka's number for the codec, or DefaultLevel
	MaxBytes int   // limit for the new batch; 0 means no limit
	MaxRaw   int64 // limit for the decompressed records; 0 means 64 MiB
	MaxHeld  int64 // see Limits

	// OneTime gives all records the same time. A producer that sets LogAppendTime means that, and
	// Check removes the attribute.
	OneTime bool
	Time    int64 // the time of all records, with OneTime
}

// Recompress returns the batch that Kafka stores if the topic has another compression.type. It has
// the same records, sequence numbers and times, compressed with another codec, in new memory. b
// must have passed Check as a batch of a client, with Rewritten. The records get the offset deltas
// 0, 1, 2 and so on. One window of the records and the output are in memory. The error is a
// *CheckError.
//
// Like Kafka it makes the time of the first record the base timestamp. It clears attribute bits
// without a meaning, in the header and in the records.
func (b Batch) Recompress(o RecompressOptions) (Batch, error) {
	limit := o.MaxBytes
	if limit <= 0 {
		limit = 1<<31 - 1
	}
	d, err := newDeflater(encoding{codec: o.Codec, level: o.Level}, make([]byte, HeaderSize, HeaderSize+deflateBlock/4), limit)
	if err != nil {
		return nil, refuse(codeInvalidRecord, "%s: %v", o.Codec, err)
	}
	defer d.close()
	base, err := b.copyRecords(d, &o)
	if err != nil {
		return nil, err
	}
	p, err := d.finish()
	switch {
	case errors.Is(err, errOutputTooLarge):
		return nil, b.tooLarge(o)
	case err != nil:
		return nil, refuse(codeInvalidRecord, "%s: %v", o.Codec, err)
	}
	out := Batch(p[:len(p):len(p)])
	copy(out, b[:HeaderSize])
	binary.BigEndian.PutUint32(out[atLength:], uint32(len(out)-lengthOverhead))
	binary.BigEndian.PutUint16(out[atAttributes:], uint16(b.Attributes()&(attrLogAppendTime|attrTransactional)|int16(o.Codec)))
	binary.BigEndian.PutUint64(out[atBaseTimestamp:], uint64(base))
	out.sum()
	return out, nil
}

func (b Batch) tooLarge(o RecompressOptions) error {
	stored := o.Codec.String()
	if o.Codec == None {
		stored = "uncompressed"
	}
	return refuse(codeMessageTooLarge, "record batch of %d bytes would be larger than max.message.bytes=%d: the topic's compression.type is %s",
		len(b), o.MaxBytes, stored)
}

// copyRecords passes every record to d. It returns the time of the first record, which is the base
// of the others.
func (b Batch) copyRecords(d *deflater, o *RecompressOptions) (base int64, err error) {
	c := openCursor(b, Limits{MaxRaw: o.MaxRaw, MaxHeld: o.MaxHeld})
	defer c.close()
	count := b.Count()
	for i := range count {
		if len(c.win) == 0 && !c.refill() {
			return 0, b.unreadable(&c, i, reasonDeclaredTooMany)
		}
		s := stepper{c: &c, left: maxVarint}
		length := s.varint()
		s.left = int64(max(length, 0))
		s.byte() // attributes
		time := b.BaseTimestamp() + s.varlong()
		s.varint() // offset delta
		if o.OneTime {
			time = o.Time
		}
		if i == 0 {
			base = time
		}
		var head [1 + 3*maxVarint]byte
		delta := time - base
		p := binary.AppendVarint(head[:0], 1+int64(varintSize(delta))+int64(varintSize(int64(i)))+s.left)
		p = binary.AppendVarint(append(p, 0), delta)
		p = binary.AppendVarint(p, int64(i))
		d.put(p)
		s.copyRest(d)
		switch {
		case errors.Is(d.err, errOutputTooLarge):
			return 0, b.tooLarge(*o)
		case s.failed || length < 1:
			return 0, b.unreadable(&c, i, "record longer than the batch")
		}
	}
	if !c.end() {
		return 0, b.unreadable(&c, count, reasonDeclaredTooFew)
	}
	return base, nil
}
