// Package clusterinfo reads the state of a whole cluster, and lists its problems with their remedies.
package clusterinfo

import (
	"context"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/node/observe"
)

// State is the state of a cluster, for the commands that show or check a whole cluster.
type State struct {
	ID        string
	Quorum    *client.QuorumState // nil if the brokers do not have this API
	QuorumErr error
	// Hidden: the quorum exists, but this client may not ask it, or not through that broker
	Hidden        bool
	Brokers       []client.BrokerState
	Controllers   []client.ControllerState // members of the quorum that are not brokers
	VoterProblems []VoterProblem
	Cordoned      []int32            // brokers that get no new replicas
	CordonedDirs  map[int32][]string // the cordoned log directories of each broker
	Unreachable   []int32
	Unlisted      []int32 // brokers without the listener of this client; Brokers lacks them
	Partitions    []client.PartitionState
	MinISR        map[string]int // min.insync.replicas of the topics
	Disks         []DiskTrouble
	DiskMoves     []DiskMove
	Features      map[string]int16 // finalized features with their levels
	Buckets       []observe.Bucket // of the nodes; nil if the cluster uses none
	Gaps          StateGaps
}

// StateGaps has the reason for each part of a State that is incomplete, or nil.
type StateGaps struct {
	Quorum, Topics, MinISR, Disks, Buckets error
	Voters                                 error // controller.quorum.voters of the brokers
}

// Read requests the whole state.
func Read(ctx context.Context, cl *client.Cluster) (*State, error) {
	s := &State{Features: map[string]int16{}}
	var err error
	if s.ID, s.Brokers, err = cl.AllBrokers(ctx); err != nil {
		return nil, err
	}
	// A slow bucket or a silent broker delays this request, so it runs beside the others.
	var beside sync.WaitGroup
	defer beside.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	beside.Go(func() { s.Buckets, s.Gaps.Buckets = cl.Buckets(ctx) })
	var all []int32
	for _, b := range s.Brokers {
		all = append(all, b.ID)
	}
	if s.Quorum, s.QuorumErr = cl.Quorum(ctx); s.Quorum != nil {
		if len(s.Quorum.Controllers(all)) > 0 { // such a member may be a broker
			s.Unlisted = cl.Unlisted(ctx, s.Brokers).Brokers()
			all = append(all, s.Unlisted...)
		}
		if s.Controllers, s.QuorumErr = cl.Controllers(ctx, s.Quorum, all); s.QuorumErr != nil {
			s.Quorum = nil
		}
	}
	if s.QuorumErr != nil {
		if e := client.Classify(s.QuorumErr); e.Denied() || e.Kind == client.Unreachable {
			// Other clients may see it, or queryVersions reports the problem of that broker.
			if s.Gaps.Quorum = client.Gap("the metadata quorum", s.QuorumErr); e.Denied() {
				s.Gaps.Quorum = client.ErrClusterHidden
			}
			s.QuorumErr, s.Hidden = nil, true
		}
	}
	// A request may go to a silent broker. queryVersions then names that broker.
	if s.Partitions, err = cl.PartitionsWithMoves(ctx); isSilence(err) {
		s.Gaps.Topics = client.Gap("the partitions", err)
	} else if err != nil {
		return nil, err
	} else {
		s.Gaps.Topics = cl.HiddenTopics(ctx)
	}
	if s.MinISR, s.Gaps.MinISR, err = cl.MinISR(ctx, s.Partitions); isSilence(err) {
		s.Gaps.MinISR = client.Gap("min.insync.replicas", err)
	} else if err != nil {
		return nil, err
	}
	if err := queryVersions(ctx, cl, s); err != nil {
		return nil, err
	}
	if len(s.Unreachable)+len(s.fenced()) == len(s.Brokers) {
		s.QuorumErr = nil // no broker could be asked, which is reported already
	}
	if s.Quorum != nil {
		var configured map[int32][]int32
		configured, s.Gaps.Voters = ConfiguredVoters(ctx, cl, s.Serving())
		s.VoterProblems = voterProblems(s.Quorum, all, configured)
	}
	for _, response := range cl.AskForLogDirs(ctx, s.Serving()) {
		s.addLogDirs(response)
	}
	if beside.Wait(); s.Buckets == nil && len(s.Unreachable)+len(s.fenced()) > 0 {
		s.Gaps.Buckets = nil // these brokers are the reason, and they are reported
	}
	return s, ctx.Err()
}

// isSilence reports whether a broker has not responded.
func isSilence(err error) bool {
	return client.Is(err, client.Timeout) || client.Is(err, client.Unreachable)
}

// Serving returns the brokers that are not fenced and can be reached.
func (s *State) Serving() (ids []int32) {
	for _, b := range s.Brokers {
		if !b.Fenced && !slices.Contains(s.Unreachable, b.ID) {
			ids = append(ids, b.ID)
		}
	}
	return ids
}

// queryVersions requests the API versions of every broker at its advertised address, and records
// the brokers that cannot be reached.
func queryVersions(ctx context.Context, cl *client.Cluster, s *State) error {
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	responses, err := cl.ApiVersions(ctx)
	if err != nil {
		return err
	}
	s.addVersions(responses)
	return nil
}

func (s *State) addVersions(responses kadm.BrokersApiVersions) {
	for _, one := range responses.Sorted() {
		at := slices.IndexFunc(s.Brokers, func(b client.BrokerState) bool { return b.ID == one.NodeID })
		switch {
		case one.Err != nil:
			if at < 0 || !s.Brokers[at].Fenced {
				s.Unreachable = append(s.Unreachable, one.NodeID)
			}
		case at >= 0:
			s.Brokers[at].Release, s.Brokers[at].APIs = client.KafkaRelease(one.Raw()), len(one.Raw().ApiKeys)
		}
		if one.Err == nil {
			for _, f := range one.Raw().FinalizedFeatures {
				s.Features[f.Name] = f.MaxVersionLevel
			}
		}
	}
	// A broker that the controller has fenced since the list of brokers was read is not asked.
	for i := range s.Brokers {
		if _, asked := responses[s.Brokers[i].ID]; !asked {
			s.Brokers[i].Fenced = true
		}
	}
}

func (s *State) fenced() []int32 {
	var ids []int32
	for _, b := range s.Brokers {
		if b.Fenced {
			ids = append(ids, b.ID)
		}
	}
	return ids
}
