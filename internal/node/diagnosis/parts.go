package diagnosis

import (
	"encoding/binary"
	"time"
)

// Nodes exchange the types of this file as JSON, so the names of the fields must stay. Times are
// ages at the moment of the report, so the clocks of the nodes need not agree.

// Role is the kind of requests that a row is about. One client may have both roles.
type Role uint8

// The roles.
const (
	Producer Role = iota // Produce
	Consumer             // Fetch and ShareFetch
	NumRoles
)

func (r Role) String() string {
	if r == Producer {
		return "producer"
	}
	return "consumer"
}

// Client identifies a client on all nodes. Only telemetry requests have the id of an instance.
type Client struct {
	ID        string `json:"id"` // the first 64 bytes of client.id
	Principal string `json:"principal"`
	Host      string `json:"host"`
}

// Part is what one node knows about clients.
type Part struct {
	Node     int32      `json:"node"`
	Pushes   []Push     `json:"pushes,omitempty"`
	Requests []Requests `json:"requests,omitempty"`
	Pauses   []Pause    `json:"pauses,omitempty"`
	// StepLength is the time of a Step. The newest step has begun StepAge ago.
	StepLength time.Duration `json:"step_length_ns"`
	StepAge    time.Duration `json:"step_age_ns"`
}

// Push is the newest push of one instance to one node.
type Push struct {
	Client
	Instance string        `json:"instance"`
	Software string        `json:"software"` // name, blank, version
	Age      time.Duration `json:"age_ns"`
	Interval time.Duration `json:"interval_ns"`
	Closed   bool          `json:"closed,omitempty"` // the client has said that this push is its last
	Values
}

// Values are the means that a client has pushed. nil is a value that the push did not have.
type Values struct {
	Queue        *time.Duration `json:"queue_ns,omitempty"`
	BatchBytes   *float64       `json:"batch_bytes,omitempty"`
	Retries      *float64       `json:"retries,omitempty"` // records per second
	BetweenPolls *time.Duration `json:"between_polls_ns,omitempty"`
	PollIdle     *float64       `json:"poll_idle,omitempty"` // poll.idle.ratio.avg
	// Latencies has the latencies of each role, with each node once.
	Latencies [NumRoles][]Latency `json:"latencies"`
}

// Latency is the mean time of a client's requests to one broker.
type Latency struct {
	Node int32         `json:"node"` // a node id, or AllNodes
	Mean time.Duration `json:"mean_ns"`
}

// AllNodes is the Node of a latency that covers the requests to all brokers.
const AllNodes = -1

// Requests has the recent requests of a client to one node.
type Requests struct {
	Client
	Role Role `json:"role"`
	// Steps has the four fields of each Step as varints, with times in µs. The newest step is
	// first.
	Steps []byte `json:"steps"`
}

// Step has the sums of the requests that have ended during Part.StepLength.
type Step struct {
	Count    int64
	Total    time.Duration // time from the read of a request until the kernel has its response
	Wait     time.Duration // the part of Total in which fetches have waited for records
	Throttle time.Duration // delays by quotas, which follow the responses
}

// Add adds the requests of another step.
func (s *Step) Add(other Step) {
	s.Count = s.Count + other.Count
	s.Total = s.Total + other.Total
	s.Wait = s.Wait + other.Wait
	s.Throttle = s.Throttle + other.Throttle
}

// Append appends the step in the form of Requests.Steps.
func (s Step) Append(dst []byte) []byte {
	for _, n := range [...]int64{s.Count, s.Total.Microseconds(), s.Wait.Microseconds(), s.Throttle.Microseconds()} {
		dst = binary.AppendUvarint(dst, uint64(n))
	}
	return dst
}

// steps unpacks the steps. It stops where the bytes are not valid.
func (r *Requests) steps() (steps []Step) {
	for rest := r.Steps; ; {
		var fields [4]int64
		for i := range fields {
			n, size := binary.Uvarint(rest)
			if size <= 0 {
				return steps
			}
			fields[i], rest = int64(n), rest[size:]
		}
		const µs = time.Microsecond
		steps = append(steps, Step{fields[0], time.Duration(fields[1]) * µs, time.Duration(fields[2]) * µs, time.Duration(fields[3]) * µs})
	}
}

// Pause is a time in which the process of a node did not run.
type Pause struct {
	Age    time.Duration `json:"age_ns"` // time since the pause began
	Length time.Duration `json:"length_ns"`
}
