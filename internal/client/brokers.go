package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/millrace/millrace/internal/client/stall"
)

// BrokerState is one broker in the metadata.
type BrokerState struct {
	ID     int32
	Host   string
	Port   int32
	Rack   *string
	Fenced bool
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
	raw, err := cl.MetadataSource().Request(ctx, request)
	if err != nil && !IsUnsupported(err) { // the metadata below lacks the fenced brokers
		raw, err = cl.AskAnyBroker(ctx, request)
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
	response, err := cl.brokersOfAny(ctx)
	if err != nil {
		return nil, err
	}
	byID := func(a, b kmsg.MetadataResponseBroker) int { return cmp.Compare(a.NodeID, b.NodeID) }
	for _, b := range slices.SortedFunc(slices.Values(response.Brokers), byID) {
		ids = append(ids, fmt.Sprint(b.NodeID))
	}
	return ids, nil
}

// Versions requests the API versions of a broker at its advertised address.
func (cl *Cluster) Versions(ctx context.Context, broker int32) (*kmsg.ApiVersionsResponse, error) {
	request := kmsg.NewPtrApiVersionsRequest()
	request.ClientSoftwareName, request.ClientSoftwareVersion = "millrace", "0"
	response, err := request.RequestWith(ctx, Retrying(cl.Raw.Broker(int(broker))))
	if err == nil {
		err = kerr.ErrorForCode(response.ErrorCode)
	}
	if err != nil {
		return nil, err
	}
	return response, nil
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

// brokersOfAny returns the brokers of the cluster. If the broker that the client chooses is silent
// for a moment, all others are asked, too.
func (cl *Cluster) brokersOfAny(ctx context.Context) (*kmsg.MetadataResponse, error) {
	type result struct {
		response *kmsg.MetadataResponse
		err      error
	}
	first := make(chan result, 1)
	ask := func(broker kmsg.Requestor, reportError bool) {
		request := kmsg.NewPtrMetadataRequest()
		request.Topics = []kmsg.MetadataRequestTopic{} // nil would ask for all
		if response, err := request.RequestWith(ctx, stall.NamingDials(broker)); err == nil || reportError {
			select {
			case first <- result{response, err}:
			default:
			}
		}
	}
	go ask(cl.Raw, true)
	askAll := time.AfterFunc(firstSeedPatience, func() {
		for _, broker := range cl.Raw.DiscoveredBrokers() {
			go ask(broker, false)
		}
	})
	defer askAll.Stop()
	r := <-first
	return r.response, r.err
}
