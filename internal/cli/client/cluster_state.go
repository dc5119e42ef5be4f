package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/millrace/millrace/internal/cli"
)

// ClusterState is the state of a cluster, for the commands that show or check a whole cluster.
type ClusterState struct {
	ID        string
	Quorum    *QuorumState // nil if the brokers do not have this API
	QuorumErr error
	// Hidden: the quorum exists, but this client may not ask it, or not through that broker
	Hidden        bool
	Brokers       []BrokerState
	VoterProblems []VoterProblem
	Cordoned      []int32 // brokers that get no new replicas
	Unreachable   []int32
	Partitions    []PartitionState
	MinISR        map[string]int // min.insync.replicas of the topics
	Disks         []DiskTrouble
	DiskMoves     []DiskMove
	Features      map[string]int16 // finalized features with their levels
	Gaps          StateGaps
}

// StateGaps has the reason for each part of a ClusterState that is incomplete, or nil.
type StateGaps struct {
	Quorum, Topics, MinISR, Disks error
	Voters                        error // controller.quorum.voters of the brokers
}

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

// State requests the whole state.
func (cl *Cluster) State(ctx context.Context) (*ClusterState, error) {
	s := &ClusterState{Features: map[string]int16{}}
	var err error
	if s.ID, s.Brokers, err = cl.AllBrokers(ctx); err != nil {
		return nil, err
	}
	if s.Quorum, s.QuorumErr = cl.Quorum(ctx); s.QuorumErr != nil {
		if f := cli.Explain(s.QuorumErr); f.Exit == cli.ExitDenied || f.Code == "unreachable" {
			// Other clients may see it, or queryVersions reports the problem of that broker.
			if s.Gaps.Quorum = Gap("the metadata quorum", s.QuorumErr); f.Exit == cli.ExitDenied {
				s.Gaps.Quorum = errClusterHidden
			}
			s.QuorumErr, s.Hidden = nil, true
		}
	}
	if s.Partitions, err = cl.PartitionsWithMoves(ctx); err != nil {
		return nil, err
	}
	s.Gaps.Topics = cl.HiddenTopics(ctx)
	if s.MinISR, s.Gaps.MinISR, err = cl.MinISR(ctx, s.Partitions); err != nil {
		return nil, err
	}
	if err := cl.queryVersions(ctx, s); err != nil {
		return nil, err
	}
	if len(s.Unreachable)+len(s.fenced()) == len(s.Brokers) {
		s.QuorumErr = nil // no broker could be asked, which is reported already
	}
	var all []int32
	for _, b := range s.Brokers {
		all = append(all, b.ID)
	}
	if s.Quorum != nil {
		var configured map[int32][]int32
		configured, s.Gaps.Voters = cl.ConfiguredVoters(ctx, s.Serving())
		s.VoterProblems = s.Quorum.VoterProblems(all, configured)
	}
	for _, answer := range cl.askForLogDirs(ctx, s.Serving()) {
		s.addLogDirs(answer)
	}
	return s, ctx.Err()
}

// Serving returns the brokers that are not fenced and can be reached.
func (s *ClusterState) Serving() (ids []int32) {
	for _, b := range s.Brokers {
		if !b.Fenced && !slices.Contains(s.Unreachable, b.ID) {
			ids = append(ids, b.ID)
		}
	}
	return ids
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
	if response, err := request.RequestWith(ctx, cl.Raw); err == nil && response.ErrorCode == 0 && len(response.Brokers) > 0 {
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

// queryVersions requests the API versions of every broker at its advertised address, and records
// the brokers that cannot be reached.
func (cl *Cluster) queryVersions(ctx context.Context, s *ClusterState) error {
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	answers, err := cl.ApiVersions(ctx)
	if err != nil {
		return err
	}
	for _, one := range answers.Sorted() {
		at := slices.IndexFunc(s.Brokers, func(b BrokerState) bool { return b.ID == one.NodeID })
		switch {
		case one.Err != nil:
			if at < 0 || !s.Brokers[at].Fenced {
				s.Unreachable = append(s.Unreachable, one.NodeID)
			}
		case at >= 0:
			s.Brokers[at].Release, s.Brokers[at].APIs = KafkaRelease(one.Raw()), len(one.Raw().ApiKeys)
		}
		if one.Err == nil {
			for _, f := range one.Raw().FinalizedFeatures {
				s.Features[f.Name] = f.MaxVersionLevel
			}
		}
	}
	return nil
}

// KafkaRelease returns the Kafka release with exactly these APIs, or nil.
func KafkaRelease(answer *kmsg.ApiVersionsResponse) *string {
	guess, ok := strings.CutPrefix(kversion.FromApiVersionsResponse(answer).VersionGuess(), "v")
	if !ok {
		return nil // the APIs are between two releases, or older or newer than all
	}
	return &guess
}

func (s *ClusterState) fenced() []int32 {
	var ids []int32
	for _, b := range s.Brokers {
		if b.Fenced {
			ids = append(ids, b.ID)
		}
	}
	return ids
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
