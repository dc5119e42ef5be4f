package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

// BrokerState is one broker of a ClusterState.
type BrokerState struct {
	ID      int32
	Host    string
	Port    int32
	Rack    *string
	Fenced  bool
	Release *string // the Kafka release with the same APIs, or nil
	APIs    int
	Size    *int64
}

// AllBrokers returns the id of the cluster and its brokers. It includes fenced brokers if the
// cluster has this API.
func (cl *Cluster) AllBrokers(ctx context.Context) (id string, all []BrokerState, err error) {
	id, all, _, err = cl.describeBrokers(ctx)
	return id, all, err
}

func (cl *Cluster) describeBrokers(ctx context.Context) (id string, all []BrokerState, withFenced bool, err error) {
	request := kmsg.NewPtrDescribeClusterRequest()
	request.IncludeFencedBrokers = true
	raw, err := cl.Raw.Request(ctx, request)
	if err != nil && !IsUnsupported(err) { // the metadata below lacks the fenced brokers
		raw, err = cl.askAnyBroker(ctx, request)
	}
	if response, _ := raw.(*kmsg.DescribeClusterResponse); err == nil && response.ErrorCode == 0 && len(response.Brokers) > 0 {
		for _, b := range response.Brokers {
			all = append(all, BrokerState{ID: b.NodeID, Host: b.Host, Port: b.Port, Rack: b.Rack, Fenced: b.IsFenced})
		}
		id, withFenced = response.ClusterID, response.Version >= 2
	} else if ctx.Err() != nil {
		return "", nil, false, ctx.Err()
	} else { // older brokers do not have this API
		m, err := cl.MetadataWithInternal(ctx)
		if err != nil {
			return "", nil, false, err
		}
		for _, b := range m.Brokers {
			all = append(all, BrokerState{ID: b.NodeID, Host: b.Host, Port: b.Port, Rack: b.Rack})
		}
		id = m.Cluster
	}
	slices.SortFunc(all, func(a, b BrokerState) int { return cmp.Compare(a.ID, b.ID) })
	return id, all, withFenced, nil
}

// BrokerIDs returns the ids of the running brokers in order, as the names of their resources.
func (cl *Cluster) BrokerIDs(ctx context.Context) (ids []string, err error) {
	brokers, err := cl.ListBrokers(ctx)
	for _, id := range brokers.NodeIDs() {
		ids = append(ids, fmt.Sprint(id))
	}
	return ids, err
}

// KafkaRelease returns the Kafka release with exactly these APIs, or nil.
func KafkaRelease(response *kmsg.ApiVersionsResponse) *string {
	guess, ok := strings.CutPrefix(kversion.FromApiVersionsResponse(response).VersionGuess(), "v")
	if !ok {
		return nil // the APIs are between two releases, or older or newer than all
	}
	return &guess
}

// MetadataWithInternal returns the brokers and all topics from one request.
func (cl *Cluster) MetadataWithInternal(ctx context.Context) (kadm.Metadata, error) {
	m, err := cl.Metadata(ctx)
	if err == nil && len(m.Brokers) == 0 {
		err = errors.New("the metadata contains no broker")
	}
	slices.SortFunc(m.Brokers, func(a, b kadm.BrokerDetail) int { return int(a.NodeID - b.NodeID) })
	return m, err
}
