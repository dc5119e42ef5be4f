package client

import (
	"context"
	"fmt"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// BrokerDirs is the answer of one broker about its log directories.
type BrokerDirs struct {
	Broker int32
	Dirs   []kmsg.DescribeLogDirsResponseDir
	Err    error
}

// Gap returns nil if the broker has answered.
func (b *BrokerDirs) Gap() error {
	switch {
	case b.Err == nil:
		return nil
	case IsDenial(b.Err):
		return ErrClusterHidden
	}
	return Gap(fmt.Sprintf("the log directories of broker %d", b.Broker), b.Err)
}

// AskForLogDirs asks brokers at the same time for their log directories with all partitions.
func (cl *Cluster) AskForLogDirs(ctx context.Context, brokers []int32) []BrokerDirs {
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	answers := make([]BrokerDirs, len(brokers))
	var asking sync.WaitGroup
	for i, id := range brokers {
		asking.Go(func() {
			answer, err := cl.Raw.Broker(int(id)).RetriableRequest(ctx, kmsg.NewPtrDescribeLogDirsRequest())
			if answers[i] = (BrokerDirs{Broker: id, Err: err}); err == nil {
				response := answer.(*kmsg.DescribeLogDirsResponse)
				answers[i].Dirs, answers[i].Err = response.Dirs, kerr.ErrorForCode(response.ErrorCode)
			}
		})
	}
	asking.Wait()
	return answers
}
