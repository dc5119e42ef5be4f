package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// errRejected is returned for a response with an error code, for example from a node that is not
// the leader.
var errRejected = errors.New("request rejected")

// probeInterval is the pause after each response.
const probeInterval = 2 * time.Millisecond

// probe sends a record of 100 bytes with acks=all, or a commit, to every node at the same time. It
// uses plain connections with one request in flight, and notes the time of each acknowledgement. It
// needs no metadata and no client timeouts, so it measures only the reaction of the cluster.
type probe struct {
	req   kmsg.Request
	frame []byte // the encoded request

	mu   sync.Mutex
	last [nodes]time.Time // last acknowledgement of each node
	gap  *gap             // current measurement
	done sync.WaitGroup
}

// gap is the time between the acknowledgements of two leaders.
type gap struct {
	old int
	// time of the event or of the old leader's last acknowledgement, whichever is later
	from      time.Time
	to        time.Time     // first acknowledgement of another node
	responded chan struct{} // closed when to is set
}

// startGap starts a measurement.
func (p *probe) startGap(old int) *gap {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.gap = &gap{old: old, from: time.Now(), responded: make(chan struct{})}
	return p.gap
}

func (p *probe) acknowledged(i int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	p.last[i] = now
	switch g := p.gap; {
	case g == nil || !g.to.IsZero():
	case i == g.old:
		g.from = now
	default:
		g.to = now
		close(g.responded)
	}
}

// length waits until another node acknowledges, and returns the length of the gap.
func (g *gap) length(limit time.Duration) (time.Duration, error) {
	select {
	case <-g.responded:
		return g.to.Sub(g.from), nil
	case <-time.After(limit):
		return 0, fmt.Errorf("no other node than %d acknowledged within %s", g.old+1, limit)
	}
}

func startProbe(ctx context.Context, addresses []string, req kmsg.Request) *probe {
	p := &probe{req: req, frame: kmsg.NewRequestFormatter(kmsg.FormatterClientID("probe")).AppendRequest(nil, req, 1)}
	for i, addr := range addresses {
		p.done.Go(func() {
			for ctx.Err() == nil {
				p.runConnection(ctx, i, addr)
				time.Sleep(probeInterval)
			}
		})
	}
	return p
}

// runConnection sends requests over one connection until it fails.
func (p *probe) runConnection(ctx context.Context, i int, addr string) {
	conn, err := net.DialTimeout("tcp", addr, time.Second)
	if err != nil {
		return
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	for ctx.Err() == nil {
		if _, err := conn.Write(p.frame); err != nil {
			return
		}
		if err := p.readResponse(conn); err == nil {
			p.acknowledged(i)
		} else if !errors.Is(err, errRejected) {
			return
		}
		time.Sleep(probeInterval)
	}
}

// Both brokers support these versions, which identify topics by name.
const produceVersion, commitVersion = 7, 7

// oneProduce returns a request that appends one record.
func oneProduce(topic string) kmsg.Request {
	req := kmsg.NewPtrProduceRequest()
	req.Version = produceVersion
	req.Acks = -1
	req.TimeoutMillis = 30_000
	t := kmsg.NewProduceRequestTopic()
	part := kmsg.NewProduceRequestTopicPartition()
	part.Records = oneRecord()
	t.Topic, t.Partitions = topic, append(t.Partitions, part)
	req.Topics = append(req.Topics, t)
	return req
}

// oneCommit returns a request that commits an offset for a group without members.
func oneCommit(topic string) kmsg.Request {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Version, req.Group = commitVersion, "probe"
	t := kmsg.NewOffsetCommitRequestTopic()
	t.Topic, t.Partitions = topic, append(t.Partitions, kmsg.NewOffsetCommitRequestTopicPartition())
	req.Topics = append(req.Topics, t)
	return req
}

// oneRecord returns a batch with one record of 100 bytes and without a producer id.
func oneRecord() []byte {
	record := []byte{0, 0, 0, 1} // attributes, timestamp delta, offset delta, null key
	record = binary.AppendVarint(record, 100)
	record = append(append(record, make([]byte, 100)...), 0) // number of headers
	body := append(binary.AppendVarint(nil, int64(len(record))), record...)
	b := make([]byte, headSize, headSize+len(body))
	binary.BigEndian.PutUint32(b[12:], ^uint32(0)) // leader epoch
	b[16] = 2
	now := uint64(time.Now().UnixMilli())
	binary.BigEndian.PutUint64(b[27:], now)
	binary.BigEndian.PutUint64(b[35:], now)
	for i := 43; i < 57; i++ {
		b[i] = 0xff // producer id, producer epoch, first sequence
	}
	binary.BigEndian.PutUint32(b[57:], 1)
	b = append(b, body...)
	binary.BigEndian.PutUint32(b[lengthAt:], uint32(len(b)-lengthFrom))
	binary.BigEndian.PutUint32(b[crcAt:], crc32.Checksum(b[crcFrom:], castagnoli))
	return b
}

// readResponse reads a response. It returns errRejected if the response has an error code.
func (p *probe) readResponse(r io.Reader) error {
	var size [4]byte
	if _, err := io.ReadFull(r, size[:]); err != nil {
		return err
	}
	b := make([]byte, min(binary.BigEndian.Uint32(size[:]), 1<<20))
	if _, err := io.ReadFull(r, b); err != nil {
		return err
	}
	resp := p.req.ResponseKind()
	resp.SetVersion(p.req.GetVersion())
	if len(b) < 4 {
		return io.ErrUnexpectedEOF
	}
	if err := resp.ReadFrom(b[4:]); err != nil {
		return err
	}
	code := int16(-1)
	switch r := resp.(type) {
	case *kmsg.ProduceResponse:
		if len(r.Topics) == 1 && len(r.Topics[0].Partitions) == 1 {
			code = r.Topics[0].Partitions[0].ErrorCode
		}
	case *kmsg.OffsetCommitResponse:
		if len(r.Topics) == 1 && len(r.Topics[0].Partitions) == 1 {
			code = r.Topics[0].Partitions[0].ErrorCode
		}
	}
	if code != 0 {
		return errRejected
	}
	return nil
}
