package backup

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"

	"github.com/millrace/millrace/internal/tools/migrate"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// epochDistance is added to the leader epochs of a backup. The cluster has gone on after the backup,
// and clients that still run ignore metadata with a lower epoch than they have seen.
const epochDistance = meta.RestoreEpochs

// nodesOf returns the ids of the nodes and of the voters of a cluster. A node that has only replicas
// counts, too.
func nodesOf(im *meta.Image) (nodes, voters []int32) {
	set := map[int32]bool{}
	im.EachBroker(func(b *meta.Broker) bool {
		set[b.ID] = true
		return true
	})
	im.EachNode(func(n *meta.Node) bool {
		set[n.ID] = true
		if n.Votes {
			voters = append(voters, n.ID)
		}
		return true
	})
	im.EachTopic(func(t *meta.Topic) bool {
		for i := range t.Partitions {
			for _, id := range t.Partitions[i].Replicas {
				set[id] = true
			}
		}
		return true
	})
	nodes = slices.Sorted(maps.Keys(set))
	if voters == nil {
		voters = nodes
	}
	return nodes, voters
}

// controllersOf returns the nodes of a cluster that have only the controller role.
func controllersOf(im *meta.Image) []int32 {
	nodes, _ := nodesOf(im)
	return append([]int32{}, slices.DeleteFunc(nodes, func(id int32) bool { return im.Controller(id) == nil })...)
}

// shape is the cluster that is restored from a backup. It depends only on the backup and its
// segments, so the restores of all nodes agree on it without contact.
//
// The cluster and its directories get new ids. So a node of the old cluster that returns cannot take
// part in it, and neither can a node from another backup. Two restores of several nodes from one
// backup have the same ids, so each cluster later chooses its own folder in a bucket. A single node
// agrees with no other one, and gets random ids.
type shape struct {
	backup        *manifest
	alone         bool // one node has all partitions
	keepAll       bool // retention is turned off
	nodes, voters []int32
	controllers   []int32 // the nodes with only the controller role
	losses        string  // the records of the backup that are lost or damaged
	nonce         uint64  // random; only a single node uses it
}

// aloneID is the id of a single node that is restored from several. It is the default of node.id.
const aloneID = 1

func newShape(m *manifest, alone bool) *shape {
	s := &shape{backup: m, controllers: controllersOf(m.image), nonce: rand.Uint64()}
	s.nodes, s.voters = nodesOf(m.image)
	if alone && len(s.nodes) != 1 {
		s.nodes = []int32{aloneID}
		s.voters = []int32{aloneID}
		s.controllers = []int32{}
	}
	s.alone = len(s.nodes) == 1
	return s
}

// brokers returns the nodes that have the broker role.
func (s *shape) brokers() []int32 {
	return slices.DeleteFunc(slices.Clone(s.nodes), func(id int32) bool { return slices.Contains(s.controllers, id) })
}

// combine leaves the separate controllers out. As many brokers vote as nodes did, but at least three
// and an odd number, if there are enough. Brokers that had a vote come first.
func (s *shape) combine() {
	if len(s.controllers) == 0 {
		return
	}
	brokers := s.brokers()
	count := min(len(brokers), max(len(s.voters), 3))
	if count > 2 && count%2 == 0 {
		count--
	}
	hadNoVote := func(id int32) bool { return !slices.Contains(s.voters, id) }
	inOrder := slices.Concat(slices.DeleteFunc(slices.Clone(brokers), hadNoVote),
		slices.DeleteFunc(slices.Clone(brokers), func(id int32) bool { return !hadNoVote(id) }))
	s.nodes = brokers
	s.voters = slices.Sorted(slices.Values(inOrder[:count]))
	s.controllers = []int32{}
	s.alone = len(s.nodes) == 1
}

// hasSeparateVoters reports whether all voters of a cluster have only the controller role.
func hasSeparateVoters(im *meta.Image) bool {
	_, voters := nodesOf(im)
	return !slices.ContainsFunc(voters, func(id int32) bool { return im.Controller(id) == nil })
}

// revision rises when a release restores other data from the same backup.
const revision = 3

// random returns the same random numbers for the same purpose in the restore of each node. Nodes
// with other data get other ids, so they do not form a cluster.
func (s *shape) random(purpose string) func() uint64 {
	if s.alone {
		purpose = fmt.Sprint(purpose, " ", s.nonce)
	}
	return rand.NewChaCha8(sha256.Sum256(fmt.Append(nil, s.backup.sum, s.nodes, revision, s.keepAll, purpose+s.losses))).Uint64
}

func (s *shape) clusterID() string { return wire.NewUUID(s.random("cluster")).String() }

func (s *shape) directory(node int32) wire.UUID {
	return wire.NewUUID(s.random(fmt.Sprint("directory ", node)))
}

// initialVoters returns the voters for quorum.Seed.
func (s *shape) initialVoters() (list []meta.Node) {
	if s.alone {
		return nil
	}
	for _, id := range s.voters {
		list = append(list, meta.Node{ID: id, Directory: s.directory(id)})
	}
	return list
}

// image returns the first image of the restored cluster. It is that of a cluster whose nodes were all
// stopped cleanly. Records of kinds that are not named here stay as they are.
func (s *shape) image() (*meta.Image, error) {
	old := s.backup.image
	records := []meta.Record{
		meta.ClusterRecord{ID: s.clusterID()},
		meta.ProducerIDsRecord{Broker: -1, BrokerEpoch: -1, Next: migrate.FirstProducerID(old.NextProducerID(), s.backup.Moment)},
	}
	directories := map[int32]wire.UUID{}
	// Each node registers its roles, listeners and defaults at its start. Those of the old nodes would
	// count for decisions until then.
	for _, id := range s.brokers() {
		directories[id] = s.directory(id)
		if s.alone {
			continue
		}
		b := meta.Broker{ID: id, Incarnation: directories[id], Fenced: true, Directories: []wire.UUID{directories[id]}}
		if was := old.Broker(id); was != nil {
			b.Rack = was.Rack
		}
		records = append(records, meta.BrokerRegistrationRecord{Broker: b})
	}
	for _, r := range old.Records() {
		switch r := r.(type) {
		case meta.ClusterRecord, meta.ProducerIDsRecord, meta.BrokerRegistrationRecord, meta.ControllerRegistrationRecord, meta.NodeRecord, meta.DurableRecord:
		case meta.TopicDurableRecord: // its offset is one of the old metadata log
		case meta.ForwardedRecord: // no process of the restored cluster repeats these requests
		case meta.Demotion: // the restored cluster has other nodes
		case meta.RemoteListRecord, meta.BucketMarkRecord: // withLists adds those that the backup needs
		case meta.BucketFolderRecord, meta.FormerListRecord, meta.LocalStartRecord:
		case meta.ClusterLink, meta.LinkedACLRecord: // the ACLs themselves stay
		case meta.TopicCopyRecord:
			r.Copy = restoredCopy(r.Copy)
			records = append(records, r)
		case meta.FeatureLevelRecord:
			// Nodes with both roles replicate over their controller listeners.
			if (!s.alone || r.Name != meta.ReplicationFeature) && (len(s.controllers) > 0 || r.Name != meta.SeparateFeature) {
				records = append(records, r)
			}
		case meta.ConfigRecord:
			// The brokers choose this value for an internal topic, at most its number of replicas.
			if s.alone && r.Name == "min.insync.replicas" && r.Resource.Type == meta.TopicResource && meta.Internal(r.Resource.Name) {
				r.Value = "1"
			}
			if s.keeps(&r) {
				records = append(records, r)
			}
		case meta.PartitionRecord:
			if r.Partition.LeaderEpoch > math.MaxInt32-2*epochDistance {
				return nil, fmt.Errorf("a partition of topic %s has the leader epoch %d, which leaves no room for a restore",
					old.TopicByID(r.TopicID).Name, r.Partition.LeaderEpoch)
			}
			r.Partition = s.place(&r.Partition, directories)
			records = append(records, r)
		default:
			records = append(records, r)
		}
	}
	id := meta.FeatureLevelRecord{Name: meta.IDFeature, Level: meta.SharedID}
	if s.alone {
		id.Level = meta.UniqueID
	}
	im, err := meta.Empty().Apply(append(records, id), 0)
	if err == nil && !s.alone {
		// All nodes run this release, and the choice of the folder must not wait for the last one.
		im, err = im.Apply(meta.FirstLevel(im, len(s.nodes)), im.Index()+1)
	}
	if err != nil {
		return nil, err
	}
	return s.backup.withLists(im)
}

// keeps reports whether a dynamic setting applies to the restored cluster.
func (s *shape) keeps(r *meta.ConfigRecord) bool {
	// The nodes get all records of a full backup, and may have no bucket.
	if r.Resource.Type == meta.TopicResource && r.Name == tieredSetting && s.backup.Mark == "" {
		return !s.backup.image.TopicByName(r.Resource.Name).Tiered()
	}
	if r.Resource.Type != meta.BrokerResource || r.Resource.Name == "" {
		return true
	}
	// The cordoned directories and the addresses are those of the old node.
	return r.Name != "cordoned.log.dirs" && !meta.IsListenerSetting(r.Name) &&
		slices.ContainsFunc(s.nodes, func(id int32) bool { return strconv.Itoa(int(id)) == r.Resource.Name })
}

// place returns the first state of a partition. A reassignment in progress is cancelled.
func (s *shape) place(was *meta.Partition, directories map[int32]wire.UUID) meta.Partition {
	p := meta.Partition{LeaderEpoch: was.LeaderEpoch + epochDistance}
	if s.alone {
		p.Replicas = s.nodes
		p.ISR = s.nodes
		p.Leader = s.nodes[0]
	} else {
		p.Replicas = slices.DeleteFunc(slices.Clone(was.Replicas), func(id int32) bool {
			return was.Reassignment != nil && slices.Contains(was.Reassignment.Adding, id)
		})
		p.ELR, p.Leader = p.Replicas, meta.NoLeader
	}
	for _, id := range p.Replicas {
		p.Dirs = append(p.Dirs, directories[id])
	}
	return p
}
