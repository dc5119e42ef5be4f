package observe

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

// The request for a report has Kafka's framing and the header of version 1. ApiVersions lists it
// only for a client that names Software as its own. A client gets the report of the cluster, and
// another node the report of the node that it asks.
//
//	request:   | Query as JSON |
//	response:  | Report as JSON |
const (
	Key         = 32002 // far above Kafka's keys; the only version is 0
	Software    = "millrace-observe"
	MaxQuery    = 4 << 20 // bytes
	MostRecords = 10_000  // in one query
	// mostValues limits the memory of a decoded query. A record has four values.
	mostValues = 5 * MostRecords
)

// Request returns the payload of the frame for a query.
func Request(q *Query) []byte {
	b := binary.BigEndian.AppendUint16(nil, Key)
	b = append(b, 0, 0, 0, 0, 0, 0, 0xff, 0xff) // version 0, correlation ID 0, no client ID
	body, _ := json.Marshal(q)                  // every query has a form in JSON
	return append(b, body...)
}

// DecodeQuery reads the body of a request.
func DecodeQuery(body []byte) (*Query, error) {
	if len(body) > MaxQuery {
		return nil, fmt.Errorf("a query for a report has %d bytes: the limit is %d", len(body), MaxQuery)
	}
	if n := bytes.Count(body, []byte(",")); n > mostValues {
		return nil, fmt.Errorf("a query for a report has %d commas: the limit is %d", n, mostValues)
	}
	q := new(Query)
	if err := json.Unmarshal(body, q); err != nil {
		return nil, fmt.Errorf("a query for a report is not valid: %w", err)
	}
	if len(q.Records) > MostRecords {
		return nil, fmt.Errorf("a query for a report names %d records: the limit is %d", len(q.Records), MostRecords)
	}
	return q, nil
}

// DecodeResponse reads the payload of a response.
func DecodeResponse(payload []byte) (*Report, error) {
	const header = 4 // the correlation ID
	r := new(Report)
	if len(payload) < header || json.Unmarshal(payload[header:], r) != nil {
		return nil, errors.New("the response with the report is not valid")
	}
	return r, nil
}

// Ask sends a query over a connection that is ready for requests.
func Ask(conn io.ReadWriter, q *Query) (*Report, error) {
	request := Request(q)
	if _, err := conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(request))), request...)); err != nil {
		return nil, err
	}
	var size [4]byte
	if _, err := io.ReadFull(conn, size[:]); err != nil {
		return nil, err
	}
	var response bytes.Buffer // grows as the bytes arrive
	if _, err := io.CopyN(&response, conn, int64(binary.BigEndian.Uint32(size[:]))); err == io.EOF {
		return nil, io.ErrUnexpectedEOF
	} else if err != nil {
		return nil, err
	}
	return DecodeResponse(response.Bytes())
}
