package peer

// A batch of 1 MB occupies a link of 100 Mbit/s for 80 ms. So the Data frames for a replica that is
// catching up are split into Part frames, and other frames may be sent between those. Each part has the
// header of its Data frame, except that only the last one has a Detail. A leader splits one frame at a
// time, and abandons it if its subscription ends. The follower responds to each part with a Receipt.

// PartOf returns the header of a part of a Data frame.
func PartOf(data Header, length int, last bool) Header {
	data.Kind, data.Length = Part, length
	if !last {
		data.Detail = 0
	}
	return data
}

// Assembler joins the parts of one stream. The zero value is ready for use.
type Assembler struct {
	handle uint32
	body   []byte
}

// Add takes the next part. After the last one it turns h into the header of the Data frame, and returns
// the body of that frame, which is valid until the next call. Before, it returns nil.
func (a *Assembler) Add(h *Header, part []byte) (body []byte, err error) {
	if h.Handle != a.handle {
		a.handle, a.body = h.Handle, a.body[:0]
	}
	if length := len(a.body) + len(part); length > MaxData {
		return nil, bad("parts of %d bytes, allowed are %d", length, MaxData)
	}
	body = part
	if h.Detail == 0 || len(a.body) > 0 {
		a.body = append(a.body, part...)
		body = a.body
	}
	if h.Detail == 0 {
		return nil, nil
	}
	a.body = a.body[:0]
	if h.BaseOffset+int64(h.Detail) >= h.HighWatermark {
		a.body = nil // The replica has caught up, so the memory may never be needed again.
	}
	h.Kind, h.Length = Data, len(body)
	return body, nil
}

// ReceiptAt returns a Receipt. now is the follower's clock in ms.
func ReceiptAt(now int64) Header { return Header{Kind: Receipt, BaseOffset: max(now/1000, 0)} }
