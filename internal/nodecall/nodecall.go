// Package nodecall owns the requests that nodes send to each other. It has the table of these
// requests with their keys and lanes (table.go), and the one way to send them (Func). No other
// package writes the header of a request as bytes.
//
// A node has one connection to each other node for each lane. Responses come in the order of the
// requests, so the correlation ID is constant, and a slow request delays only its own lane.
//
// Programs that have a single connection to a node use Exchange.
package nodecall

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/millrace/millrace/wire"
)

// Func sends a request to another node, and returns without waiting. It calls done once, with the
// body of the response or with an error. done may run before Func returns, and must not block.
type Func func(node int32, api API, body []byte, done func(response []byte, err error))

// After these errors the request was not sent. After any other error it may have been handled.
var (
	ErrUnknownNode = errors.New("it is not a member of the metadata quorum")
	ErrUnreachable = errors.New("the other node cannot be reached now")
)

// connectPoll is the pause between two attempts of Await.
const connectPoll = 10 * time.Millisecond

// Await sends a request and waits for its response. It waits for a connection, too, until ctx ends.
func (call Func) Await(ctx context.Context, node int32, api API, body []byte) ([]byte, error) {
	type result struct {
		response []byte
		err      error
	}
	for {
		results := make(chan result, 1)
		call(node, api, body, func(response []byte, err error) { results <- result{response, err} })
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case r := <-results:
			if !errors.Is(r.err, ErrUnreachable) {
				return r.response, r.err
			}
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(connectPoll):
		}
	}
}

// API is a kind of request.
type API struct {
	wire.Header
	Lane Lane
	// Bare means that the request has only its key as a header, and the response has no header. Such
	// a request always goes to a controller listener, unless its row in the table says otherwise.
	Bare bool
}

// Frame returns the request with this body, without the size of the frame.
func (a API) Frame(body []byte) []byte {
	const room = 16 // bytes for a header without a client ID
	frame := make([]byte, 0, room+len(body))
	if a.Bare {
		return append(binary.BigEndian.AppendUint16(frame, uint16(a.Key)), body...)
	}
	return append(AppendHeader(frame, a.Header), body...)
}

// Body returns the body of a response. It is a view of the response.
func (a API) Body(response []byte) ([]byte, error) {
	if a.Bare {
		return response, nil
	}
	header := wire.AppendResponseHeader(make([]byte, 0, 8), a.Key, a.Version, a.CorrelationID)
	body, ok := bytes.CutPrefix(response, header)
	if !ok {
		return nil, fmt.Errorf("the response to a request with the API key %d has no valid header", a.Key)
	}
	return body, nil
}

// AppendHeader appends the header of a Kafka request. It is the inverse of wire.DecodeHeader.
func AppendHeader(dst []byte, h wire.Header) []byte {
	dst = binary.BigEndian.AppendUint16(dst, uint16(h.Key))
	dst = binary.BigEndian.AppendUint16(dst, uint16(h.Version))
	dst = binary.BigEndian.AppendUint32(dst, uint32(h.CorrelationID))
	if h.HasClientID {
		dst = appendString(dst, h.ClientID)
	} else {
		dst = binary.BigEndian.AppendUint16(dst, nullString)
	}
	for i := range wire.APIs {
		if a := &wire.APIs[i]; a.Key == h.Key && h.Version >= a.Flexible {
			return append(dst, 0) // no tagged fields
		}
	}
	return dst
}

// nullString is the length of a string that is null.
const nullString = 0xffff

func appendString(dst []byte, s string) []byte {
	return append(binary.BigEndian.AppendUint16(dst, uint16(len(s))), s...)
}

// KeyOf returns the key of a request, or -1 if the frame is too short.
func KeyOf(frame []byte) int16 {
	if len(frame) < 2 {
		return -1
	}
	return int16(binary.BigEndian.Uint16(frame))
}

// SizeError is the error for a response that is larger than its limit.
type SizeError struct{ Size, Limit uint32 }

func (e *SizeError) Error() string {
	return fmt.Sprintf("a response has %d bytes, and at most %d are read", e.Size, e.Limit)
}

// Exchange sends a request over a connection, and returns the body of the response, which may have
// limit bytes. It blocks, so the caller sets deadlines. It reads nothing beyond the response. The
// error is io.EOF if the other side has closed the connection without a response.
func Exchange(conn io.ReadWriter, api API, body []byte, limit uint32) ([]byte, error) {
	frame := api.Frame(body)
	if _, err := conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(frame))), frame...)); err != nil {
		return nil, err
	}
	var head [4]byte
	if _, err := io.ReadFull(conn, head[:]); err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint32(head[:])
	if size > limit {
		return nil, &SizeError{size, limit}
	}
	var response bytes.Buffer // It grows as the bytes arrive.
	if _, err := io.CopyN(&response, conn, int64(size)); err == io.EOF {
		return nil, io.ErrUnexpectedEOF
	} else if err != nil {
		return nil, err
	}
	return api.Body(response.Bytes())
}
