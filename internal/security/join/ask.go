package join

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/millrace/millrace/internal/security/certs"
)

const (
	// Protocol is the application protocol (ALPN) of a new node.
	Protocol = "millrace-join/1"
	// MaxRequest is the size of the largest request of a new node in bytes. A certificate request has
	// about 20 bytes for each address of the node.
	MaxRequest = 64 << 10

	maxResponse = 1 << 20
	askFor      = 10 * time.Second // time limit for each address
)

// Identity is what a new node gets.
type Identity struct {
	Node    []byte // PEM text: private key, certificate, certificate of the CA
	Trusted []byte // PEM text: certificate of the CA
	Users   []byte // first users of the cluster; empty if the first node does not have the file any more
}

// RefusedError is the response of a node that does not admit this one.
type RefusedError struct{ Reason string }

func (e *RefusedError) Error() string { return e.Reason }

// Ask gets a certificate for this node. hosts are its names and addresses.
func Ask(ctx context.Context, t *Token, hosts []string) (*Identity, error) {
	asked, err := certs.NewRequest(hosts)
	if err != nil {
		return nil, err
	}
	message, err := json.Marshal(request{Secret: t.Secret[:], Request: asked.DER})
	if err != nil {
		return nil, err
	}
	if len(message) > MaxRequest {
		return nil, fmt.Errorf("the request for a certificate has %d bytes, and at most %d are allowed: this machine has %d names and addresses",
			len(message), MaxRequest, len(hosts))
	}
	var failed []error
	for _, address := range t.Addresses {
		a, err := exchange(ctx, t, address, message)
		if err != nil {
			failed = append(failed, fmt.Errorf("%s: %w", address, err))
			continue
		}
		if a.Refused != "" {
			return nil, &RefusedError{a.Refused}
		}
		one := &Identity{Users: a.Users}
		if one.Node, one.Trusted, err = asked.Identity(a.Chain, t.Authority); err != nil {
			return nil, fmt.Errorf("%s: %w", address, err)
		}
		return one, nil
	}
	return nil, errors.Join(failed...)
}

var (
	errOther = errors.New("it belongs to another cluster than the join token")
	errLater = errors.New("it does not admit new nodes: it has no private key of the certificate authority, or an older release of Millrace")
)

// exchange sends the request to one address.
func exchange(ctx context.Context, t *Token, address string, message []byte) (*response, error) {
	ctx, cancel := context.WithTimeout(ctx, askFor)
	defer cancel()
	dialer := tls.Dialer{Config: certs.Pinned(t.Authority, Protocol)}
	conn, err := dialer.DialContext(ctx, "tcp", address)
	switch {
	case errors.Is(err, certs.ErrAuthority):
		return nil, errOther
	case err != nil:
		return nil, err
	}
	defer conn.Close()
	// A server without this protocol ignores it, and would take the secret for a request.
	if conn.(*tls.Conn).ConnectionState().NegotiatedProtocol != Protocol {
		return nil, errLater
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) }) // ends reads and writes
	defer stop()
	body, err := ask(conn, message)
	if ctx.Err() != nil {
		err = ctx.Err()
	}
	if err != nil {
		return nil, err
	}
	a := new(response)
	return a, json.Unmarshal(body, a)
}

// ask sends a frame and returns the next one.
func ask(conn net.Conn, message []byte) ([]byte, error) {
	if _, err := conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(message))), message...)); err != nil {
		return nil, err
	}
	var size [4]byte
	if _, err := io.ReadFull(conn, size[:]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(size[:])
	if n > maxResponse {
		return nil, fmt.Errorf("a response of %d bytes, and at most %d are read", n, maxResponse)
	}
	body := make([]byte, n)
	_, err := io.ReadFull(conn, body)
	return body, err
}
