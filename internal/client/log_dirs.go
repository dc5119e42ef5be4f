package client

import (
	"context"
	"fmt"
	"slices"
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
			if responses[i] = (BrokerDirs{Broker: id, Err: err}); err == nil {
				response := raw.(*kmsg.DescribeLogDirsResponse)
				responses[i].Dirs, responses[i].Err = response.Dirs, kerr.ErrorForCode(response.ErrorCode)
			}
		})
	}
	asking.Wait()
	return responses
}

// Cordons returns the sorted paths of the cordoned log directories. all reports that the broker has no
// other directory that works.
func (b BrokerDirs) Cordons() (paths []string, all bool) {
	all = true
	for _, d := range b.Dirs {
		if d.IsCordoned {
			paths = append(paths, d.Dir)
		} else if d.ErrorCode == 0 {
			all = false
		}
	}
	slices.Sort(paths)
	return paths, all && len(paths) > 0
}
