package member

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/millrace/millrace/internal/peer"
)

// streamTimeout limits the time in which another broker turns a connection into a stream.
const streamTimeout = time.Second

// streamTaken is the response to a request for a stream: an empty frame.
var streamTaken = [4]byte{}

// askForStream connects to the controller listener of another node and turns the connection into a
// stream.
func askForStream(address string, dialer *peer.Dialer) (net.Conn, error) {
	conn, err := dialer.Dial(context.Background(), address, streamTimeout, nil)
	if err != nil {
		return nil, err
	}
	ask := binary.BigEndian.AppendUint32(nil, 2)
	ask = binary.BigEndian.AppendUint16(ask, uint16(streamKey))
	var answer [len(streamTaken)]byte
	err = conn.SetDeadline(time.Now().Add(streamTimeout))
	if err == nil {
		_, err = conn.Write(ask)
	}
	if err == nil {
		_, err = io.ReadFull(conn, answer[:])
	}
	if err == nil && answer != streamTaken {
		err = fmt.Errorf("unexpected response to a request for a stream: %x", answer)
	}
	if err == nil {
		err = conn.SetDeadline(time.Time{})
	}
	if err != nil {
		_ = conn.Close()
		return nil, err
	}
	return conn, nil
}
