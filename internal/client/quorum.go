package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/meta"
)

// QuorumState is the state of the metadata quorum.
type QuorumState struct {
	Leader    int32   `json:"leader"`
	Epoch     int32   `json:"epoch"`
	LogEnd    int64   `json:"log_end_offset"`
	Voters    []Voter `json:"voters"`
	Observers []Voter `json:"observers"`

	committed int64 // the high watermark of the metadata log
	hasTimes  bool  // the leader tells when it has heard the members; Kafka does from 3.3 on
}

// Voter is the state of one replica of the metadata log.
type Voter struct {
	ID        int32    `json:"id"`
	LogEnd    int64    `json:"log_end_offset"`
	Lag       int64    `json:"lag"`
	CaughtUp  *int64   `json:"caught_up_ms_ago"` // time by the clock of the leader; null if unknown
	Endpoints []string `json:"endpoints"`
	// Directory is the id of the log directory with its votes. A change of the voters must name it.
	Directory [16]byte `json:"-"`
	// Heard is the age of its last message to the leader. It is nil if this leader has had none.
	Heard *time.Duration `json:"-"`
}

// DescribeQuorum returns the state of the metadata quorum from its leader.
func (cl *Cluster) DescribeQuorum(ctx context.Context) (*kmsg.DescribeQuorumResponse, *kmsg.DescribeQuorumResponseTopicPartition, error) {
	return describeQuorum(ctx, cl.MetadataSource())
}

func describeQuorum(ctx context.Context, broker kmsg.Requestor) (*kmsg.DescribeQuorumResponse, *kmsg.DescribeQuorumResponseTopicPartition, error) {
	request := kmsg.NewPtrDescribeQuorumRequest()
	topic := kmsg.NewDescribeQuorumRequestTopic()
	topic.Topic = meta.MetadataTopic
	topic.Partitions = append(topic.Partitions, kmsg.NewDescribeQuorumRequestTopicPartition())
	request.Topics = append(request.Topics, topic)
	response, err := request.RequestWith(ctx, broker)
	if err != nil {
		return nil, nil, err
	}
	if err := kerr.ErrorForCode(response.ErrorCode); err != nil {
		return nil, nil, fmt.Errorf("%w: %s", err, OrEmpty(response.ErrorMessage))
	}
	if len(response.Topics) == 0 || len(response.Topics[0].Partitions) == 0 {
		return nil, nil, errors.New("the response about the metadata quorum is empty")
	}
	p := &response.Topics[0].Partitions[0]
	if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
		return nil, nil, err
	}
	return response, p, nil
}

// Quorum returns the state of the metadata quorum, or nil if the brokers do not have this API.
func (cl *Cluster) Quorum(ctx context.Context) (*QuorumState, error) {
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	return readQuorum(ctx, cl.MetadataSource())
}

func readQuorum(ctx context.Context, broker kmsg.Requestor) (*QuorumState, error) {
	response, p, err := describeQuorum(ctx, broker)
	if IsUnsupported(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	q := &QuorumState{Leader: p.LeaderID, Epoch: p.LeaderEpoch, Voters: []Voter{}, Observers: []Voter{}, committed: p.HighWatermark}
	now := int64(-1)
	for _, v := range p.CurrentVoters {
		q.LogEnd = max(q.LogEnd, v.LogEndOffset)
		if v.ReplicaID == p.LeaderID {
			now = v.LastCaughtUpTimestamp // the time of the leader itself is its current time
		}
	}
	q.hasTimes = now > 0
	row := func(v kmsg.DescribeQuorumResponseTopicPartitionReplicaState) Voter {
		r := Voter{ID: v.ReplicaID, LogEnd: v.LogEndOffset, Lag: q.LogEnd - max(v.LogEndOffset, 0), Endpoints: []string{}, Directory: v.ReplicaDirectoryID}
		if now > 0 && v.LastCaughtUpTimestamp > 0 {
			r.CaughtUp = new(max(0, now-v.LastCaughtUpTimestamp))
		}
		if now > 0 && v.LastFetchTimestamp > 0 {
			r.Heard = new(time.Duration(max(0, now-v.LastFetchTimestamp)) * time.Millisecond)
		}
		for _, node := range response.Nodes {
			for _, l := range node.Listeners {
				if node.NodeID == v.ReplicaID {
					r.Endpoints = append(r.Endpoints, l.Name+"://"+net.JoinHostPort(l.Host, strconv.Itoa(int(l.Port))))
				}
			}
		}
		return r
	}
	for _, v := range p.CurrentVoters {
		q.Voters = append(q.Voters, row(v))
	}
	for _, v := range p.Observers {
		q.Observers = append(q.Observers, row(v))
	}
	byID := func(a, b Voter) int { return int(a.ID - b.ID) }
	slices.SortFunc(q.Voters, byID)
	slices.SortFunc(q.Observers, byID)
	return q, nil
}

// Controller returns the leader of the metadata quorum. With KRaft the metadata response can
// contain any broker as controller, so it is used only without such a quorum.
func (cl *Cluster) Controller(ctx context.Context, m kadm.Metadata) (int32, error) {
	q, err := cl.Quorum(ctx)
	switch {
	case err != nil:
		return -1, err
	case q == nil:
		return m.Controller, nil
	}
	return q.Leader, nil
}

// Behind returns the voters that have not been caught up for 10 seconds.
func (q *QuorumState) Behind() []int32 {
	const patience = 10 * time.Second
	ids := []int32{}
	for _, v := range q.Voters {
		if v.ID != q.Leader && (v.LogEnd < 0 || (v.CaughtUp != nil && *v.CaughtUp > patience.Milliseconds())) {
			ids = append(ids, v.ID)
		}
	}
	return ids
}

// VoterIDs returns the ids of the voters in order.
func (q *QuorumState) VoterIDs() (ids []int32) {
	for _, v := range q.Voters {
		ids = append(ids, v.ID)
	}
	return ids
}

// Sentence describes the quorum on one line.
func (q *QuorumState) Sentence() string {
	var lag int64
	for _, v := range q.Voters {
		lag = max(lag, v.Lag)
	}
	s := fmt.Sprintf("%d, epoch %d; voters %s", q.Leader, q.Epoch, text.JoinNumbers(q.VoterIDs()))
	if len(q.Voters) > 1 {
		s += ", largest lag " + text.Counted(int(lag), "record")
	}
	if n := len(q.Observers); n > 0 {
		s += ", and " + text.Counted(n, "observer")
	}
	return s
}
