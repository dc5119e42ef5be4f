package e2e

import (
	"encoding/binary"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// meddler is a proxy in front of a broker, which advertises the address of the proxy. It changes
// one Produce request and forwards everything else unchanged.
type meddler struct {
	address string // address for clients
	broker  string
	fault   fault // nil: none
	after   int64 // number of Produce requests to forward first

	produced atomic.Int64
	mu       sync.Mutex
	done     bool // the fault was injected
}

// fault changes the first request for which this is possible. It may modify the frame, to which req
// refers. It returns how the proxy continues with the request.
type fault func(req *wire.ProduceRequest) fate

type fate int

const (
	unfit fate = iota // no change was possible: try the next request
	passed
	swallowed // not sent to the broker, but acknowledged to the client
	repeated  // sent to the broker twice
)

// answer describes the response to one request, in the order of the requests.
type answer struct {
	made []byte // response made by the proxy; nil: the next one of the broker
	drop bool   // do not forward the broker's response
}

// newMeddler starts a proxy and its broker.
func newMeddler(t *testing.T, f fault, after int64) *meddler {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	m := &meddler{address: listener.Addr().String(), fault: f, after: after}
	var serving sync.WaitGroup
	t.Cleanup(func() {
		listener.Close()
		serving.Wait()
	})
	m.broker = start(t, t.TempDir(), 0, "advertised.listeners=PLAINTEXT://"+m.address).Kafka
	serving.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			serving.Go(func() { m.serve(client, &serving) })
		}
	})
	return m
}

func (m *meddler) serve(client net.Conn, serving *sync.WaitGroup) {
	defer client.Close()
	upstream, err := net.Dial("tcp", m.broker)
	if err != nil {
		return
	}
	defer upstream.Close()
	answers := make(chan answer, 10_000)
	defer close(answers)
	serving.Go(func() {
		defer client.Close()
		defer upstream.Close()
		var frame []byte
		for a := range answers {
			out := a.made
			if out == nil {
				if frame, err = nextFrame(upstream, frame); err != nil {
					break
				}
				out = frame
			}
			if a.drop {
				continue
			}
			if _, err := client.Write(out); err != nil {
				break
			}
		}
		for range answers { // discard the remaining answers
		}
	})
	var frame []byte
	for {
		if frame, err = nextFrame(client, frame); err != nil {
			return
		}
		what, made := m.look(frame[4:])
		if what != swallowed {
			if _, err := upstream.Write(frame); err != nil {
				return
			}
		}
		answers <- answer{made: made}
		if what == repeated {
			if _, err := upstream.Write(frame); err != nil {
				return
			}
			answers <- answer{drop: true}
		}
	}
}

// nextFrame returns a frame with its size field.
func nextFrame(r io.Reader, buf []byte) ([]byte, error) {
	var size [4]byte
	if _, err := io.ReadFull(r, size[:]); err != nil {
		return nil, err
	}
	buf = append(append(buf[:0], size[:]...), make([]byte, binary.BigEndian.Uint32(size[:]))...)
	_, err := io.ReadFull(r, buf[4:])
	return buf, err
}

// look injects the fault if it is due. It returns the response for a request that the broker does
// not receive.
func (m *meddler) look(frame []byte) (what fate, made []byte) {
	header, body, err := wire.DecodeHeader(frame)
	if err != nil || header.Key != wire.KeyProduce || m.fault == nil || m.produced.Add(1) <= m.after {
		return passed, nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	var req wire.ProduceRequest
	if m.done || req.Decode(header.Version, body) != nil {
		return passed, nil
	}
	if what = m.fault(&req); what == unfit {
		return passed, nil
	}
	m.done = true
	if what == swallowed {
		made = acknowledge(header, &req)
	}
	return what, made
}

// meddled reports whether the fault was injected.
func (m *meddler) meddled() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.done
}

func acknowledge(header wire.Header, req *wire.ProduceRequest) []byte {
	var response wire.ProduceResponse
	response.Default()
	for _, topic := range req.Topics {
		t := response.AddTopic()
		t.Name, t.TopicID = topic.Name, topic.TopicID
		for _, partition := range topic.Partitions {
			t.AddPartition().Index = partition.Index
		}
	}
	p := wire.AppendResponseHeader(make([]byte, 4), header.Key, header.Version, header.CorrelationID)
	p = response.Append(header.Version, p)
	binary.BigEndian.PutUint32(p, uint32(len(p)-4))
	return p
}

// batchOf returns the only batch of the request if it has enough records.
func batchOf(req *wire.ProduceRequest, records int32) (record.Batch, bool) {
	if len(req.Topics) != 1 || len(req.Topics[0].Partitions) != 1 {
		return nil, false
	}
	b, rest, err := record.Next(req.Topics[0].Partitions[0].Records)
	return b, err == nil && len(rest) == 0 && b.Count() >= records && b.Codec() == record.None
}

// recordsOf returns the records of a batch. Their keys and values refer to the batch.
func recordsOf(b record.Batch) (records []record.Record) {
	it := record.NewIterator(b, record.Limits{})
	defer it.Close()
	for it.Next() {
		records = append(records, it.Record())
	}
	return records
}

// sum corrects the checksum after a change, because the test is about the change itself.
func sum(b record.Batch) { binary.BigEndian.PutUint32(b[17:], record.CRC32C(b[21:])) }
