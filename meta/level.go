package meta

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/wire"
)

// The level of a cluster says which records and requests all of its nodes can read. A release that
// adds kinds of records to the metadata log or to internal topics, or requests between nodes, has a
// new level. It uses them only while Image.Level is at least that level. So nodes of the previous
// release can be in the cluster during an upgrade.
//
//	1  release 0.1.0
//	2  transactions, users, ACLs and quotas
//	3  consumer, share and streams groups, and the settings of groups
//	4  segments in a bucket
//	5  requests of the schema registry between nodes
//	6  nodes with only the controller role, replication over the listener between brokers, delegation
//	   tokens, subscriptions to the metrics of clients, changed listeners, cordons of directories
//	7  forwarded requests that take effect once, own folders in a bucket, local starts of replicas,
//	   the comparison of logs after restarts
//	8  handovers of leaderships, the comparison of logs in unclean elections, idle streams, paced copies,
//	   cluster links, the times of accepted losses
//	9  several replication streams between two nodes, the missed offsets of cluster links
//	10 commits without the flush of one replica, the log starts of followers
//	11 the list of replicas that have left the ISR intact
//	12 the switch to fsync of each topic, the list of replicas that have missed an unclean election
//	13 the protection of topics against deletion, switches to fsync through the flush settings,
//	   the list of doubted replicas that have not restarted,
//	   gaps of any size in replicated logs
//
// Level 12 is that of release 0.10.0, and is frozen like the levels before it. New records and new
// frames between nodes belong to level 13.
//
// A single node rises above level 3 only for a feature that needs it (NeedLevel). Until then
// release 0.3.0 can open its directories.
const (
	// NewestLevel is the level of this release.
	NewestLevel int16 = 13
	// GroupLevel is the level from which a cluster has the groups of Kafka 4.
	GroupLevel int16 = 3
	// BucketLevel is the level from which topics can keep segments in a bucket.
	BucketLevel int16 = 4
	// SchemaLevel is the level from which nodes forward the requests of the schema registry.
	SchemaLevel int16 = 5
	// ControllerLevel is the level from which a node can have only the controller role, and brokers can
	// replicate over the listener between brokers.
	ControllerLevel int16 = 6
	// TokenLevel is the level from which a cluster has delegation tokens.
	TokenLevel int16 = 6
	// TelemetryLevel is the level from which a cluster has subscriptions to the metrics of clients.
	TelemetryLevel int16 = 6
	// ListenerLevel is the level from which the listeners of a broker can change at run time.
	ListenerLevel int16 = 6
	// CordonLevel is the level from which single log directories can be cordoned.
	CordonLevel int16 = 6
	// FolderLevel is the level from which a cluster can choose its folder in a bucket.
	FolderLevel int16 = 7
	// LocalStartLevel is the level from which the lists of remote segments have local starts.
	LocalStartLevel int16 = 7
	// PieceLevel is the level from which replicas ask each other for ranges that are damaged.
	PieceLevel int16 = 7
	// StreamLevel is the level from which idle connections between nodes are nearly silent, leaders pace
	// the copies of replicas, and a broker's greeting names the broker that it expects.
	StreamLevel int16 = 8
	// LinkLevel is the level from which a cluster can have links to other clusters.
	LinkLevel int16 = 8
	// GivenUpLevel is the level from which replicas tell each other of accepted losses.
	GivenUpLevel int16 = 8
	// ParallelStreamsLevel is the level from which two nodes can have several replication streams.
	ParallelStreamsLevel int16 = 9
	// MissedLevel is the level from which the offsets that a cluster link has missed are stored.
	MissedLevel int16 = 9
	// FillerLevel is the level from which no node removes the fillers of lost records by compaction.
	FillerLevel int16 = 9
	// FollowerStartLevel is the level from which followers tell their leader where their logs start.
	FollowerStartLevel int16 = 10
	// FlushSettingsLevel is the level from which every controller records a switch to fsync through
	// flush.messages or flush.ms, so that elections can rely on these settings.
	FlushSettingsLevel int16 = 13
	// LargeBatchLevel is the level from which every node reads a batch that expands beyond 64 MiB.
	LargeBatchLevel int16 = 12
	// GapLevel is the level from which followers can copy a gap of 2^31 offsets or more.
	GapLevel int16 = 13
	// LevelFeature is the name of the feature that stores the level. Clients do not see it.
	LevelFeature = "millrace.level"
)

// Level returns the level of the cluster.
func (im *Image) Level() int16 { return max(1, im.Feature(LevelFeature)) }

// RaiseLevel returns the records that raise the level of the cluster to that of its oldest release.
// It returns none while the release of a node is unknown. Each registered broker must have reported
// its level since it started, and each other member of the quorum must be a registered controller.
// From then on BrokerRegistration and RegisterController refuse older releases.
func RaiseLevel(im *Image, s *Sessions) []Record {
	if im.Level() >= NewestLevel || im.brokers.count+im.controllers.count == 0 {
		return nil
	}
	level := NewestLevel
	if im.hasOneNode() {
		level = GroupLevel
	}
	im.EachBroker(func(b *Broker) bool {
		if x := s.brokers[b.ID]; x != nil && x.epoch == b.Epoch {
			level = min(level, x.level)
		} else {
			level = 0
		}
		return level > im.Level()
	})
	im.EachNode(func(n *Node) bool {
		if c := im.Controller(n.ID); c != nil {
			level = min(level, c.Level)
		} else if im.Broker(n.ID) == nil {
			level = 0
		}
		return level > im.Level()
	})
	return raiseTo(im, level)
}

// RaiseLevel returns the records that raise the cluster's level, and a switch to fsync for each topic
// whose flush settings count only from the new level on. The switch is dated to the raise, because it
// is not known when such a topic got its settings.
func (s *Sessions) RaiseLevel(im *Image, rules *Rules) []Record {
	rs := RaiseLevel(im, s)
	return append(rs, followSettings(im, rs, rules)...)
}

// RaiseLevelAlone returns the same records for a node that runs alone.
func RaiseLevelAlone(im *Image) []Record { return raiseTo(im, GroupLevel) }

// FirstLevel returns the same records for a new cluster that begins with this number of voters.
func FirstLevel(im *Image, voters int) []Record {
	if voters > 1 {
		return raiseTo(im, NewestLevel)
	}
	return RaiseLevelAlone(im)
}

// NeedLevel returns the records that must precede a change which needs level. Only a single node
// gets records, because it runs this release. It reports false for a cluster below the level.
func NeedLevel(im *Image, level int16) ([]Record, bool) {
	if im.Level() < level && !im.hasOneNode() {
		return nil, false
	}
	return raiseTo(im, level), true
}

// checkSettingLevels returns the records that must precede the settings of a resource, or the reason
// for a refusal. Older releases do not know some settings, and would ignore them.
func checkSettingLevels(im *Image, kind ResourceType, set map[string]string) (rs []Record, refusal string) {
	var name string
	var level int16
	if _, found := set[DeletionProtectionSetting]; found && kind == TopicResource {
		name, level = DeletionProtectionSetting, protectionLevel
	} else if _, found := set[FsyncReplicasSetting]; found {
		name, level = FsyncReplicasSetting, LateReplicaLevel
	}
	rs, ok := NeedLevel(im, level)
	if !ok {
		return nil, fmt.Sprintf("%s needs a cluster of level %d, and this one has level %d. Upgrade and start all of its nodes first.", name, level, im.Level())
	}
	return rs, ""
}

// withRisingLevels removes the records that would not raise the level any further. The parts of one
// request may need different levels, and the last record must not lower the level again.
func withRisingLevels(rs []Record) []Record {
	var reached int16
	return slices.DeleteFunc(rs, func(r Record) bool {
		f, ok := r.(FeatureLevelRecord)
		if !ok || f.Name != LevelFeature {
			return false
		}
		isReached := f.Level <= reached
		reached = max(reached, f.Level)
		return isReached
	})
}

// ReachableLevel returns the highest level for which NeedLevel reports true.
func (im *Image) ReachableLevel() int16 {
	if im.hasOneNode() {
		return max(im.Level(), NewestLevel)
	}
	return im.Level()
}

func (im *Image) hasOneNode() bool { return im.brokers.count <= 1 && im.NodeCount() <= 1 }

// raiseTo returns the records that a cluster gets with a higher level. They turn on the features of
// the new levels. The features of earlier levels stay as an operator has set them.
func raiseTo(im *Image, level int16) []Record {
	if level <= im.Level() {
		return nil
	}
	rs := []Record{FeatureLevelRecord{LevelFeature, level}}
	for _, f := range SupportedFeatures {
		if needs := FeatureNeedsLevel(f.Name); im.Level() < needs && needs <= level {
			rs = append(rs, FeatureLevelRecord{f.Name, f.Max})
		}
	}
	return rs
}

// checkLevel refuses a broker whose release cannot read all records of the cluster.
func checkLevel(im *Image, r *Registration) error {
	if level := max(1, r.Level); level < im.Level() {
		return refused(wire.UnsupportedVersion, "Broker %d runs a release of level %d, but the cluster has level %d since all of its brokers were upgraded. "+
			"Start the broker with the newer release",
			r.Broker.ID, level, im.Level())
	}
	return nil
}
