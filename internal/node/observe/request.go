package observe

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/internal/nodecall"
)

// nodecall.Report has Kafka's framing and the header of version 1. ApiVersions lists it
// only for a client that names Software as its own. A client gets the report of the cluster, and
// another node the report of the node that it asks.
//
//	request:   | Query as JSON |
//	response:  | Report as JSON |
const (
	Software    = "millrace-observe"
	MaxQuery    = 4 << 20 // bytes
	MostRecords = 10_000  // largest number of records in one query
	// mostValues limits the memory of a decoded query. A record has four values.
	mostValues = 5 * MostRecords
)

// Request returns the body of the request for a query.
func Request(q *Query) []byte {
	body, _ := json.Marshal(q) // every query has a form in JSON
	return body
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
	if q.Events != nil && !q.Events.Valid() {
		return nil, fmt.Errorf("a query for events has a name above 32 KiB, or more than %d kinds", events.MostKinds)
	}
	return q, nil
}

// DecodeResponse reads the body of a response.
func DecodeResponse(body []byte) (*Report, error) {
	r := new(Report)
	if json.Unmarshal(body, r) != nil {
		return nil, errors.New("the response with the report is not valid")
	}
	return r, nil
}

// Ask sends a query over a connection that is ready for requests.
func Ask(conn io.ReadWriter, q *Query) (*Report, error) {
	response, err := nodecall.Exchange(conn, nodecall.Report, Request(q), math.MaxUint32)
	if err != nil {
		return nil, err
	}
	return DecodeResponse(response)
}
