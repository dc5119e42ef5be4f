// Package backupapi has the request with which a backup reads the complete metadata of a cluster.
// Kafka's APIs cannot replace it, because they return neither credentials nor passwords in settings.
//
// nodecall.Backup has Kafka's framing and the header of version 1. ApiVersions does not list it.
//
//	request:   | known index 8 | pause in ms 4 (optional) |
//	response:  | error code 2 | index 8 | redacted 1 | snapshot of the image |
//
// The response has no snapshot if the index of the node's image is not above the known one.
//
// With the field pause, the node ends no transaction for that time. 0 ends such a pause. A node of
// an earlier release closes the connection instead.
package backupapi

import (
	"encoding/binary"
	"errors"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

const (
	requestSize  = 8
	pauseSize    = 4
	responseHead = 2 + 8 + 1
)

// MaxPause limits a pause of transactions. It is far below the request time-outs of clients.
const MaxPause = 5 * time.Second

// Request is a decoded request.
type Request struct {
	Known  int64 // index of the newest image that the client has
	Pauses bool  // the request has the field Pause
	Pause  time.Duration
}

// Response is the metadata of a cluster as one node knows it.
type Response struct {
	Index    int64 // index of the node's image
	Redacted bool  // the snapshot lacks secrets that the cluster has
	Snapshot []byte
}

// DecodeRequest reads the body of a request.
func DecodeRequest(body []byte) (r Request, err error) {
	if r.Pauses = len(body) == requestSize+pauseSize; r.Pauses {
		r.Pause = time.Duration(binary.BigEndian.Uint32(body[requestSize:])) * time.Millisecond
	} else if len(body) != requestSize {
		return r, errors.New("the request for the metadata of a backup must have 8 or 12 bytes")
	}
	if r.Pause > MaxPause {
		return r, errors.New("a backup may pause transactions for at most " + MaxPause.String())
	}
	r.Known = int64(binary.BigEndian.Uint64(body))
	return r, nil
}

// AppendRefusal appends the response for a client that is not a super user.
func AppendRefusal(dst []byte) []byte { return appendHead(dst, wire.ClusterAuthorizationFailed, -1, 0) }

// AppendResponse appends the response with an image. Unless secrets is set, it leaves out the
// credentials of users and the passwords in settings.
func AppendResponse(dst []byte, im *meta.Image, known int64, secrets bool) []byte {
	if im.Index() <= known {
		return appendHead(dst, wire.None, im.Index(), 0)
	}
	if secrets {
		return im.AppendSnapshot(appendHead(dst, wire.None, im.Index(), 0))
	}
	// The remembered responses were meant for other clients, and a restore does not need them.
	records := slices.DeleteFunc(im.Records(), func(r meta.Record) bool {
		_, isResponse := r.(meta.ForwardedRecord)
		return isResponse
	})
	redacted := byte(0)
	if slices.ContainsFunc(records, isSecret) {
		redacted = 1
	}
	public, err := meta.Empty().Apply(slices.DeleteFunc(records, isSecret), 0)
	if err != nil {
		return appendHead(dst, wire.UnknownServerError, -1, 0)
	}
	return public.AppendSnapshot(appendHead(dst, wire.None, im.Index(), redacted))
}

func appendHead(dst []byte, code wire.Code, index int64, redacted byte) []byte {
	dst = binary.BigEndian.AppendUint16(dst, uint16(code))
	return append(binary.BigEndian.AppendUint64(dst, uint64(index)), redacted)
}

// isSecret reports whether Kafka's APIs hide the content of a record. They also hide the values of
// unknown broker settings.
func isSecret(r meta.Record) bool {
	switch r := r.(type) {
	case meta.ScramCredentialRecord, meta.ScramSecretRecord:
		return true
	case meta.TokenRecord: // with its digest a client could try keys
		return true
	case meta.ConfigRecord:
		if r.Resource.Type != meta.BrokerResource {
			return false
		}
		_, _, known := config.ListSetting(false, r.Name)
		return !known || slices.ContainsFunc(config.Broker, func(s config.Setting) bool {
			return s.Type == config.Password && strings.HasSuffix(r.Name, s.Name)
		})
	}
	return false
}

// Ask sends the request over a connection that is ready for requests. The error is a wire.Code if
// the node has refused it, and io.EOF if the node has closed the connection without a response.
func Ask(conn io.ReadWriter, known int64) (*Response, error) {
	return exchange(conn, binary.BigEndian.AppendUint64(nil, uint64(known)))
}

// Pause makes a node end no transaction for a time up to MaxPause. Its errors are those of Ask.
func Pause(conn io.ReadWriter, d time.Duration) error {
	body := binary.BigEndian.AppendUint64(nil, math.MaxInt64) // no image is newer
	_, err := exchange(conn, binary.BigEndian.AppendUint32(body, uint32(d.Milliseconds())))
	return err
}

func exchange(conn io.ReadWriter, body []byte) (*Response, error) {
	b, err := nodecall.Exchange(conn, nodecall.Backup, body, math.MaxUint32)
	if err != nil {
		return nil, err
	}
	if len(b) < responseHead {
		return nil, errors.New("the response with the metadata is not valid")
	}
	if code := wire.Code(binary.BigEndian.Uint16(b)); code != wire.None {
		return nil, code
	}
	return &Response{Index: int64(binary.BigEndian.Uint64(b[2:])), Redacted: b[10] != 0, Snapshot: b[responseHead:]}, nil
}
