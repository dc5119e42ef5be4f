package broker

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/sleep"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// patience limits the wait for one response or one stop. It is shorter than the time-outs of the
// broker that would end such a wait for another reason. Longer sequences have wait.Limit.
const patience = 20 * time.Second

// Most tests wait for disks and timers, so more of them run at a time than there are processors. A
// test without t.Parallel measures or changes the whole process, or says why it runs alone.
func TestMain(m *testing.M) {
	effort.DefaultParallel(8)
	// The nodes get the spare processors of a server. Otherwise tests that compute keep the heartbeats
	// of a cluster in Go's run queue for longer than an election timeout.
	for sleep.Reserve(); runtime.GOMAXPROCS(0) == sleep.Cores(); {
		runtime.Gosched()
	}
	m.Run()
}

// startNode starts a node on a free port with its own directory. Settings have the form key=value.
func startNode(t testing.TB, settings ...string) *Node {
	t.Helper()
	return startNodeIn(t, t.TempDir(), settings...)
}

func startNodeIn(t testing.TB, dir string, settings ...string) *Node {
	t.Helper()
	n := tryStart(t, Options{DataDir: dir}, settings...)
	return n
}

func tryStart(t testing.TB, o Options, settings ...string) *Node {
	t.Helper()
	base := []string{"node.id=1", "listeners=PLAINTEXT://127.0.0.1:0", "auto.create.topics.enable=true", "num.partitions=1"}
	c, err := config.Load("", append(base, settings...))
	if err != nil {
		t.Fatal(err)
	}
	o.Config = c
	if o.Fatal == nil {
		o.Fatal = func(err error) { t.Errorf("the node gave up: %v", err) }
	}
	n, err := Start(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { stopNode(t, n) })
	return n
}

func stopNode(t testing.TB, n *Node) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if err := n.Shutdown(ctx); err != nil {
		t.Errorf("shutdown: %v", err)
	}
}

func (n *Node) testAddr() string { return n.Addrs()["PLAINTEXT"].String() }

// decide proposes a decision and waits until it is applied.
func (n *Node) decide(decide func(im *meta.Image, now int64) ([]meta.Record, error)) error {
	result := make(chan error, 1)
	n.quorum.Propose(decide, func(_ *meta.Image, err error) { result <- err })
	return <-result
}

// topicsCreated seeds the IDs of topics, so that a topic never gets the ID of a deleted one.
var topicsCreated atomic.Uint64

// createTopic creates a topic through the controller. The settings are key, value, key, value.
func createTopic(t testing.TB, n *Node, name string, partitions int32, settings ...string) wire.UUID {
	t.Helper()
	nt := meta.NewTopic{Name: name, Partitions: partitions, ReplicationFactor: 1}
	for i := 0; i < len(settings); i += 2 {
		nt.Configs = append(nt.Configs, meta.ConfigValue{Name: settings[i], Value: settings[i+1]})
	}
	random := rand.New(rand.NewPCG(1, topicsCreated.Add(1))).Uint64
	var results []meta.TopicResult
	err := n.decide(func(im *meta.Image, _ int64) ([]meta.Record, error) {
		var rs []meta.Record
		rs, results = meta.CreateTopics(im, []meta.NewTopic{nt}, &meta.Rules{Partitions: 1, ReplicationFactor: 1}, random)
		return rs, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if results[0].Code != wire.None {
		t.Fatalf("create %s: %v", name, results[0])
	}
	return n.image().TopicByName(name).ID
}

// deleteTopic deletes a topic through the controller.
func deleteTopic(t testing.TB, n *Node, name string) {
	t.Helper()
	id := n.image().TopicByName(name).ID
	if err := n.decide(func(*meta.Image, int64) ([]meta.Record, error) {
		return []meta.Record{meta.RemoveTopicRecord{ID: id}}, nil
	}); err != nil {
		t.Fatal(err)
	}
}

// rawClient sends single requests over one connection and reads the responses.
type rawClient struct {
	t    testing.TB
	conn net.Conn
	id   string
	next int32
}

func dial(t testing.TB, n *Node) *rawClient { return dialAddress(t, n.testAddr()) }

func dialAddress(t testing.TB, address string) *rawClient {
	t.Helper()
	conn, err := net.DialTimeout("tcp", address, patience)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return &rawClient{t: t, conn: conn, id: "raw"}
}

// frame returns a request as it is sent, with its size.
func (c *rawClient) frame(req kmsg.Request) []byte {
	f := kmsg.NewRequestFormatter(kmsg.FormatterClientID(c.id))
	c.next++
	return f.AppendRequest(nil, req, c.next)
}

func (c *rawClient) send(req kmsg.Request) int32 {
	c.t.Helper()
	c.write(c.frame(req))
	return c.next
}

func (c *rawClient) write(p []byte) {
	c.t.Helper()
	c.conn.SetWriteDeadline(time.Now().Add(patience))
	if _, err := c.conn.Write(p); err != nil {
		c.t.Fatal(err)
	}
}

// receive reads one response and decodes it into resp.
func (c *rawClient) receive(resp kmsg.Response, version int16, correlation int32) {
	c.t.Helper()
	body, err := c.readFrame(patience)
	if err != nil {
		c.t.Fatalf("%T: %v", resp, err)
	}
	if got := int32(binary.BigEndian.Uint32(body)); got != correlation {
		c.t.Fatalf("%T: answer to request %d, not %d", resp, got, correlation)
	}
	body = body[4:]
	resp.SetVersion(version)
	if resp.IsFlexible() && resp.Key() != 18 {
		if body[0] != 0 {
			c.t.Fatalf("%T: response header has tags", resp)
		}
		body = body[1:]
	}
	if err := resp.ReadFrom(body); err != nil {
		c.t.Fatalf("%T v%d does not decode: %v", resp, version, err)
	}
}

func (c *rawClient) readFrame(limit time.Duration) ([]byte, error) {
	c.conn.SetReadDeadline(time.Now().Add(limit))
	var size [4]byte
	if _, err := io.ReadFull(c.conn, size[:]); err != nil {
		return nil, err
	}
	body := make([]byte, binary.BigEndian.Uint32(size[:]))
	_, err := io.ReadFull(c.conn, body)
	return body, err
}

// mustClose fails the test unless the broker closes the connection without a response.
func (c *rawClient) mustClose() {
	c.t.Helper()
	c.conn.SetReadDeadline(time.Now().Add(patience))
	var b [1]byte
	n, err := c.conn.Read(b[:])
	if ne, ok := err.(net.Error); n > 0 || err == nil || (ok && ne.Timeout()) {
		c.t.Fatalf("the connection stays open: read %d bytes, %v", n, err)
	}
}

// ask sends a request and waits for its response.
func ask[R kmsg.Response](c *rawClient, req kmsg.Request) R {
	c.t.Helper()
	correlation := c.send(req)
	resp := req.ResponseKind()
	c.receive(resp, req.GetVersion(), correlation)
	return resp.(R)
}

// batchOf builds a batch of values without keys.
func batchOf(t testing.TB, codec record.Codec, values ...string) []byte {
	return batchWith(t, record.BuildOptions{Codec: codec}, values)
}

func batchWith(t testing.TB, o record.BuildOptions, values []string) []byte {
	t.Helper()
	var b record.Builder
	b.Reset(o)
	now := time.Now().UnixMilli()
	for _, v := range values {
		b.Add(now, nil, []byte(v))
	}
	out, _, err := b.Build(nil)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func produceRequest(version, acks int16, topic string, id wire.UUID, partition int32, records []byte) *kmsg.ProduceRequest {
	r := kmsg.NewPtrProduceRequest()
	r.Version = version
	r.Acks = acks
	r.TimeoutMillis = 60_000
	rt := kmsg.NewProduceRequestTopic()
	rt.Topic, rt.TopicID = topic, id
	rp := kmsg.NewProduceRequestTopicPartition()
	rp.Partition, rp.Records = partition, records
	rt.Partitions = append(rt.Partitions, rp)
	r.Topics = append(r.Topics, rt)
	return r
}

func fetchRequest(version int16, topic string, id wire.UUID, partition int32, offset int64) *kmsg.FetchRequest {
	r := kmsg.NewPtrFetchRequest()
	r.Version = version
	r.ReplicaID = -1
	r.MaxWaitMillis = 0
	r.MinBytes = 1
	r.MaxBytes = 50 << 20
	r.SessionID, r.SessionEpoch = 0, -1
	rt := kmsg.NewFetchRequestTopic()
	rt.Topic, rt.TopicID = topic, id
	rt.Partitions = append(rt.Partitions, fetchPartition(partition, offset))
	r.Topics = append(r.Topics, rt)
	return r
}

func fetchPartition(partition int32, offset int64) kmsg.FetchRequestTopicPartition {
	rp := kmsg.NewFetchRequestTopicPartition()
	rp.Partition = partition
	rp.FetchOffset = offset
	rp.PartitionMaxBytes = 1 << 20
	return rp
}

// valuesOf returns the values and offsets in the fetched batches.
func valuesOf(t testing.TB, records []byte) (values []string, offsets []int64) {
	t.Helper()
	for len(records) > 0 {
		b, rest, err := record.Next(records)
		if err == io.ErrUnexpectedEOF {
			return values, offsets // a batch cut short at the end is legal
		}
		if err != nil {
			t.Fatal(err)
		}
		records = rest
		it := record.NewIterator(b, record.Limits{})
		for it.Next() {
			r := it.Record()
			values, offsets = append(values, string(r.Value)), append(offsets, r.Offset)
		}
		if err := it.Err(); err != nil {
			t.Fatal(err)
		}
	}
	return values, offsets
}

// newClient returns a franz-go client of the node.
func newClient(t testing.TB, n *Node, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	cl, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(n.testAddr())}, opts...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	return cl
}

func testContext(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), wait.Limit)
	t.Cleanup(cancel)
	return ctx
}

func value(i int) string { return fmt.Sprintf("value-%06d", i) }
