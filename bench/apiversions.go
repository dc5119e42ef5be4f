package bench

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"time"
)

// apiVersionsTimeout limits the time to connect, and the time to respond to the request.
const apiVersionsTimeout = 10 * time.Second

// apiVersionsRequest is a request for ApiVersions, version 0, as clients send it first.
//
//	| size 4 | API key 2 | version 2 | correlation id 4 | client id: length 2, bytes |
var apiVersionsRequest = func() []byte {
	const name = "millrace-bench"
	p := binary.BigEndian.AppendUint32(nil, 2+2+4+2+uint32(len(name)))
	p = append(p, 0, 18, 0, 0, 0, 0, 0, 1, 0, byte(len(name)))
	return append(p, name...)
}()

// connector opens a connection to a broker, see Setup.Connect. nil is a plain connection.
type connector func(ctx context.Context, address string) (net.Conn, error)

func (c connector) to(ctx context.Context, address string) (net.Conn, error) {
	if c != nil {
		return c(ctx, address)
	}
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

// dialAndAsk opens a connection and waits for the broker to respond to an ApiVersions request. The
// caller closes the connection.
func dialAndAsk(connect connector, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), apiVersionsTimeout)
	defer cancel()
	conn, err := connect.to(ctx, address)
	if err != nil {
		return nil, err
	}
	if err := ask(conn); err != nil {
		conn.Close()
		return nil, fmt.Errorf("ApiVersions of %s: %w", address, err)
	}
	return conn, nil
}

func ask(conn net.Conn) error {
	if err := conn.SetDeadline(time.Now().Add(apiVersionsTimeout)); err != nil {
		return err
	}
	if _, err := conn.Write(apiVersionsRequest); err != nil {
		return err
	}
	var head [10]byte // size, correlation id, error code
	if _, err := io.ReadFull(conn, head[:]); err != nil {
		return err
	}
	size := int64(binary.BigEndian.Uint32(head[:]))
	if id, code := binary.BigEndian.Uint32(head[4:]), int16(binary.BigEndian.Uint16(head[8:])); id != 1 || code != 0 || size < 6 || size > 1<<20 {
		return fmt.Errorf("unexpected response: %d bytes, correlation id %d, error code %d; want id 1 and no error", size, id, code)
	}
	if _, err := io.CopyN(io.Discard, conn, size-6); err != nil {
		return err
	}
	return conn.SetDeadline(time.Time{})
}
