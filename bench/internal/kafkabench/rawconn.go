//go:build linux

package main

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// rawVersions has the version of each request of a rawConn. All of them are flexible, and name topics
// instead of their ids.
var rawVersions = map[kmsg.Key]int16{
	kmsg.Produce: 11, kmsg.Fetch: 12, kmsg.ListOffsets: 7, kmsg.Metadata: 12, kmsg.OffsetFetch: 8, kmsg.DescribeGroups: 5,
	kmsg.ListGroups: 4, kmsg.CreateTopics: 7, kmsg.DeleteTopics: 5, kmsg.DescribeConfigs: 4, kmsg.DescribeLogDirs: 4,
}

// frame is an encoded request.
type frame struct {
	request     kmsg.Request
	bytes       []byte
	minResponse int // a response with fewer bytes is a refusal
}

func encode(request kmsg.Request, minResponse int) frame {
	request.SetVersion(rawVersions[kmsg.Key(request.Key())])
	return frame{request, kmsg.NewRequestFormatter(kmsg.FormatterClientID("neighbour")).AppendRequest(nil, request, 0), minResponse}
}

// rawConn sends requests that were encoded in advance, and does not decode large responses. A client
// library would take CPU time from the measured client, which runs in the same process.
type rawConn struct {
	address string
	socket  net.Conn // nil before the first request
	in      *bufio.Reader
	body    []byte // the last response of request
}

// send returns the size of the response, which the caller must then read.
func (c *rawConn) send(f frame) (size int, err error) {
	if c.socket == nil {
		if c.socket, err = net.Dial("tcp", c.address); err != nil {
			return 0, err
		}
		c.in = bufio.NewReaderSize(c.socket, 256<<10)
	}
	if err := c.socket.SetDeadline(time.Now().Add(requestTimeoutMs * time.Millisecond)); err != nil {
		return 0, err
	}
	if _, err := c.socket.Write(f.bytes); err != nil {
		return 0, err
	}
	var length uint32
	err = binary.Read(c.in, binary.BigEndian, &length)
	return int(length), err
}

// discardResponses sends one request after the other, and checks only the sizes of the responses.
func (c *rawConn) discardResponses(frames ...frame) error {
	for _, f := range frames {
		size, err := c.send(f)
		if err != nil {
			return err
		}
		if _, err := c.in.Discard(size); err != nil {
			return err
		}
		if size < f.minResponse {
			return fmt.Errorf("the response to %s has %d bytes, and should have at least %d", kmsg.NameForKey(f.request.Key()), size, f.minResponse)
		}
	}
	return nil
}

// request returns the decoded response, whose bytes are valid until the next request.
func (c *rawConn) request(f frame) (kmsg.Response, error) {
	size, err := c.send(f)
	if err != nil {
		return nil, err
	}
	const headerSize = 5 // the correlation id, and an empty list of tagged fields
	size = max(size, headerSize)
	c.body = slices.Grow(c.body[:0], size)[:size]
	if _, err := io.ReadFull(c.in, c.body); err != nil {
		return nil, err
	}
	response := f.request.ResponseKind()
	return response, response.ReadFrom(c.body[headerSize:])
}

// change sends Produce, CreateTopics or DeleteTopics, and returns the errors in the response.
func (c *rawConn) change(f frame) error {
	response, err := c.request(f)
	errs := []error{err}
	switch response := response.(type) {
	case *kmsg.ProduceResponse:
		for _, t := range response.Topics {
			for _, p := range t.Partitions {
				errs = append(errs, kerr.ErrorForCode(p.ErrorCode))
			}
		}
	case *kmsg.CreateTopicsResponse:
		for _, t := range response.Topics {
			errs = append(errs, kerr.ErrorForCode(t.ErrorCode))
		}
	case *kmsg.DeleteTopicsResponse:
		for _, t := range response.Topics {
			errs = append(errs, kerr.ErrorForCode(t.ErrorCode))
		}
	}
	return errors.Join(errs...)
}

func (c *rawConn) close() {
	if c.socket != nil {
		_ = c.socket.Close() // every request has had its response
	}
}
