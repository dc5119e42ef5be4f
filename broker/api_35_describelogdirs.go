package broker

import (
	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/node/cordon"
	"github.com/millrace/millrace/internal/node/mover"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
)

// DescribeLogDirs, versions 1-5: the log directories, the size of their volumes, and the sizes of
// the partitions in them.
//
//   - A directory that has failed, or was not found by the start, has KAFKA_STORAGE_ERROR and no
//     partitions.
//   - A partition that moves between directories is also listed in its target, with is_future_key.
//     Its offset lag there is an estimate.
//   - A directory is cordoned if cordoned.log.dirs names it.
//   - Null means every topic. An empty list means none, so the response has only the sizes of the
//     volumes. Partitions that this broker lacks are ignored.
//   - The offset lag of a damaged partition is -1, which Kafka uses for an unknown lag. `millrace
//     cluster health` reports the damage. A loss that no operator has accepted counts as damage.
//   - The size of a partition is that of its segments, open or not. The metadata log is not
//     listed, as in Kafka.

func (n *Node) handleDescribeLogDirs(c *call, req *wire.DescribeLogDirsRequest) {
	count := 0
	for i := range req.Topics {
		count += 1 + len(req.Topics[i].Partitions)
	}
	if count > maxPartitions {
		c.fail(errTooManyPartitions)
		return
	}
	resp := new(wire.DescribeLogDirsResponse)
	resp.Default()
	if !c.allowedOnCluster(meta.OpDescribe) {
		resp.ErrorCode = wire.ClusterAuthorizationFailed
		c.respond(func(dst []byte) []byte { return resp.Append(c.header.Version, dst) })
		return
	}
	c.resume(adminIO, func() {
		if req.Topics == nil {
			n.broker.losses.Search()
		}
		n.addLogDirs(resp)
		next := c.adminLane()
		if req.Topics == nil {
			next = adminLarge
		}
		c.resume(next, func() {
			for i, dir := range n.disks.Data {
				if d := &resp.Results[i]; d.ErrorCode == wire.None {
					(&dirSizes{d, dir, n.broker.table, n.broker.mover}).list(n.image(), req)
				}
			}
			c.respondWith(resp)
		})
	})
}

// addLogDirs adds the directories without their partitions, first those of disks.Data. It asks the
// file systems for their sizes, and so it may block.
func (n *Node) addLogDirs(resp *wire.DescribeLogDirsResponse) {
	add := func(path string) *wire.DescribeLogDirsResponseResult {
		d := resp.AddResult()
		d.LogDir, d.IsCordoned = cordon.Absolute(path), n.broker.cordons.Has(path)
		return d
	}
	for _, dir := range n.disks.Data {
		d := add(dir.Path())
		if total, usable, err := dir.Space(); err == nil && dir.Err() == nil {
			d.TotalBytes, d.UsableBytes = total, usable
		} else {
			d.ErrorCode = wire.KafkaStorageError
		}
	}
	for _, path := range n.disks.NotFound {
		add(path).ErrorCode = wire.KafkaStorageError
	}
}

// dirSizes builds the result of one log directory.
type dirSizes struct {
	result *wire.DescribeLogDirsResponseResult
	dir    *engine.Dir
	table  *replica.Table
	mover  *mover.Mover
}

// list adds the requested partitions that lie in the directory, each once.
func (s *dirSizes) list(im *meta.Image, req *wire.DescribeLogDirsRequest) {
	if req.Topics == nil {
		im.EachTopic(func(t *meta.Topic) bool {
			if tp := s.table.TopicByID(t.ID); tp != nil {
				var rt *wire.DescribeLogDirsResponseTopic
				for i := range t.Partitions {
					rt = s.add(rt, tp, int32(i))
				}
			}
			return true
		})
		return
	}
	wanted, order := map[*replica.Topic]map[int32]bool{}, []*replica.Topic(nil)
	for i := range req.Topics {
		t := &req.Topics[i]
		tp := s.table.Topic(t.Name)
		if tp == nil {
			continue
		}
		if wanted[tp] == nil {
			wanted[tp] = map[int32]bool{}
			order = append(order, tp)
		}
		for _, index := range t.Partitions {
			wanted[tp][index] = true
		}
	}
	for _, tp := range order {
		var rt *wire.DescribeLogDirsResponseTopic
		for index := range tp.Partitions() {
			if wanted[tp][index] {
				rt = s.add(rt, tp, index)
			}
		}
	}
}

// add adds a partition if it lies in the directory or moves there. Before the first partition
// it adds the topic.
func (s *dirSizes) add(rt *wire.DescribeLogDirsResponseTopic, tp *replica.Topic, index int32) *wire.DescribeLogDirsResponseTopic {
	p, _ := tp.Partition(index)
	if p == nil {
		return rt
	}
	log, move := p.Log(), s.mover.Future(p)
	current := !log.Absent() && log.Dir() == s.dir
	if !current && (move == nil || move.Target() != s.dir) {
		return rt
	}
	if rt == nil {
		rt = s.result.AddTopic()
		rt.Name = tp.Name
	}
	rp := rt.AddPartition()
	rp.Index, rp.PartitionSize = index, log.Size()
	switch {
	case !current:
		rp.IsFutureKey = true
		rp.PartitionSize, rp.OffsetLag = move.Progress()
	case log.Damaged() || len(engine.Losses(log)) > 0:
		rp.OffsetLag = -1
	}
	return rt
}
