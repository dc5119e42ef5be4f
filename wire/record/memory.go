package record

// maxUnreserved is the size of the largest window, block or key that a reader holds without a
// reservation, in bytes.
const maxUnreserved = maxZstdWindow

// largeReader has an element while a reader holds more than maxUnreserved. A batch of a few
// kilobytes can need Limits.MaxHeld, so such readers take turns in the whole process.
var largeReader = make(chan struct{}, 1)

// reserve is called before the reader allocates n bytes, and may wait for another reader. The
// reservation lasts until close. A check with CheckOptions.MaxRatio does not wait but gets ErrSlow,
// because ordinary batches need its worker.
func (d *inflater) reserve(n int64) error {
	if n <= maxUnreserved || !d.takesTurns || d.reserved {
		return nil
	}
	select {
	case largeReader <- struct{}{}:
	default:
		if d.maxRatio > 0 {
			return ErrSlow
		}
		largeReader <- struct{}{}
	}
	d.reserved = true
	return nil
}

// release ends the reservation, if there is one.
func (d *inflater) release() {
	if d.reserved {
		d.reserved = false
		<-largeReader
	}
}
