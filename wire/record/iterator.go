package record

import "slices"

// Iterator walks through the records of one batch, through whatever codec:
//
//	it := record.NewIterator(b, record.Limits{})
//	defer it.Close()
//	for it.Next() {
//		use(it.Record())
//	}
//	return it.Err()
//
// In memory it holds a window of the decompressed records and the current one.
type Iterator struct {
	batch   Batch
	cur     cursor
	read    int32 // records read so far
	record  Record
	skims   bool     // see Batch.Skim
	headers []Header // used again for each record
	whole   []byte   // a record that continues in the next window, or its key
	err     error
}

// NewIterator returns an iterator that stands before the first record of b. The batch must have
// passed CheckHeader or Check.
func NewIterator(b Batch, l Limits) *Iterator {
	it := new(Iterator)
	it.Reset(b, l)
	return it
}

// Reset makes it an iterator of b. The iterator keeps its buffers.
func (it *Iterator) Reset(b Batch, l Limits) {
	it.Close()
	it.batch = b
	it.read = 0
	it.err = nil
	it.record = Record{}
	it.cur = openCursor(b, l)
	if it.cur.in != nil {
		it.cur.in.takesTurns = it.skims
	}
}

// Iterate calls f for each record until f returns an error, and returns that error. The bytes of
// the record are valid only during the call.
func (b Batch) Iterate(l Limits, f func(Record) error) error {
	var it Iterator
	return it.each(b, l, f)
}

// Skim is Iterate for a caller that needs neither values nor headers. It checks them without
// holding them, so their size does not count towards l.MaxHeld. Each Value is nil or empty, and
// Headers is nil.
//
// Calls of Skim, Check, Recompress and Retain that hold more than 8 MiB run one at a time in the
// process. So f must not wait for long, and must not call one of them.
func (b Batch) Skim(l Limits, f func(Record) error) error {
	it := Iterator{skims: true}
	return it.each(b, l, f)
}

func (it *Iterator) each(b Batch, l Limits, f func(Record) error) error {
	it.Reset(b, l)
	defer it.Close()
	for it.Next() {
		if err := f(it.record); err != nil {
			return err
		}
	}
	return it.err
}

// Next moves to the next record.
func (it *Iterator) Next() bool {
	if it.err != nil || it.batch == nil {
		return false
	}
	if it.read == it.batch.Count() {
		if !it.cur.end() {
			it.err = it.batch.unreadable(&it.cur, it.read, reasonDeclaredTooFew)
		}
		it.batch = nil
		return false
	}
	var f fields
	var body []byte
	var why string
	if it.skims {
		why = it.cur.skim(&f, &it.whole)
		f.value, f.headerCount = f.value[:0:0], 0
	} else if body, why = it.body(); why == "" {
		why = parse(body, &f)
	}
	if why != "" {
		it.err = it.batch.unreadable(&it.cur, it.read, why)
		return false
	}
	it.read++
	it.headers = f.appendHeaders(it.headers[:0])
	it.record = Record{
		Offset:    it.batch.BaseOffset() + int64(f.offsetDelta),
		Timestamp: it.batch.BaseTimestamp() + f.timestampDelta,
		Key:       f.key,
		Value:     f.value,
		Headers:   slices.Clip(it.headers),
	}
	if it.batch.LogAppendTime() {
		it.record.Timestamp = it.batch.MaxTimestamp()
	}
	return true
}

// body returns the next record without its length. If the record crosses windows, body puts it
// together in whole.
func (it *Iterator) body() (p []byte, why string) {
	c := &it.cur
	if len(c.win) == 0 && !c.refill() {
		return nil, reasonDeclaredTooMany
	}
	length, n := varint(c.win)
	if n == 0 {
		s := stepper{c: c, left: maxVarint} // the length itself may cross the end of the window
		length = s.varint()
		if s.failed {
			return nil, "bad record length"
		}
	}
	c.win = c.win[n:]
	if length < 0 {
		return nil, "bad record length"
	}
	if int(length) <= len(c.win) {
		p, c.win = c.win[:length:length], c.win[length:]
		return p, ""
	}
	s := stepper{c: c, left: int64(length)}
	it.whole = s.gather(it.whole[:0], s.left)
	if s.failed {
		return nil, "record longer than the batch"
	}
	return it.whole, ""
}

// Record returns the current record. Its bytes are valid until the next call of Next, Reset or
// Close.
func (it *Iterator) Record() Record { return it.record }

// Err returns the reason why Next returned false, which is a *CheckError, or nil at the end of the
// batch.
func (it *Iterator) Err() error { return it.err }

// Close returns buffers and decoders to their pools. The iterator can be used again after Reset.
func (it *Iterator) Close() {
	it.cur.close()
	it.cur = cursor{}
	it.batch = nil
	if cap(it.whole) > keptOutput {
		it.whole = nil
	}
}
