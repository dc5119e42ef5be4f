package broker

import (
	"bytes"
	"encoding/binary"
	"runtime"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/internal/testing/wait"
)

// A connection that sends many slow requests at once has one of them with the workers, and gets
// each response.
func TestOneConnectionDoesNotFillTheQueuesOfTheWorkers(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	createTopic(t, n, "t", 1)
	deletion := kmsg.NewPtrDeleteRecordsRequest()
	deletion.Topics = []kmsg.DeleteRecordsRequestTopic{{Topic: "t", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: -1}}}}
	sized := func(frame []byte) []byte {
		return append(binary.BigEndian.AppendUint32(nil, uint32(len(frame))), frame...)
	}
	frames := map[string][]byte{"Losses": sized(nodecall.Losses.Frame([]byte("{}"))), "Backup": sized(nodecall.Backup.Frame(make([]byte, 8)))}
	for _, request := range []kmsg.Request{
		deletion, kmsg.NewPtrDescribeConfigsRequest(), kmsg.NewPtrAlterReplicaLogDirsRequest(), kmsg.NewPtrDescribeLogDirsRequest(),
		kmsg.NewPtrListPartitionReassignmentsRequest(), kmsg.NewPtrDescribeClientQuotasRequest(), kmsg.NewPtrDescribeUserSCRAMCredentialsRequest(),
		kmsg.NewPtrDescribeProducersRequest(), kmsg.NewPtrDescribeTransactionsRequest(), kmsg.NewPtrListTransactionsRequest(),
		kmsg.NewPtrListConfigResourcesRequest(), kmsg.NewPtrDescribeTopicPartitionsRequest(), kmsg.NewPtrDescribeShareGroupOffsetsRequest(),
	} {
		request.SetVersion(apiFor(request.Key()).min)
		frames[kmsg.NameForKey(request.Key())] = kmsg.NewRequestFormatter().AppendRequest(nil, request, 1)
	}
	const requests = 100
	for name, frame := range frames {
		t.Run(name, func(t *testing.T) {
			c := dial(t, n)
			// Background work may queue a few jobs, too.
			if queued := queuedBy(t, n, func() { c.write(bytes.Repeat(frame, requests)) }); queued > requests/2 {
				t.Errorf("%d jobs are queued for %d requests", queued, requests)
			}
			for i := range requests {
				if _, err := c.readFrame(patience); err != nil {
					t.Fatalf("response %d: %v", i, err)
				}
			}
		})
	}
}

// queuedBy returns the number of jobs that send causes while all workers are busy.
func queuedBy(t *testing.T, n *Node, send func()) int {
	defer occupy(t, &n.workers.Admin, &n.workers.AdminIO)()
	queued := func() int { return queuedForAdmin(n) + n.workers.AdminIO.Load().Queued }
	send()
	wait.For(t, "the first job", func() bool { return queued() > 0 })
	for range 2 * runtime.GOMAXPROCS(0) { // A loop that serves another connection has handled the bytes that it had read.
		ask[*kmsg.ApiVersionsResponse](dial(t, n), kmsg.NewPtrApiVersionsRequest())
	}
	return queued()
}
