package sasl

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/nodecall"
)

// LoginError is the refusal of a login by a server.
type LoginError struct {
	Code    int16    // Kafka's error code
	Message string   // message of the server; may be empty
	Offered []string // mechanisms that the server offers, if it does not have the requested one
}

func (e *LoginError) Error() string {
	switch {
	case e.Code == unsupportedMechanism:
		return "the server offers other mechanisms: " + strings.Join(e.Offered, ", ")
	case e.Code == illegalState:
		return "the server expects no login on this listener"
	case e.Message != "":
		return e.Message
	}
	return fmt.Sprintf("the server refused the login with error %d", e.Code)
}

// NoLogin reports whether the listener has no SASL.
func (e *LoginError) NoLogin() bool { return e.Code == illegalState }

// Error codes of Kafka.
const (
	unsupportedMechanism = 33
	illegalState         = 34
)

// Login logs in at a Kafka broker, on a connection that has not been used yet. It blocks; the caller
// sets deadlines.
func Login(conn io.ReadWriter, c Client) error {
	_, err := BeginSession(conn, c)
	return err
}

// BeginSession is Login with the time after which the broker ends the session. 0 means no limit.
func BeginSession(conn io.ReadWriter, c Client) (lifetime time.Duration, err error) {
	if _, err := handshake(conn, c.Mechanism()); err != nil {
		return 0, err
	}
	message, err := c.Step(nil)
	for err == nil {
		response, lifetime, refused := authenticate(conn, message)
		if refused != nil {
			return 0, refused
		}
		if message, err = c.Step(response); err == nil && c.Done() {
			return lifetime, nil
		}
	}
	return 0, err
}

// Offered returns the mechanisms that a broker offers. It returns an error if the listener has no
// SASL. The connection cannot be used afterwards.
func Offered(conn io.ReadWriter) ([]string, error) {
	offered, err := handshake(conn, "?") // no mechanism has this name
	if refused := (*LoginError)(nil); errors.As(err, &refused) && refused.Code == unsupportedMechanism {
		return refused.Offered, nil
	}
	return offered, err
}

func handshake(conn io.ReadWriter, mechanism string) ([]string, error) {
	r, err := exchange(conn, nodecall.SaslHandshake, append(binary.BigEndian.AppendUint16(nil, uint16(len(mechanism))), mechanism...))
	if err != nil {
		return nil, err
	}
	code := r.int16()
	var offered []string
	for n := r.int32(); n > 0 && r.err == nil; n-- {
		offered = append(offered, string(r.take(int(r.int16()))))
	}
	if r.err == nil && code != 0 {
		return nil, &LoginError{Code: code, Offered: offered}
	}
	return offered, r.err
}

func authenticate(conn io.ReadWriter, message []byte) (response []byte, lifetime time.Duration, err error) {
	r, err := exchange(conn, nodecall.SaslAuthenticate, append(binary.BigEndian.AppendUint32(nil, uint32(len(message))), message...))
	if err != nil {
		return nil, 0, err
	}
	code, text := r.int16(), ""
	if n := r.int16(); n > 0 {
		text = string(r.take(int(n)))
	}
	response = r.take(int(r.int32()))
	if r.err == nil && code != 0 {
		return nil, 0, &LoginError{Code: code, Message: text}
	}
	if len(r.b) >= 8 {
		lifetime = time.Duration(min(binary.BigEndian.Uint64(r.b), math.MaxInt64/uint64(time.Millisecond))) * time.Millisecond
	}
	return response, lifetime, r.err
}

// maxResponse is the largest response of a server in bytes.
const maxResponse = 1 << 20

// exchange sends a request and returns the body of its response.
func exchange(conn io.ReadWriter, api nodecall.API, body []byte) (*reader, error) {
	response, err := nodecall.Exchange(conn, api, body, maxResponse)
	if large, ok := errors.AsType[*nodecall.SizeError](err); ok {
		return nil, fmt.Errorf("the response has a size of %d bytes, so the server does not speak Kafka's protocol here", large.Size)
	}
	return &reader{b: response}, err
}

// reader reads the fields of a response and keeps its first error.
type reader struct {
	b   []byte
	err error
}

func (r *reader) take(n int) []byte {
	if n < 0 || n > len(r.b) {
		r.err, r.b = errors.New("the response of the server is too short"), nil
		return nil
	}
	p := r.b[:n]
	r.b = r.b[n:]
	return p
}

func (r *reader) int16() int16 {
	if p := r.take(2); p != nil {
		return int16(binary.BigEndian.Uint16(p))
	}
	return 0
}

func (r *reader) int32() int32 {
	if p := r.take(4); p != nil {
		return int32(binary.BigEndian.Uint32(p))
	}
	return 0
}
