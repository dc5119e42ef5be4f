package broker

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/storage/filler"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// startWithFiller starts a node whose partition t-0 has a record, and then a filler up to offset 5.
// The partition t-1 is empty.
func startWithFiller(t *testing.T) *Node {
	dir := t.TempDir()
	n := startNodeIn(t, dir)
	createTopic(t, n, "t", 2)
	fill(dial(t, n), "t", 0, "a")
	epoch := n.broker.table.Lookup("t", 0).LeaderEpoch()
	stopNode(t, n)
	if err := filler.WriteSegment(vfs.OS, filepath.Join(dir, "t-0"), record.AppendFiller(nil, 1, 5, epoch)); err != nil {
		t.Fatal(err)
	}
	return startNodeIn(t, dir)
}

func isFiller(p kmsg.FetchResponseTopicPartition) bool {
	return len(p.RecordBatches) == record.HeaderSize && record.Batch(p.RecordBatches).IsFiller()
}

func TestOnlyOwnToolsGetFillersInsideALog(t *testing.T) {
	t.Parallel()
	n := startWithFiller(t)
	fill(dial(t, n), "t", 0, "b")
	for _, test := range []struct {
		id      string
		version int16
		isOwn   bool
	}{
		{"millrace-cli", 12, true}, {"millrace-console", 12, true}, {"millrace-link-old", 12, true},
		{"millrace-demo", 12, false}, {"millrace-client", 12, false}, {"millrace-linker", 12, false},
		{"millrace-link-checker", 10, false},
	} {
		c := dial(t, n)
		c.id = test.id
		p := c.fetch(fetchRequest(test.version, "t", wire.UUID{}, 0, 1))
		if isFiller(p) != test.isOwn {
			t.Errorf("%+v: got %x", test, p.RecordBatches)
		} else if !test.isOwn {
			wantValues(t, p, "b")
		}
	}
}

func TestOnlyKafkaGoStaysBelowAFillerAtTheEnd(t *testing.T) {
	t.Parallel()
	n := startWithFiller(t)
	for _, test := range []struct {
		client        string
		version       int16
		namesSoftware bool
		wait          time.Duration // patience: the response must not wait
		wantFiller    bool
	}{
		{"Java", 12, false, patience, true},
		{"librdkafka 2.0", 11, true, patience, true},
		{"sarama for Kafka 2.1", 10, true, patience, true},
		{"aiokafka", 11, false, time.Millisecond, true},
		{"an older aiokafka", 4, false, time.Millisecond, true},
		{"kafka-go", 10, false, time.Millisecond, false},
	} {
		c := dial(t, n)
		if test.namesSoftware {
			ask[*kmsg.ApiVersionsResponse](c, &kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: "name", ClientSoftwareVersion: "1"})
		}
		q := fetchRequest(test.version, "t", wire.UUID{}, 0, 1)
		q.MinBytes, q.MaxWaitMillis = 1, 2*int32(test.wait.Milliseconds())
		if p := c.fetch(q); isFiller(p) != test.wantFiller || p.ErrorCode != 0 {
			t.Errorf("%s gets %+v", test.client, p)
		}
	}
}

// kafkajs does not pass the filler. It must neither spin, nor miss another large batch.
func TestAFillerAtTheEndDoesNotEndTheWaitOfKafkaJS(t *testing.T) {
	t.Parallel()
	n := startWithFiller(t)
	c := dial(t, n)
	q := fetchRequest(11, "t", wire.UUID{}, 0, 1)
	q.MinBytes, q.MaxWaitMillis = 1, int32(patience.Milliseconds())
	other := fetchPartition(1, 0)
	other.PartitionMaxBytes = 1
	q.Topics[0].Partitions = append(q.Topics[0].Partitions, other)
	correlation := c.send(q)
	waitParked(t, n, 1)
	fill(dial(t, n), "t", 1, "b")
	got := new(kmsg.FetchResponse)
	c.receive(got, q.Version, correlation)
	if p := got.Topics[0].Partitions[0]; !isFiller(p) {
		t.Errorf("the first partition has %+v", p)
	}
	wantValues(t, got.Topics[0].Partitions[1], "b")
}
