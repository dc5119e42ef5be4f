package client

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/diskspace"
	"github.com/millrace/millrace/internal/cli"
)

// DiskMove is a replica on its way to another log directory of its broker.
type DiskMove struct {
	PartitionName
	Broker int32  `json:"broker"`
	To     string `json:"to"`
}

// brokerDirs is the answer of one broker about its log directories.
type brokerDirs struct {
	broker int32
	dirs   []kmsg.DescribeLogDirsResponseDir
	err    error
}

func (b *brokerDirs) gap() error {
	switch {
	case b.err == nil:
		return nil
	case isDenial(b.err):
		return errClusterHidden
	}
	return Gap(fmt.Sprintf("the log directories of broker %d", b.broker), b.err)
}

// askForLogDirs asks brokers at the same time for their log directories with all partitions.
func (cl *Cluster) askForLogDirs(ctx context.Context, brokers []int32) []brokerDirs {
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	answers := make([]brokerDirs, len(brokers))
	var asking sync.WaitGroup
	for i, id := range brokers {
		asking.Go(func() {
			answer, err := cl.Raw.Broker(int(id)).RetriableRequest(ctx, kmsg.NewPtrDescribeLogDirsRequest())
			if answers[i] = (brokerDirs{broker: id, err: err}); err == nil {
				response := answer.(*kmsg.DescribeLogDirsResponse)
				answers[i].dirs, answers[i].err = response.Dirs, kerr.ErrorForCode(response.ErrorCode)
			}
		})
	}
	asking.Wait()
	return answers
}

// addLogDirs adds the size, the problems and the moves of the log directories of one broker. A
// broker without this API adds nothing.
func (s *ClusterState) addLogDirs(b brokerDirs) {
	if b.err != nil {
		if !cli.IsUnsupported(b.err) {
			s.Gaps.Disks = cmp.Or(s.Gaps.Disks, b.gap())
		}
		return
	}
	size := new(int64)
	s.Brokers[slices.IndexFunc(s.Brokers, func(one BrokerState) bool { return one.ID == b.broker })].Size = size
	if len(b.dirs) > 0 && !slices.ContainsFunc(b.dirs, func(d kmsg.DescribeLogDirsResponseDir) bool { return !d.IsCordoned }) {
		s.Cordoned = append(s.Cordoned, b.broker)
	}
	for _, d := range b.dirs {
		trouble := func(what string) { s.Disks = append(s.Disks, DiskTrouble{b.broker, d.Dir, what}) }
		for _, t := range d.Topics {
			for _, p := range t.Partitions {
				if *size += p.Size; p.IsFuture {
					s.DiskMoves = append(s.DiskMoves, DiskMove{PartitionName{t.Topic, p.Partition}, b.broker, d.Dir})
				} else if p.OffsetLag < 0 {
					trouble(fmt.Sprintf("has a damaged partition: %s-%d", t.Topic, p.Partition))
				}
			}
		}
		switch err := kerr.ErrorForCode(d.ErrorCode); {
		case err != nil:
			trouble("has failed: " + KafkaError(err, ""))
		case d.TotalBytes > 0 && d.UsableBytes >= 0 && d.UsableBytes < diskspace.KeptFree(d.TotalBytes):
			trouble(fmt.Sprintf("is full: %s left of %s, so it refuses producers", cli.SizeOf(d.UsableBytes), cli.SizeOf(d.TotalBytes)))
		}
	}
}
