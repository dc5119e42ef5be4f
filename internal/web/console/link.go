package console

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
)

// links are the connections of one long scan, which read all responses into one buffer. The client
// library allocates each response. The heap of a broker is small, so a search through it would make
// the collector run all the time, and that delays the other clients.
type links struct {
	call     *call
	byBroker map[int]net.Conn
	buffer   []byte
}

// linkFetchVersion is the last version of Fetch with topic names. All releases of Millrace have it.
const linkFetchVersion = 12

// fetch sends a request to a broker. The response is valid until the next call.
func (l *links) fetch(broker int, request *kmsg.FetchRequest) (*kmsg.FetchResponse, error) {
	conn, err := l.connect(broker)
	if err != nil {
		return nil, err
	}
	request.Version = linkFetchVersion
	response := &kmsg.FetchResponse{Version: linkFetchVersion}
	return response, l.exchange(conn, request, response)
}

func (l *links) connect(broker int) (net.Conn, error) {
	if conn := l.byBroker[broker]; conn != nil {
		return conn, nil
	}
	c := l.call
	all, err := c.cluster.ListBrokers(c.ctx)
	if err != nil {
		return nil, err
	}
	for _, b := range all {
		if int(b.NodeID) != broker {
			continue
		}
		conn, err := c.console.view.Dial(c.ctx, c.console.login().Listener, net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port))))
		if err != nil {
			return nil, err
		}
		// The context ends with the call at the latest.
		context.AfterFunc(c.ctx, func() { _ = conn.Close() })
		if mechanism := c.session.saslMechanism(); mechanism != nil {
			if err := l.authenticate(conn, mechanism); err != nil {
				return nil, err
			}
		}
		l.byBroker[broker] = conn
		return conn, nil
	}
	return nil, fmt.Errorf("broker %d is down", broker)
}

func (l *links) authenticate(conn net.Conn, mechanism sasl.Mechanism) error {
	handshake := kmsg.SASLHandshakeResponse{Version: 1}
	if err := l.exchange(conn, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: mechanism.Name()}, &handshake); err != nil {
		return err
	}
	if err := kerr.ErrorForCode(handshake.ErrorCode); err != nil {
		return err
	}
	steps, message, err := mechanism.Authenticate(l.call.ctx, "")
	for done := false; err == nil && (!done || len(message) > 0); {
		response := kmsg.SASLAuthenticateResponse{Version: 1}
		if err = l.exchange(conn, &kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: message}, &response); err == nil {
			err = kerr.ErrorForCode(response.ErrorCode)
		}
		if err != nil || done {
			break
		}
		done, message, err = steps.Challenge(slices.Clone(response.SASLAuthBytes))
	}
	return err
}

// exchange sends a request and reads its response. After an error it closes the connection, whose
// next bytes may belong to that response.
func (l *links) exchange(conn net.Conn, request kmsg.Request, response kmsg.Response) (err error) {
	defer func() {
		if err != nil {
			_ = conn.Close()
		}
	}()
	l.buffer = kmsg.NewRequestFormatter(kmsg.FormatterClientID(clientID)).AppendRequest(l.buffer[:0], request, 0)
	if _, err := conn.Write(l.buffer); err != nil {
		return err
	}
	if _, err := io.ReadFull(conn, l.buffer[:4]); err != nil {
		return err
	}
	size, header := int(binary.BigEndian.Uint32(l.buffer)), 4 // the correlation id
	if response.IsFlexible() {
		header++ // no tagged fields
	}
	if size < header || size > largestResponse {
		return fmt.Errorf("a response has %d bytes, and the limit of the console is %d", size, largestResponse)
	}
	l.buffer = slices.Grow(l.buffer[:0], size)[:size]
	if _, err := io.ReadFull(conn, l.buffer); err != nil {
		return err
	}
	return response.ReadFrom(l.buffer[header:])
}
