//go:build linux

package audit

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"reflect"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/wire"
)

var formatter = kmsg.NewRequestFormatter(kmsg.FormatterClientID("audit"))

// conn is a connection to the node. Unlike a client library, it sends each request as it is, without
// splitting or retrying it.
type conn struct {
	tb          *testing.T
	node        *node
	socket      net.Conn
	in          *bufio.Reader
	expected    []wire.Code // the error codes that do not fail a request
	isBystander bool
	// A response of at least discardFrom bytes is not kept or decoded, and counts as empty. 0: no limit.
	discardFrom int
}

// connect returns a connection that has not logged in. It is closed at the end of the test.
func (n *node) connect(t *testing.T) *conn {
	socket, err := net.Dial("tcp", n.saslAddress)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = socket.Close() }) // nothing is left to send
	return &conn{tb: t, node: n, socket: socket, in: bufio.NewReaderSize(socket, 64<<10)}
}

// dial returns a connection of a user whose requests are checked against the ACLs.
func (n *node) dial(t *testing.T) *conn {
	c := n.connect(t)
	c.ask(plainHandshake())
	c.ask(plainLogin())
	return c
}

func plainHandshake() kmsg.Request { return &kmsg.SASLHandshakeRequest{Mechanism: "PLAIN"} }

func plainLogin() kmsg.Request {
	return &kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00" + user + "\x00" + password)}
}

// expect allows some error codes in the further responses.
func (c *conn) expect(codes ...wire.Code) { c.expected = append(c.expected, codes...) }

// exchange pipelines the requests. It returns an error if any part of a response has an unexpected
// error code, because a refused request would pass the audit without doing its work.
func (c *conn) exchange(requests []kmsg.Request) ([]kmsg.Response, error) {
	var frames []byte
	for _, r := range requests {
		r.SetVersion(min(r.MaxVersion(), c.node.versions[r.Key()]))
		frames = append(frames, formatter.AppendRequest(nil, r, 0)...)
		if !c.isBystander {
			c.node.sent.Store(r.Key(), true)
		}
	}
	if err := c.socket.SetDeadline(time.Now().Add(wait.Limit)); err != nil {
		return nil, err
	}
	// The node stops reading while its responses are not read, so both happen at the same time.
	written := make(chan error, 1)
	go func() {
		_, err := c.socket.Write(frames)
		written <- err
	}()
	var responses []kmsg.Response
	var refusal error
	for _, r := range requests {
		response, err := c.receive(r)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", kmsg.NameForKey(r.Key()), err)
		}
		if code := c.unexpectedCode(reflect.ValueOf(response).Elem()); code != 0 {
			refusal = fmt.Errorf("%s: %w in %.500s", kmsg.NameForKey(r.Key()), code, fmt.Sprintf("%+v", response))
		}
		responses = append(responses, response)
	}
	return responses, errors.Join(refusal, <-written)
}

func (c *conn) receive(r kmsg.Request) (kmsg.Response, error) {
	var length [4]byte
	if _, err := io.ReadFull(c.in, length[:]); err != nil {
		return nil, err
	}
	frameSize := int(binary.BigEndian.Uint32(length[:]))
	response := r.ResponseKind()
	if c.discardFrom > 0 && frameSize >= c.discardFrom {
		_, err := c.in.Discard(frameSize)
		return response, err
	}
	frame := make([]byte, frameSize)
	if _, err := io.ReadFull(c.in, frame); err != nil {
		return nil, err
	}
	headerSize := 4 // the correlation id
	if response.IsFlexible() && r.Key() != wire.KeyApiVersions {
		headerSize++ // an empty list of tagged fields
	}
	return response, response.ReadFrom(frame[headerSize:])
}

// unexpectedCode returns the first unexpected error code in a part of a response, or 0.
func (c *conn) unexpectedCode(v reflect.Value) wire.Code {
	switch {
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Struct:
		for i := range v.Len() {
			if code := c.unexpectedCode(v.Index(i)); code != 0 {
				return code
			}
		}
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			code := c.unexpectedCode(v.Field(i))
			if v.Field(i).Kind() == reflect.Int16 && slices.Contains(errorFields, v.Type().Field(i).Name) {
				code = wire.Code(v.Field(i).Int())
			}
			if code != 0 && !slices.Contains(c.expected, code) {
				return code
			}
		}
	}
	return 0
}

var errorFields = []string{"ErrorCode", "AcknowledgeErrorCode"}

func (c *conn) askAll(requests []kmsg.Request) []kmsg.Response {
	c.tb.Helper()
	responses, err := c.exchange(requests)
	if err != nil {
		c.tb.Fatal(err)
	}
	return responses
}

func (c *conn) ask(r kmsg.Request) kmsg.Response {
	c.tb.Helper()
	return c.askAll([]kmsg.Request{r})[0]
}

func ask[T kmsg.Response](c *conn, r kmsg.Request) T {
	c.tb.Helper()
	return c.ask(r).(T)
}

// askUntilAccepted repeats the requests while their leaders or coordinators are not ready.
func (c *conn) askUntilAccepted(requests ...kmsg.Request) (responses []kmsg.Response) {
	c.tb.Helper()
	wait.ForNoError(c.tb, "the node to accept a request", func() (err error) {
		responses, err = c.exchange(requests)
		return err
	})
	return responses
}

// crowd is many clients that send at the same time.
type crowd []*conn

func (r *round) crowd(clients int) crowd {
	return times(clients, func(int) *conn { return r.dial(r.t) })
}

// ask sends one request of each client, and returns the responses.
func (all crowd) ask(request func(client int) kmsg.Request) []kmsg.Response {
	responses := make([][]kmsg.Response, len(all))
	errs := make([]error, len(all))
	var running sync.WaitGroup
	for i, c := range all {
		requests := []kmsg.Request{request(i)}
		running.Go(func() { responses[i], errs[i] = c.exchange(requests) })
	}
	running.Wait()
	for _, err := range errs {
		if err != nil {
			all[0].tb.Fatal(err)
		}
	}
	return slices.Concat(responses...)
}
