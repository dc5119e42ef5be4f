package main

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

// clusterState is the state of a cluster, for the commands that show or check a whole cluster.
type clusterState struct {
	id        string
	quorum    *quorumState // nil if the brokers do not have this API
	quorumErr error
	// hidden: the quorum exists, but this client may not ask it, or not through that broker
	hidden      bool
	brokers     []brokerState
	voters      []voterProblem
	unreachable []int32
	partitions  []partitionState
	least       map[string]int // min.insync.replicas of the topics
	disks       []diskTrouble
	features    map[string]int16 // finalized features with their levels
}

type brokerState struct {
	id     int32
	host   string
	port   int32
	rack   *string
	fenced bool
	speaks *string // the Kafka release with the same APIs, or nil
	apis   int
	size   *int64
}

// state requests the whole state.
func (cl *cluster) state(ctx context.Context) (*clusterState, error) {
	s := &clusterState{features: map[string]int16{}}
	var err error
	if s.id, s.brokers, err = cl.allBrokers(ctx); err != nil {
		return nil, err
	}
	if s.quorum, s.quorumErr = cl.quorum(ctx); s.quorumErr != nil {
		if f := explain(s.quorumErr); f.exit == exitDenied || f.code == "unreachable" {
			// Other clients may see it, or queryVersions reports the problem of that broker.
			s.quorumErr, s.hidden = nil, true
		}
	}
	if s.partitions, err = cl.partitions(ctx); err != nil {
		return nil, err
	}
	if s.least, err = cl.minISR(ctx, s.partitions); err != nil {
		return nil, err
	}
	if err := cl.queryVersions(ctx, s); err != nil {
		return nil, err
	}
	if len(s.unreachable)+len(s.fenced()) == len(s.brokers) {
		s.quorumErr = nil // no broker could be asked, which is reported already
	}
	if s.quorum != nil {
		var all, serving []int32
		for _, b := range s.brokers {
			if all = append(all, b.id); !b.fenced && !slices.Contains(s.unreachable, b.id) {
				serving = append(serving, b.id)
			}
		}
		s.voters = s.quorum.voterProblems(all, cl.configuredVoters(ctx, serving))
	}
	sizes, troubles := cl.logDirs(ctx)
	s.disks = troubles
	for i := range s.brokers {
		if size, ok := sizes[s.brokers[i].id]; ok {
			s.brokers[i].size = &size
		}
	}
	return s, nil
}

// allBrokers returns the id of the cluster and its brokers. It includes fenced brokers if the
// cluster has this API.
func (cl *cluster) allBrokers(ctx context.Context) (id string, all []brokerState, err error) {
	request := kmsg.NewPtrDescribeClusterRequest()
	request.IncludeFencedBrokers = true
	if response, err := request.RequestWith(ctx, cl.raw); err == nil && response.ErrorCode == 0 && len(response.Brokers) > 0 {
		for _, b := range response.Brokers {
			all = append(all, brokerState{id: b.NodeID, host: b.Host, port: b.Port, rack: b.Rack, fenced: b.IsFenced})
		}
		id = response.ClusterID
	} else if ctx.Err() != nil {
		return "", nil, ctx.Err()
	} else { // older brokers do not have this API
		m, err := cl.MetadataWithInternal(ctx)
		if err != nil {
			return "", nil, err
		}
		for _, b := range m.Brokers {
			all = append(all, brokerState{id: b.NodeID, host: b.Host, port: b.Port, rack: b.Rack})
		}
		id = m.Cluster
	}
	slices.SortFunc(all, func(a, b brokerState) int { return cmp.Compare(a.id, b.id) })
	return id, all, nil
}

// queryVersions requests the API versions of every broker at its advertised address, and records
// the brokers that cannot be reached.
func (cl *cluster) queryVersions(ctx context.Context, s *clusterState) error {
	ctx, cancel := context.WithTimeout(ctx, cl.timeout)
	defer cancel()
	answers, err := cl.ApiVersions(ctx)
	if err != nil {
		return err
	}
	for _, one := range answers.Sorted() {
		at := slices.IndexFunc(s.brokers, func(b brokerState) bool { return b.id == one.NodeID })
		switch {
		case one.Err != nil:
			if at < 0 || !s.brokers[at].fenced {
				s.unreachable = append(s.unreachable, one.NodeID)
			}
		case at >= 0:
			s.brokers[at].speaks, s.brokers[at].apis = release(one.Raw()), len(one.Raw().ApiKeys)
		}
		if one.Err == nil {
			for _, f := range one.Raw().FinalizedFeatures {
				s.features[f.Name] = f.MaxVersionLevel
			}
		}
	}
	return nil
}

// release returns the Kafka release with exactly these APIs, or nil.
func release(answer *kmsg.ApiVersionsResponse) *string {
	guess, ok := strings.CutPrefix(kversion.FromApiVersionsResponse(answer).VersionGuess(), "v")
	if !ok {
		return nil // the APIs are between two releases, or older or newer than all
	}
	return &guess
}

func (s *clusterState) fenced() []int32 {
	var ids []int32
	for _, b := range s.brokers {
		if b.fenced {
			ids = append(ids, b.id)
		}
	}
	return ids
}

// MetadataWithInternal returns the brokers and all topics from one request.
func (cl *cluster) MetadataWithInternal(ctx context.Context) (kadm.Metadata, error) {
	m, err := cl.Metadata(ctx)
	if err == nil && len(m.Brokers) == 0 {
		err = errors.New("the metadata contains no broker")
	}
	slices.SortFunc(m.Brokers, func(a, b kadm.BrokerDetail) int { return int(a.NodeID - b.NodeID) })
	return m, err
}
