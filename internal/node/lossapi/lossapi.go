// Package lossapi has the request with which an operator lists and accepts the lost records of a
// broker. nodecall.Losses has Kafka's framing and the header of version 1, and both bodies are
// JSON. ApiVersions does not list it, and a broker of an earlier release closes the connection.
package lossapi

import (
	"encoding/json"
	"fmt"
	"io"

	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/wire"
)

// MaxPartitions limits the partitions in a request and in a response.
const MaxPartitions = 10_000

// maxBody limits the bytes of a request and of a response.
const maxBody = 16 << 20

// Request asks for the losses of a broker.
type Request struct {
	// Accept names the partitions whose losses are accepted. The response then has only these.
	Accept []Name `json:"accept,omitempty"`
	// Force accepts a loss although the replicas in Partition.Awaited may have the records.
	Force bool `json:"force,omitempty"`
	// ListAccepted also asks for the losses that were accepted earlier.
	ListAccepted bool `json:"list_accepted,omitempty"`
}

// Name identifies a partition.
type Name struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
}

// Response lists the partitions that have lost records which no other replica in sync has.
type Response struct {
	Code       wire.Code   `json:"code,omitempty"`
	Partitions []Partition `json:"partitions"`
	// ListsAccepted confirms Request.ListAccepted, which releases up to 0.6.0 ignore.
	ListsAccepted bool `json:"lists_accepted,omitempty"`
	// Unread counts the replicas whose accepted losses are missing from the list.
	Unread int `json:"unread,omitempty"`
}

// Partition has the losses of one partition.
type Partition struct {
	Name
	Broker int32   `json:"broker"`
	Lost   []Range `json:"lost"`
	// Accepted has the losses that the log has recorded, from its start on.
	Accepted []Accepted `json:"accepted,omitempty"`
	// Transactions may have had their markers among the lost records. Accepting the loss aborts them.
	Transactions []Transaction `json:"transactions,omitempty"`
	// Offline means that the log cannot be opened, so Lost may be incomplete.
	Offline bool   `json:"offline"`
	Error   string `json:"error,omitempty"` // why the loss was not accepted
	// Awaited lists the brokers whose replicas may have the lost records, and have not supplied them yet.
	Awaited []int32 `json:"awaited_brokers,omitempty"`
	// Truncated has the records of this broker that the leader lacks.
	Truncated []Truncated `json:"truncated,omitempty"`
}

// Accepted is a range of offsets whose records an operator has given up.
type Accepted struct {
	Range
	HasMarkers bool `json:"transaction_markers,omitempty"` // in place of lost ones
}

// Truncated is a range of records with the directory of their copy. Path is empty if the replica has
// halted, and still has them in its log.
type Truncated struct {
	Range
	Path string `json:"path,omitempty"`
}

// Transaction identifies a transaction in a partition.
type Transaction struct {
	ProducerID  int64 `json:"producer_id"`
	FirstOffset int64 `json:"first_offset"`
}

func (t Transaction) String() string {
	return fmt.Sprintf("the outcome of the transaction of producer %d from offset %d, which will be aborted", t.ProducerID, t.FirstOffset)
}

// Range is a range of offsets. To is exclusive, or -1 if it is unknown whether records followed From.
type Range struct {
	From int64 `json:"from"`
	To   int64 `json:"to"`
}

func (r Range) String() string {
	if r.To < 0 {
		return fmt.Sprintf("perhaps the last records, from offset %d at the earliest", r.From)
	}
	return fmt.Sprintf("offsets %d to %d", r.From, r.To-1)
}

// DecodeRequest reads the body of a request.
func DecodeRequest(body []byte) (r Request, err error) {
	if len(body) > maxBody {
		return r, fmt.Errorf("the request for losses has %d bytes, and may have %d", len(body), maxBody)
	}
	if err := json.Unmarshal(body, &r); err != nil {
		return r, fmt.Errorf("the request for losses: %w", err)
	}
	if len(r.Accept) > MaxPartitions {
		return r, fmt.Errorf("the request for losses names %d partitions, and may name %d", len(r.Accept), MaxPartitions)
	}
	return r, nil
}

// Append appends the body of a response.
func (r *Response) Append(dst []byte) []byte {
	b, _ := json.Marshal(r) // it has only strings and numbers
	return append(dst, b...)
}

// Ask sends a request over a connection that is ready for requests. The error is a wire.Code if the
// broker has refused it.
func Ask(conn io.ReadWriter, request Request) (*Response, error) {
	body, _ := json.Marshal(request) // it has only strings and numbers
	body, err := nodecall.Exchange(conn, nodecall.Losses, body, maxBody)
	if err != nil {
		return nil, err
	}
	var r Response
	if err := json.Unmarshal(body, &r); err != nil {
		return nil, fmt.Errorf("the response with the losses: %w", err)
	}
	if r.Code != wire.None {
		return nil, r.Code
	}
	return &r, nil
}
