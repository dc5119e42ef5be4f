package client

import (
	"context"
	"fmt"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// BrokerDirs is the response of one broker about its log directories.
type BrokerDirs struct {
	Broker int32
	Dirs   []kmsg.DescribeLogDirsResponseDir
	Err    error
}

// Gap returns nil if the broker has responded.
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
	responses := make([]BrokerDirs, len(brokers))
	var asking sync.WaitGroup
	for i, id := range brokers {
		asking.Go(func() {
			raw, err := cl.Raw.Broker(int(id)).RetriableRequest(ctx, kmsg.NewPtrDescribeLogDirsRequest())
			responses[i] = (BrokerDirs{Broker: id, Err: err})
			if err == nil {
				response := raw.(*kmsg.DescribeLogDirsResponse)
				responses[i].Dirs, responses[i].Err = response.Dirs, kerr.ErrorForCode(response.ErrorCode)
			}
		})
	}
	asking.Wait()
	return responses
}
