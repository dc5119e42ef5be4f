// Package ops is the one place that judges a cluster. The commands and the console only print its
// results.
//
// A Snapshot is the state of a cluster, with its age and with the parts that could not be read. Read
// takes one for a verdict on health, and Survey one for a plan. The checks are pure functions of a
// snapshot, and Snapshot.Judge runs all of them. The packages below this one change a cluster.
//
// docs/design/monitoring.md describes the design as a whole.
package ops

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/ops/problem"
)

// Snapshot is the state of a cluster. Its metadata is current unless Gaps.Metadata is set.
type Snapshot struct {
	At        time.Time // time at which the reading of the oldest part began
	ClusterID string
	Features  map[string]int16 // finalized features with their levels

	Nodes    []Node  // the brokers, by id
	Unlisted []int32 // brokers without the listener of this client; Nodes lacks them
	Outdated []int32 // brokers that respond, and lag behind the metadata of the others

	// Quorum is nil if the brokers lack its API, or with QuorumErr or Gaps.Quorum. A survey has an
	// empty quorum instead.
	Quorum      *client.QuorumState
	QuorumErr   error                    // why no controller responds
	Controllers []client.ControllerState // members of the quorum that are not brokers
	// ControllerIDs has the nodes that are registered with only the controller role. Only a survey
	// has them, and only from Millrace.
	ControllerIDs    []int32
	ConfiguredVoters map[int32][]int32 // the ids in controller.quorum.voters, by broker

	Partitions []client.PartitionState // partitions in order
	MinISR     map[string]int          // min.insync.replicas by topic
	Blocked    *BlockedTopics          // nil if the brokers suffice for the internal topics
	// Moving has the reassignments in progress. Only a survey has them.
	Moving map[client.PartitionName]Reassignment

	// These parts come from the reports of the nodes, which Kafka does not make.
	Reported []observe.Node
	Groups   []observe.Group
	Buckets  []observe.Bucket // nil if the cluster uses none
	// GroupsMissing reports that Groups lacks some groups with members, although all brokers run.
	GroupsMissing bool

	Gaps Gaps
}

// Gaps has the reason for each part of a Snapshot that is incomplete, or nil.
type Gaps struct {
	Metadata                               error // brokers and partitions may be outdated
	Quorum, Topics, MinISR, Disks, Buckets error
	ConfiguredVoters, Blocked              error
	Reports                                error // the report of a running broker is missing
}

// Node is a broker.
type Node struct {
	ID   int32
	Host string
	Port int32
	Rack string

	Fenced       bool
	Unregistered bool  // only replicas name the node
	Up           bool  // the node is not fenced, and has responded
	Unreachable  error // why a broker that is not fenced has not responded

	Release *string // the Kafka release with the same APIs, or nil
	APIs    int
	LogDirs
}

func nodeOf(b client.BrokerState) Node {
	return Node{ID: b.ID, Host: b.Host, Port: b.Port, Rack: client.OrEmpty(b.Rack), Fenced: b.Fenced}
}

// Address returns the advertised address of the broker.
func (n *Node) Address() string { return net.JoinHostPort(n.Host, strconv.Itoa(int(n.Port))) }

// CompareNode orders nodes by id, for a binary search.
func CompareNode(n Node, id int32) int { return cmp.Compare(n.ID, id) }

// Node returns the broker with that id, or nil.
func (s *Snapshot) Node(id int32) *Node {
	if at, found := slices.BinarySearchFunc(s.Nodes, id, CompareNode); found {
		return &s.Nodes[at]
	}
	return nil
}

// IsUp reports whether a broker exists and is up.
func (s *Snapshot) IsUp(id int32) bool {
	n := s.Node(id)
	return n != nil && n.Up
}

func (s *Snapshot) idsWhere(chosen func(*Node) bool) (ids []int32) {
	for i := range s.Nodes {
		if chosen(&s.Nodes[i]) {
			ids = append(ids, s.Nodes[i].ID)
		}
	}
	return ids
}

// IDs returns the ids of all brokers.
func (s *Snapshot) IDs() []int32 { return s.idsWhere(func(*Node) bool { return true }) }

// Running returns the brokers that are up.
func (s *Snapshot) Running() []int32 { return s.idsWhere(func(n *Node) bool { return n.Up }) }

// Fenced returns the brokers from which the controller gets no heartbeats.
func (s *Snapshot) Fenced() []int32 { return s.idsWhere(func(n *Node) bool { return n.Fenced }) }

// Unreachable returns the brokers that are not fenced, and have not responded.
func (s *Snapshot) Unreachable() []int32 {
	return s.idsWhere(func(n *Node) bool { return n.Unreachable != nil })
}

// Cordoned returns the brokers that get no new replicas.
func (s *Snapshot) Cordoned() []int32 { return s.idsWhere(func(n *Node) bool { return n.Cordoned }) }

// Size returns the size of the largest replica of a partition.
func (s *Snapshot) Size(name client.PartitionName, replicas []int32) (size int64) {
	for _, id := range replicas {
		if n := s.Node(id); n != nil {
			size = max(size, n.Replicas[name].Size)
		}
	}
	return size
}

// NoSuchNode returns the error for an id that is not in the cluster. The message also names the
// controllers.
func (s *Snapshot) NoSuchNode(id int32, controllers ...int32) error {
	ids := slices.Sorted(slices.Values(append(s.IDs(), controllers...)))
	return problem.New(problem.Failed, "unknown_broker", fmt.Sprintf("node %d is not in the cluster, which has the nodes %s", id, text.JoinNumbers(ids)),
		"millrace cluster info shows all nodes")
}

// RacksOf returns the number of racks of some nodes.
func (s *Snapshot) RacksOf(ids []int32) int {
	var racks []string
	for _, id := range ids {
		if n := s.Node(id); n != nil && n.Rack != "" && !slices.Contains(racks, n.Rack) {
			racks = append(racks, n.Rack)
		}
	}
	return len(racks)
}
