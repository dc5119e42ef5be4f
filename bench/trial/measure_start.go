package trial

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/internal/base/tcpport"
	"github.com/millrace/millrace/internal/tools/brokerproc"
)

const (
	// startTimeout limits the time to start a broker.
	startTimeout = 3 * time.Minute
	// retryInterval is the time between two attempts to connect or to find a leader. It limits the
	// precision of the result.
	retryInterval = 500 * time.Microsecond
)

// firstAck starts a broker with an empty directory and a free port, and waits until it acknowledges
// a record for an automatically created topic. The clock starts before the process. The client uses
// a plain connection, so the start of a client library is not measured. Afterwards the broker is
// killed and its directory is removed.
func firstAck(ctx context.Context, command []string) (took time.Duration, durability string, err error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	dir, err := os.MkdirTemp("", "millrace-start-")
	if err != nil {
		return 0, "", err
	}
	defer os.RemoveAll(dir)
	port, err := freePorts()
	if err != nil {
		return 0, "", err
	}
	args := make([]string, len(command))
	for i, a := range command {
		args[i] = strings.NewReplacer("{dir}", filepath.Join(dir, "data"), "{port}", strconv.Itoa(port)).Replace(a)
	}
	// a command to run first, such as formatting the directory
	if i := slices.Index(args, "--"); i > 0 {
		if said, err := exec.CommandContext(ctx, args[0], args[1:i]...).CombinedOutput(); err != nil {
			return 0, "", fmt.Errorf("%s: %w: %s", strings.Join(args[:i], " "), err, said)
		}
		args = args[i+1:]
	}
	if len(args) == 0 {
		return 0, "", errors.New("the command to start it is empty")
	}
	broker := brokerproc.New(dir, args...)
	began := time.Now()
	if err := broker.Start(); err != nil {
		return 0, "", err
	}
	defer broker.Kill()
	address := net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
	if err := produceOne(ctx, address, broker.Exited); err != nil {
		return 0, "", fmt.Errorf("%s: %w; last output:\n%s", strings.Join(args, " "), err, broker.Tail(20))
	}
	took = time.Since(began)
	durability, err = bench.Durability(ctx, bench.Options{Brokers: []string{address}, Topic: startTopic})
	return took, durability, err
}

const startTopic = "millrace-bench-start"

// freePorts returns a free port. The next port is also free, because some brokers need two.
func freePorts() (int, error) {
	for range 100 {
		first, err := tcpport.Listen("127.0.0.1:0")
		if err != nil {
			return 0, err
		}
		port := first.Addr().(*net.TCPAddr).Port
		next, err := tcpport.Listen(net.JoinHostPort("127.0.0.1", strconv.Itoa(port+1)))
		first.Close()
		if err == nil {
			next.Close()
			return port, nil
		}
	}
	return 0, errors.New("no two adjacent free ports")
}

// produceOne retries until a record is acknowledged, the broker has ended or ctx ends.
func produceOne(ctx context.Context, address string, exited <-chan struct{}) error {
	tick := time.NewTicker(retryInterval)
	defer tick.Stop()
	var last error
	for {
		conn, err := net.Dial("tcp", address)
		if err == nil {
			if deadline, ok := ctx.Deadline(); ok {
				_ = conn.SetDeadline(deadline)
			}
			var retry bool
			for retry = true; retry; {
				if retry, err = tryOne(conn); err == nil {
					conn.Close()
					return nil
				}
				if retry {
					select {
					case <-tick.C:
					case <-ctx.Done():
						retry = false
					}
				}
			}
			conn.Close()
		}
		last = err
		select {
		case <-tick.C:
		case <-exited:
			return errors.New("the process has ended")
		case <-ctx.Done():
			return fmt.Errorf("%w (%v)", ctx.Err(), last)
		}
	}
}

// tryOne creates the topic and produces a record. retry is set if the topic is not ready but the
// connection can be used again.
func tryOne(conn net.Conn) (retry bool, err error) {
	topic := startTopic
	metadata := kmsg.NewPtrMetadataRequest()
	metadata.Version, metadata.AllowAutoTopicCreation = 9, true
	metadata.Topics = append(metadata.Topics, kmsg.MetadataRequestTopic{Topic: &topic})
	response := kmsg.NewPtrMetadataResponse()
	if err := exchange(conn, metadata, response); err != nil {
		return false, err
	}
	if len(response.Topics) != 1 || response.Topics[0].ErrorCode != 0 || len(response.Topics[0].Partitions) == 0 ||
		response.Topics[0].Partitions[0].Leader < 0 {
		return true, errors.New("the topic has no leader yet")
	}
	batch := kmsg.RecordBatch{PartitionLeaderEpoch: -1, Magic: 2, FirstTimestamp: time.Now().UnixMilli(),
		ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1, NumRecords: 1,
		// length, attributes, deltas, null key, value of one byte, no headers
		Records: []byte{14, 0, 0, 0, 1, 2, 'x', 0}}
	batch.MaxTimestamp = batch.FirstTimestamp
	batch.Length = int32(len(batch.AppendTo(nil))) - 12
	raw := batch.AppendTo(nil)
	binary.BigEndian.PutUint32(raw[17:], crc32.Checksum(raw[21:], crc32.MakeTable(crc32.Castagnoli)))
	produce := kmsg.NewPtrProduceRequest()
	produce.Version = 9
	produce.Acks = -1
	produce.TimeoutMillis = int32(startTimeout / time.Millisecond)
	part := kmsg.NewProduceRequestTopicPartition()
	part.Records = raw
	of := kmsg.NewProduceRequestTopic()
	of.Topic, of.Partitions = topic, append(of.Partitions, part)
	produce.Topics = append(produce.Topics, of)
	acked := kmsg.NewPtrProduceResponse()
	if err := exchange(conn, produce, acked); err != nil {
		return false, err
	}
	if len(acked.Topics) != 1 || len(acked.Topics[0].Partitions) != 1 {
		return false, errors.New("the response to Produce has no partition")
	}
	err = kerr.ErrorForCode(acked.Topics[0].Partitions[0].ErrorCode)
	return kerr.IsRetriable(err), err
}

// exchange sends a request of a flexible version and reads the response.
func exchange(conn net.Conn, request kmsg.Request, response kmsg.Response) error {
	frame := kmsg.NewRequestFormatter(kmsg.FormatterClientID("millrace-bench")).AppendRequest(nil, request, 1)
	if _, err := conn.Write(frame); err != nil {
		return err
	}
	var size [4]byte
	if _, err := io.ReadFull(conn, size[:]); err != nil {
		return err
	}
	n := binary.BigEndian.Uint32(size[:])
	if n < 5 || n > 16<<20 {
		return fmt.Errorf("invalid response size of %d bytes", n)
	}
	body := make([]byte, n)
	if _, err := io.ReadFull(conn, body); err != nil {
		return err
	}
	response.SetVersion(request.GetVersion())
	return response.ReadFrom(body[5:]) // the body follows the correlation id and the tagged fields
}
