package clustercmd

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/diskspace"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/client"
	"github.com/millrace/millrace/internal/cluster/balance"
)

// patience returns the time for which a long command waits for a controller or a node that is away.
func patience(cl *client.Cluster) time.Duration { return 4 * cl.Timeout }

// persist repeats an attempt while it fails for a reason that a restart or an election explains. The
// attempt must be safe to repeat.
func persist(ctx context.Context, cl *client.Cluster, attempt func(context.Context) error) error {
	for begin, pause := time.Now(), 50*time.Millisecond; ; pause = min(2*pause, time.Second) {
		one, cancel := context.WithTimeout(ctx, cl.Timeout)
		err := attempt(one)
		cancel()
		var kafka *kerr.Error
		var final *cli.Failure
		if err == nil || errors.As(err, &final) || errors.As(err, &kafka) && !kafka.Retriable || cli.IsUnsupported(err) || time.Since(begin) > patience(cl) {
			return err
		}
		if err := sleep(ctx, pause); err != nil {
			return err
		}
	}
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}

// survey is the state of a cluster from which a plan is made.
type survey struct {
	clusterID  string
	nodes      []node // by id; with those that are not registered, but have replicas
	partitions []client.PartitionState
	moving     map[client.PartitionName]reassignmentRow
}

// node is a broker in a survey.
type node struct {
	id           int32
	rack         string
	up           bool // it is not fenced and has answered
	unregistered bool // only its replicas name it
	logDirs
}

// logDirs describes the log directories of a broker.
type logDirs struct {
	usable   []string         // those that take replicas
	cordoned bool             // all of them are cordoned
	failed   bool             // one of them has failed, so its replicas are not listed
	room     int64            // bytes that the usable ones can take; -1 if unknown
	rooms    map[string]int64 // the same for each directory that tells its size
	damaged  map[client.PartitionName]bool
	replicas map[client.PartitionName]replicaCopy
	futures  map[client.PartitionName]replicaCopy // copies on their way to another directory
}

// roomOf returns the bytes that a volume can take until it is nearly full. Its broker refuses
// producers only when a further third of the remaining space is used, so there is time to cancel a
// copy.
func roomOf(total, usable int64) int64 { return max(0, usable-diskspace.KeptFree(total)*3/2) }

// roomIn returns the bytes that a directory can take at most, or -1 if that is unknown.
func (d *logDirs) roomIn(dir string) int64 {
	if room, known := d.rooms[dir]; known {
		return room
	}
	return d.room
}

// lacks reports whether a replica of the broker is in a directory that has failed.
func (d *logDirs) lacks(name client.PartitionName) bool {
	_, listed := d.replicas[name]
	return d.failed && !listed
}

// hasLost reports whether a replica of the broker is damaged, or in a directory that has failed.
func (d *logDirs) hasLost(name client.PartitionName) bool { return d.lacks(name) || d.damaged[name] }

type replicaCopy struct {
	dir  string
	size int64
}

func takeSurvey(ctx context.Context, cl *client.Cluster) (s *survey, err error) {
	err = persist(ctx, cl, func(ctx context.Context) error {
		s = &survey{moving: map[client.PartitionName]reassignmentRow{}}
		// A partition lists the old and the new replicas while it moves. So the moves are listed before
		// and after the partitions.
		before, err := listMoves(ctx, cl, nil)
		if err != nil {
			return err
		}
		if s.partitions, err = cl.Partitions(ctx); err != nil {
			return err
		}
		after, err := listMoves(ctx, cl, nil)
		for _, m := range slices.Concat(before, after) {
			s.moving[m.PartitionName] = m
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	if s.clusterID, s.nodes, err = surveyNodes(ctx, cl); err != nil {
		return nil, err
	}
	for i := range s.partitions {
		for _, id := range s.partitions[i].Replicas {
			if at, found := slices.BinarySearchFunc(s.nodes, id, compareNode); !found {
				s.nodes = slices.Insert(s.nodes, at, node{id: id, unregistered: true})
			}
		}
	}
	return s, nil
}

// surveyNodes returns the id of the cluster and its registered brokers.
func surveyNodes(ctx context.Context, cl *client.Cluster) (id string, nodes []node, err error) {
	var brokers []client.BrokerState
	if err := persist(ctx, cl, func(ctx context.Context) (err error) {
		id, brokers, err = cl.AllBrokers(ctx)
		return err
	}); err != nil {
		return "", nil, err
	}
	nodes = make([]node, len(brokers))
	errs := make([]error, len(brokers))
	var all sync.WaitGroup
	for i, b := range brokers {
		n := &nodes[i]
		if n.id = b.ID; b.Rack != nil {
			n.rack = *b.Rack
		}
		if !b.Fenced {
			all.Go(func() {
				n.logDirs, errs[i] = describeDirs(ctx, cl, n.id, nil)
				n.up = errs[i] == nil
			})
		}
	}
	all.Wait()
	for _, err := range errs {
		if err != nil && cli.Explain(err).Exit == cli.ExitDenied {
			return "", nil, err
		}
	}
	return id, nodes, ctx.Err()
}

// describeDirs returns the log directories of a broker with the given partitions, or with all for nil.
func describeDirs(ctx context.Context, cl *client.Cluster, id int32, only []client.PartitionName) (logDirs, error) {
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	request := kmsg.NewPtrDescribeLogDirsRequest()
	for topic, partitions := range byTopic(only) {
		request.Topics = append(request.Topics, kmsg.DescribeLogDirsRequestTopic{Topic: topic, Partitions: partitions})
	}
	response, err := request.RequestWith(ctx, cl.Raw.Broker(int(id)))
	if err == nil {
		err = kerr.ErrorForCode(response.ErrorCode)
	}
	if err != nil {
		return logDirs{}, err
	}
	dirs := logDirs{replicas: map[client.PartitionName]replicaCopy{}, futures: map[client.PartitionName]replicaCopy{},
		rooms: map[string]int64{}, damaged: map[client.PartitionName]bool{}}
	for _, d := range response.Dirs {
		for _, t := range d.Topics {
			for _, p := range t.Partitions {
				name, list := client.PartitionName{Topic: t.Topic, Partition: p.Partition}, dirs.replicas
				if p.IsFuture {
					list = dirs.futures
				} else if p.OffsetLag < 0 {
					dirs.damaged[name] = true
				}
				list[name] = replicaCopy{d.Dir, max(p.Size, 0)}
			}
		}
		if dirs.failed = dirs.failed || d.ErrorCode != 0; d.ErrorCode == 0 && d.TotalBytes > 0 {
			dirs.rooms[d.Dir] = roomOf(d.TotalBytes, d.UsableBytes)
		}
		if dirs.cordoned = dirs.cordoned || d.IsCordoned; d.ErrorCode != 0 || d.IsCordoned {
			continue
		}
		if dirs.usable = append(dirs.usable, d.Dir); d.TotalBytes <= 0 || dirs.room < 0 {
			dirs.room = -1
		} else {
			dirs.room += dirs.rooms[d.Dir]
		}
	}
	slices.Sort(dirs.usable)
	dirs.cordoned = dirs.cordoned && len(dirs.usable) == 0
	return dirs, nil
}

func byTopic(names []client.PartitionName) map[string][]int32 {
	topics := map[string][]int32{}
	for _, n := range names {
		topics[n.Topic] = append(topics[n.Topic], n.Partition)
	}
	return topics
}

// statesOf returns the present state of some partitions. Deleted ones are missing.
func statesOf(ctx context.Context, cl *client.Cluster, names []client.PartitionName) (map[client.PartitionName]*client.PartitionState, error) {
	states := map[client.PartitionName]*client.PartitionState{}
	if len(names) == 0 {
		return states, nil
	}
	list, err := cl.Partitions(ctx, slices.Collect(maps.Keys(byTopic(names)))...)
	for i := range list {
		states[list[i].PartitionName] = &list[i]
	}
	return states, err
}

func compareNode(n node, id int32) int { return int(n.id) - int(id) }

// node returns the node with that id, or nil.
func (s *survey) node(id int32) *node {
	if at, found := slices.BinarySearchFunc(s.nodes, id, compareNode); found {
		return &s.nodes[at]
	}
	return nil
}

func (s *survey) isUp(id int32) bool { n := s.node(id); return n != nil && n.up }

// running returns the ids of the nodes that are up.
func (s *survey) running() (ids []int32) {
	for _, n := range s.nodes {
		if n.up {
			ids = append(ids, n.id)
		}
	}
	return ids
}

// size returns the size of the largest replica of a partition.
func (s *survey) size(name client.PartitionName, replicas []int32) (size int64) {
	for _, id := range replicas {
		if n := s.node(id); n != nil {
			size = max(size, n.replicas[name].size)
		}
	}
	return size
}

// planNodes returns the nodes for the planner. leaving is noNode if no node leaves.
func (s *survey) planNodes(leaving int32) []balance.Node {
	var nodes []balance.Node
	for _, n := range s.nodes {
		state := balance.Open
		switch {
		case n.id == leaving:
			state = balance.Leaving
		case !n.up || len(n.usable) == 0:
			state = balance.Fixed
		}
		var room []int64
		for _, dir := range n.usable {
			room = append(room, n.roomIn(dir))
		}
		nodes = append(nodes, balance.Node{ID: n.id, Rack: n.rack, State: state, Disks: n.usable, Room: room})
	}
	return nodes
}

// lostReplica returns a replica in a log directory that has failed. The node is nil without one.
func (s *survey) lostReplica() (client.PartitionName, *node) {
	for i := range s.partitions {
		p := &s.partitions[i]
		for _, id := range without(p.Replicas, s.moving[p.PartitionName].Adding...) {
			if n := s.node(id); n.lacks(p.PartitionName) {
				return p.PartitionName, n
			}
		}
	}
	return client.PartitionName{}, nil
}

func without(list []int32, others ...int32) []int32 {
	return slices.DeleteFunc(slices.Clone(list), func(id int32) bool { return slices.Contains(others, id) })
}
