//go:build linux

package kafkatest

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/wire"
)

// ownClient is the client ID of this package. Faults do not apply to it.
const ownClient = "kafkatest.Cluster"

var errDown = permanent{errors.New("no broker runs: call Restart first")}

// ask sends a request to a broker and waits for the response.
func ask[R kmsg.Response](n *node, req kmsg.Request) (resp R, err error) {
	if n == nil || n.broker == nil {
		return resp, errDown
	}
	conn, err := net.DialTimeout("tcp", n.client.Addr.String(), patience)
	if err != nil {
		return resp, err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(patience)); err != nil {
		return resp, err
	}
	for _, api := range wire.APIs {
		if api.Key == req.Key() && req.GetVersion() < 0 {
			req.SetVersion(min(api.Max, req.MaxVersion()))
		}
	}
	if _, err := conn.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID(ownClient)).AppendRequest(nil, req, 1)); err != nil {
		return resp, err
	}
	var size [4]byte
	if _, err := io.ReadFull(conn, size[:]); err != nil {
		return resp, err
	}
	body := make([]byte, binary.BigEndian.Uint32(size[:]))
	if _, err := io.ReadFull(conn, body); err != nil {
		return resp, err
	}
	body = body[4:] // the correlation ID
	if req.IsFlexible() {
		body = body[1:] // no tags
	}
	resp = req.ResponseKind().(R)
	if err := resp.ReadFrom(body); err != nil {
		return resp, fmt.Errorf("%s: %w", kmsg.NameForKey(req.Key()), err)
	}
	return resp, nil
}

// newest makes ask use the newest version that both sides know.
func newest[Q kmsg.Request](req Q) Q {
	req.SetVersion(-1)
	return req
}

// refused returns the error that a code and a message in a response stand for.
func refused(code int16, message *string) error {
	switch {
	case code == 0:
		return nil
	case message != nil && *message != "":
		return fmt.Errorf("%s: %s", wire.Code(code).String(), *message)
	}
	return wire.Code(code)
}

// up returns the first broker that runs, or nil.
func (k *Cluster) up() *node {
	for _, n := range k.nodes {
		if n.broker != nil {
			return n
		}
	}
	return nil
}

// describe returns a topic as the cluster knows it. Brokers learn of a change one after the other, and the
// next request of a test may go to any of them. So it returns an error until all that run agree.
func (k *Cluster) describe(topic string, create bool) (*kmsg.MetadataResponseTopic, error) {
	t, err := describeOn(k.up(), topic, create)
	if err != nil || len(k.nodes) == 1 {
		return t, err
	}
	sameLeader := func(a, b kmsg.MetadataResponseTopicPartition) bool { return a.Leader == b.Leader }
	for _, n := range k.nodes {
		if n.broker == nil {
			continue
		}
		other, err := describeOn(n, topic, false)
		if err != nil || other.TopicID != t.TopicID || !slices.EqualFunc(other.Partitions, t.Partitions, sameLeader) {
			return t, wire.LeaderNotAvailable
		}
		// A broker shows a new topic just before it serves it.
		if _, err := offsetAt(n, topic, 0, earliest); errors.Is(err, wire.UnknownTopicOrPartition) {
			return t, wire.LeaderNotAvailable
		}
	}
	return t, nil
}

func describeOn(n *node, topic string, create bool) (*kmsg.MetadataResponseTopic, error) {
	q := newest(kmsg.NewPtrMetadataRequest())
	q.AllowAutoTopicCreation = create
	t := kmsg.NewMetadataRequestTopic()
	t.Topic = &topic
	q.Topics = append(q.Topics, t)
	r, err := ask[*kmsg.MetadataResponse](n, q)
	if err != nil {
		return nil, err
	}
	return &r.Topics[0], refused(r.Topics[0].ErrorCode, nil)
}

// leader returns the broker that leads a partition.
func (k *Cluster) leader(p *kmsg.MetadataResponseTopicPartition) (*node, error) {
	if p.Leader < 1 || int(p.Leader) > len(k.nodes) || k.nodes[p.Leader-1].broker == nil {
		return nil, fmt.Errorf("partition %d has no leader: its replicas are on the brokers %v", p.Partition, p.Replicas)
	}
	return k.nodes[p.Leader-1], nil
}
