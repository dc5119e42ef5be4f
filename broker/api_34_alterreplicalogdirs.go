package broker

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/internal/node/cordon"
	"github.com/millrace/millrace/internal/node/mover"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// AlterReplicaLogDirs, versions 1-2: moves replicas of this broker to other log directories.
//
//   - The response is sent when the moves have begun. DescribeLogDirs shows their progress.
//   - The present directory of a replica cancels its move.
//   - A replica that this broker lacks gets REPLICA_NOT_AVAILABLE, or UNKNOWN_TOPIC_OR_PARTITION if
//     the cluster lacks the partition. The replica is created in that directory if it comes before
//     the next start.
//   - A directory without room for the replica gets KAFKA_STORAGE_ERROR. Kafka begins such a move.
//   - A cordoned directory gets INVALID_REPLICA_ASSIGNMENT, unless it has the replica. So a move out
//     of it can be cancelled, which Kafka refuses.
//   - Of several directories for one partition the last one counts.

func (n *Node) handleAlterReplicaLogDirs(c *call, req *wire.AlterReplicaLogDirsRequest) {
	count := len(req.Dirs)
	for i := range req.Dirs {
		for j := range req.Dirs[i].Topics {
			count += 1 + len(req.Dirs[i].Topics[j].Partitions)
		}
	}
	if count > maxPartitions {
		c.fail(errTooManyPartitions)
		return
	}
	allowed := c.allowedOnCluster(meta.OpAlter)
	c.resume(adminIO, func() { // a move begins with file work
		resp := new(wire.AlterReplicaLogDirsResponse)
		resp.Default()
		var moves events.Tally
		for _, t := range requestedDirs(req) {
			rt := resp.AddResult()
			rt.TopicName = t.name
			for _, index := range t.partitions {
				rp := rt.AddPartition()
				rp.Index, rp.ErrorCode = index, wire.ClusterAuthorizationFailed
				if allowed {
					rp.ErrorCode = codeOf(n.moveReplica(t.name, index, t.paths[index]))
				}
				if rp.ErrorCode == wire.None {
					broker := fmt.Sprint("broker ", n.id) // its paths need the right to describe the cluster
					moves.Add(events.Event{Kind: events.Reassigned, Object: events.Object{Topic: t.name, Resource: broker},
						Cause: "moved within " + broker + " to the log directory " + t.paths[index]}, index)
				}
			}
		}
		moves.Drain(c.note)
		c.respond(func(dst []byte) []byte { return resp.Append(c.header.Version, dst) })
	})
}

// topicDirs has the directories that a request names for the partitions of a topic.
type topicDirs struct {
	name       string
	partitions []int32 // each partition once, in the order of the request
	paths      map[int32]string
}

func requestedDirs(req *wire.AlterReplicaLogDirsRequest) (topics []*topicDirs) {
	byName := map[string]*topicDirs{}
	for _, dir := range req.Dirs {
		for _, asked := range dir.Topics {
			for _, index := range asked.Partitions {
				t := byName[asked.Name]
				if t == nil {
					t = &topicDirs{name: asked.Name, paths: map[int32]string{}}
					byName[t.name], topics = t, append(topics, t)
				}
				if _, twice := t.paths[index]; !twice {
					t.partitions = append(t.partitions, index)
				}
				t.paths[index] = dir.LogDir
			}
		}
	}
	return topics
}

// moveReplica begins the move of one replica. It blocks.
func (n *Node) moveReplica(topic string, partition int32, path string) error {
	if !engine.Movable(topic, partition) {
		return wire.InvalidTopicException
	}
	isPath := func(configured string) bool { return cordon.Absolute(configured) == filepath.Clean(path) }
	i := slices.IndexFunc(n.disks.Data, func(d *engine.Dir) bool { return isPath(d.Path()) })
	switch {
	case i < 0 && slices.ContainsFunc(n.disks.NotFound, isPath):
		return wire.KafkaStorageError
	case i < 0:
		return wire.LogDirNotFound
	}
	err := n.broker.mover.Alter(topic, partition, n.disks.Data[i])
	if t := n.image().TopicByName(topic); codeOf(err) == wire.ReplicaNotAvailable && (t == nil || t.Partition(partition) == nil) {
		return wire.UnknownTopicOrPartition
	}
	return err
}

// newMover completes the moves that a crash has interrupted. It is called before any log is used.
func (h *brokerHalf) newMover() *mover.Mover {
	return mover.New(mover.Options{
		Dirs:     h.disks.Data,
		NodeID:   h.id,
		Log:      h.log,
		Rate:     h.config.MoveRate,
		Cordoned: h.cordons.Has,
		Report:   h.member.Client.ReportDirectories,
	})
}
