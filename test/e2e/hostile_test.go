package e2e

import (
	"bytes"
	"compress/flate"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
)

// dial opens a plain connection to the broker. It is closed at the end of the test.
func dial(b *broker) *net.TCPConn {
	b.T.Helper()
	c, err := net.Dial("tcp", b.Kafka)
	if err != nil {
		b.T.Fatal(err)
	}
	b.T.Cleanup(func() { _ = c.Close() })
	_ = c.SetDeadline(time.Now().Add(2 * time.Minute))
	return c.(*net.TCPConn)
}

// frame returns a request with its size field.
func frame(correlation int32, req kmsg.Request) []byte {
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID("hostile")).AppendRequest(nil, req, correlation)
}

// produceFrame returns a request that appends one batch to partition 0 of a topic. The caller
// compresses the records according to attributes.
func produceFrame(topic string, attributes int16, count int32, records []byte) []byte {
	return frame(7, produceRequest(topic, attributes, count, records))
}

func produceRequest(topic string, attributes int16, count int32, records []byte) *kmsg.ProduceRequest {
	batch := kmsg.RecordBatch{PartitionLeaderEpoch: -1, Magic: 2, Attributes: attributes, LastOffsetDelta: count - 1, FirstTimestamp: 1, MaxTimestamp: 1,
		ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1, NumRecords: count, Records: records}
	batch.Length = int32(len(batch.AppendTo(nil))) - 12
	raw := batch.AppendTo(nil)
	binary.BigEndian.PutUint32(raw[17:], crc32.Checksum(raw[21:], crc32.MakeTable(crc32.Castagnoli)))
	req := kmsg.NewPtrProduceRequest()
	req.Version = 9
	req.Acks = -1
	req.TimeoutMillis = 1000
	part := kmsg.NewProduceRequestTopicPartition()
	part.Records = raw
	rt := kmsg.NewProduceRequestTopic()
	rt.Topic, rt.Partitions = topic, append(rt.Partitions, part)
	req.Topics = append(req.Topics, rt)
	return req
}

// roundTrip sends a frame and returns the response without its size field.
func roundTrip(t *testing.T, c *net.TCPConn, frame []byte) []byte {
	t.Helper()
	body, err := ask(c, frame)
	if err != nil {
		t.Fatal(err)
	}
	return body
}

// neighbour is a normal client that appends and reads records while other clients misbehave.
type neighbour struct {
	rounds atomic.Int64
	stop   chan struct{}
	done   sync.WaitGroup
}

func startNeighbour(b *broker, topic string) *neighbour {
	n := &neighbour{stop: make(chan struct{})}
	producer := b.Client(kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0))
	consumer := b.Client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().AtStart()}}))
	n.done.Go(func() {
		for i := 0; ; i++ {
			select {
			case <-n.stop:
				return
			default:
			}
			want := fmt.Sprintf("record %d", i)
			if err := producer.ProduceSync(bounded(b.T), kgo.StringRecord(want)).FirstErr(); err != nil {
				b.T.Errorf("the neighbour's produce %d: %v", i, err)
				return
			}
			fetches := consumer.PollFetches(bounded(b.T))
			if err := fetches.Err(); err != nil {
				b.T.Errorf("the neighbour's fetch %d: %v", i, err)
				return
			}
			if got := string(fetches.Records()[0].Value); got != want || fetches.NumRecords() != 1 {
				b.T.Errorf("the neighbour read %q where it wrote %q", got, want)
				return
			}
			n.rounds.Add(1)
		}
	})
	return n
}

// end stops the neighbour and checks that it has made progress.
func (n *neighbour) end(t *testing.T) {
	t.Helper()
	defer n.done.Wait()
	defer close(n.stop)
	wait.For(t, "a round of the neighbour", func() bool { return n.rounds.Load() > 0 || t.Failed() })
	t.Logf("the neighbour completed %d rounds", n.rounds.Load())
}

// ended waits until the broker closes the connection. It discards responses.
func ended(c *net.TCPConn) error {
	_, err := io.Copy(io.Discard, c)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return fmt.Errorf("the connection is still open: %w", err)
	}
	return nil
}

// gzipRepeated returns a gzip stream of n copies of part. It compresses part once and repeats the
// deflate blocks, which end at a byte after a flush.
func gzipRepeated(part []byte, n int) []byte {
	var blocks bytes.Buffer
	w, _ := flate.NewWriter(&blocks, flate.BestCompression) // the level is valid, and a buffer takes everything
	_, _ = w.Write(part)
	_ = w.Flush()
	out := append([]byte{0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff}, bytes.Repeat(blocks.Bytes(), n)...)
	out = append(out, 1, 0, 0, 0xff, 0xff) // an empty last block
	var sum uint32
	for range n {
		sum = crc32.Update(sum, crc32.IEEETable, part)
	}
	return binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(out, sum), uint32(n*len(part)))
}

// The broker closes or refuses connections with garbage, wrong lengths, truncated frames and
// decompression bombs. It keeps running with little memory, and other clients are not affected.
func TestHostileFrames(t *testing.T) {
	t.Parallel()
	b := start(t, t.TempDir(), 0)
	create(t, b, "good", 1, nil)
	create(t, b, "bad", 1, nil)
	fill(t, b, "good", 0, 0, 1000)
	good := startNeighbour(b, "good")
	random := rand.New(rand.NewPCG(1, 2))

	t.Run("random", func(t *testing.T) {
		for range 300 {
			c := dial(b)
			junk := make([]byte, 4+random.IntN(4096))
			for i := range junk {
				junk[i] = byte(random.Uint32())
			}
			if random.IntN(2) == 0 { // with a correct size the broker decodes the rest
				binary.BigEndian.PutUint32(junk, uint32(len(junk)-4))
			}
			_, _ = c.Write(junk)
			_ = c.CloseWrite()
			if err := ended(c); err != nil {
				t.Fatalf("%x...: %v", junk[:16], err)
			}
			_ = c.Close()
		}
	})
	t.Run("sizes", func(t *testing.T) {
		for _, size := range []int32{-1, -1 << 31, 0, 1, 7, 1<<31 - 1, 100<<20 + 1} {
			c := dial(b)
			_, _ = c.Write(binary.BigEndian.AppendUint32(nil, uint32(size)))
			_, _ = c.Write(make([]byte, 64))
			_ = c.CloseWrite()
			if err := ended(c); err != nil {
				t.Errorf("size %d: %v", size, err)
			}
			_ = c.Close()
		}
	})
	t.Run("cut", func(t *testing.T) {
		fetch := kmsg.NewPtrFetchRequest()
		fetch.Version, fetch.SessionEpoch = 12, -1
		ft, fp := kmsg.NewFetchRequestTopic(), kmsg.NewFetchRequestTopicPartition()
		ft.Topic, ft.Partitions = "bad", append(ft.Partitions, fp)
		fetch.Topics = append(fetch.Topics, ft)
		for _, whole := range [][]byte{produceFrame("bad", 0, 1, []byte{14, 0, 0, 0, 1, 2, 'x', 0}), frame(1, fetch)} {
			for cut := 5; cut < len(whole); cut++ { // the size field fits the truncated frame
				c := dial(b)
				short := bytes.Clone(whole[:cut])
				binary.BigEndian.PutUint32(short, uint32(cut-4))
				_, _ = c.Write(short)
				_ = c.CloseWrite()
				if err := ended(c); err != nil {
					t.Fatalf("cut at %d: %v", cut, err)
				}
				_ = c.Close()
			}
		}
	})
	t.Run("bombs", func(t *testing.T) {
		const raw = 512 << 20
		zeros := make([]byte, 1<<20)
		var zst bytes.Buffer
		z, err := zstd.NewWriter(&zst)
		if err != nil {
			t.Fatal(err)
		}
		for range raw >> 20 {
			_, _ = z.Write(zeros)
		}
		_ = z.Close()
		if r, err := gzip.NewReader(bytes.NewReader(gzipRepeated(zeros, 3))); err != nil {
			t.Fatal(err)
		} else if n, err := io.Copy(io.Discard, r); err != nil || n != 3<<20 {
			t.Fatalf("the gzip stream of the test is not valid: %d bytes, %v", n, err)
		}
		for codec, bomb := range map[int16][]byte{1: gzipRepeated(zeros, raw>>20), 4: zst.Bytes()} {
			c := dial(b)
			body := roundTrip(t, c, produceFrame("bad", codec, 1, bomb))
			resp := kmsg.NewPtrProduceResponse()
			resp.Version = 9
			// after the correlation id and the tagged fields
			if err := resp.ReadFrom(body[5:]); err != nil {
				t.Fatal(err)
			}
			if code := resp.Topics[0].Partitions[0].ErrorCode; code == 0 {
				t.Errorf("codec %d: a batch of %d bytes that unpacks to %d was accepted", codec, len(bomb), raw)
			}
			_ = c.Close()
		}
	})
	good.end(t)
	anon := brokertest.Status(t, b.Pid(), "RssAnon")
	t.Logf("RssAnon %d kB after it all", anon)
	if anon > 192<<10 {
		t.Errorf("the broker holds %d kB of memory after hostile input, want at most 192 MiB", anon)
	}
	b.Stop()
}

// Some clients send single bytes, some never read, and 2,000 are idle. The memory stays within the
// budget for all connections, and other clients are served.
func TestSlowAndIdleClients(t *testing.T) {
	t.Parallel()
	raiseFiles(t)
	b := start(t, t.TempDir(), 0)
	create(t, b, "good", 1, nil)
	create(t, b, "big", 1, nil)
	fill(t, b, "big", 8192, 1000, 900_000)
	before := brokertest.Status(t, b.Pid(), "RssAnon")
	idle := make([]*net.TCPConn, 2000)
	for i := range idle {
		idle[i] = dial(b)
	}
	wait.For(t, "all connections to be accepted", func() bool { return established(t, b.Port(), false) >= len(idle) })
	grown := brokertest.Status(t, b.Pid(), "RssAnon") - before
	t.Logf("2,000 idle connections: RssAnon +%d kB", grown)
	if grown > 16<<10 {
		t.Errorf("2,000 idle connections cost %d kB, want at most 16 MiB", grown)
	}
	good := startNeighbour(b, "good")
	var slow sync.WaitGroup
	for i := range 32 { // each announces 64 MiB and sends a small part
		slow.Go(func() {
			c := idle[i]
			_, _ = c.Write(binary.BigEndian.AppendUint32(nil, 64<<20))
			for range 200 {
				if _, err := c.Write(make([]byte, 1000)); err != nil {
					return
				}
			}
		})
	}
	for i := range 32 { // each requests 8 MiB sixteen times and reads nothing
		slow.Go(func() {
			fetch := kmsg.NewPtrFetchRequest()
			fetch.Version = 12
			fetch.SessionEpoch = -1
			fetch.MaxBytes = 8 << 20
			fetch.MinBytes = 1
			ft, fp := kmsg.NewFetchRequestTopic(), kmsg.NewFetchRequestTopicPartition()
			fp.PartitionMaxBytes, fp.CurrentLeaderEpoch = 8<<20, -1
			ft.Topic, ft.Partitions = "big", append(ft.Partitions, fp)
			fetch.Topics = append(fetch.Topics, ft)
			c := idle[100+i]
			_ = c.SetReadBuffer(4096)
			for n := range int32(16) {
				if _, err := c.Write(frame(n, fetch)); err != nil {
					return
				}
			}
		})
	}
	slow.Wait()
	target := good.rounds.Load() + effort.Pick[int64](50, 200)
	wait.For(t, "progress of the neighbour beside slow clients", func() bool { return good.rounds.Load() >= target || t.Failed() })
	good.end(t)
	anon := brokertest.Status(t, b.Pid(), "RssAnon")
	t.Logf("RssAnon %d kB beside slow clients", anon)
	if anon > 192<<10 {
		t.Errorf("slow clients make the broker hold %d kB, want at most 192 MiB", anon)
	}
	b.Stop()
}

func raiseFiles(t *testing.T) {
	t.Helper()
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}
	limit.Cur = limit.Max
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}
	if limit.Cur < 4500 {
		t.Skipf("only %d files may be open here: 2,000 connections need both ends", limit.Cur)
	}
}
