package meta

import "github.com/millrace/millrace/wire"

// Record is one change of an image. The kinds of records are those of KRaft that Millrace needs.
// Each is the value of one record in the metadata log. The records of one decision lie in one
// batch, so either all or none of them are stored.
type Record interface{ kind() kind }

// TopicRecord creates a topic without partitions.
type TopicRecord struct {
	Name string
	ID   wire.UUID
}

// PartitionRecord creates a partition. The partitions of a topic are created in order, from 0.
type PartitionRecord struct {
	TopicID   wire.UUID
	Number    int32
	Partition Partition
}

// PartitionChangeRecord changes fields of a partition. A nil list leaves the field as it is, and so
// does LeaderUnchanged. Every change raises the partition epoch. A leader raises the leader epoch,
// even if it is the same one as before.
type PartitionChangeRecord struct {
	TopicID      wire.UUID
	Number       int32
	Leader       int32
	Replicas     []int32
	ISR          []int32
	ELR          []int32
	LastKnownELR []int32
	Adding       []int32
	Removing     []int32
	Dirs         []wire.UUID
	Unclean      bool // the new leader may lack acknowledged records
	Recovered    bool // the leader has recovered from an unclean election
	// Comparison replaces the state of the comparison of logs. nil leaves it, and an empty one ends it.
	Comparison *Comparison
	// Handover replaces the mark of a planned leader change. nil leaves it.
	Handover *Handover
	// AllowsLate replaces Partition.AllowsLate. nil leaves it.
	AllowsLate *bool
}

// LeaderUnchanged as the Leader of a PartitionChangeRecord keeps the leader and its epoch.
const LeaderUnchanged int32 = -2

// RemoveTopicRecord removes a topic with its partitions and settings.
type RemoveTopicRecord struct {
	ID wire.UUID
}

// ConfigRecord sets one setting of a resource, or removes it.
type ConfigRecord struct {
	Resource Resource
	Name     string
	Value    string
	Remove   bool
}

// BrokerRegistrationRecord adds a broker, or replaces its registration.
type BrokerRegistrationRecord struct {
	// Broker is the new registration. Epoch 0 stands for the offset of this record.
	Broker Broker
}

// BrokerFenceRecord fences a registered broker, or lifts its fence.
type BrokerFenceRecord struct {
	ID     int32
	Epoch  int64 // epoch of the registration that is changed
	Fenced bool
}

// BrokerShutdownRecord states that a broker is about to stop. The broker may stop when all other
// brokers have applied the record, because no broker then treats it as a leader. Every batch that
// moves leaderships away from it ends with such a record.
type BrokerShutdownRecord struct {
	ID    int32
	Epoch int64
}

// UnregisterBrokerRecord removes a broker that will not come back.
type UnregisterBrokerRecord struct {
	ID    int32
	Epoch int64
}

// TailLostRecord states that a broker has lost the unsynced end of its logs with the page cache.
// Every partition that it leads begins a new leader epoch. Otherwise two different records could
// have the same offset and epoch.
type TailLostRecord struct {
	Broker int32
}

// DurableRecord states that topics have become durable. Records that they acknowledge from here on
// are synced. Earlier acknowledged records may not be. From level 12 on, TopicDurableRecord takes
// its place.
type DurableRecord struct {
	Since int64 // offset of the change; 0 stands for the offset of this record
}

// ProducerIDsRecord grants a broker all ids below Next that have not been granted yet.
type ProducerIDsRecord struct {
	Broker      int32
	BrokerEpoch int64
	Next        int64
}

// FeatureLevelRecord finalizes a feature at a level. Level 0 removes the feature.
type FeatureLevelRecord struct {
	Name  string
	Level int16
}

// NodeRecord adds a member of the metadata quorum, or replaces its data.
type NodeRecord struct {
	Node Node
}

// RemoveNodeRecord removes a member of the metadata quorum.
type RemoveNodeRecord struct {
	ID int32
}

// ClusterRecord states the id of the cluster. It is the first record of every metadata log, and the
// id never changes.
type ClusterRecord struct {
	ID string
}

// ACLRecord creates an ACL, or removes it.
type ACLRecord struct {
	ACL    ACL
	Remove bool
}

// QuotaRecord sets one quota of an entity, or removes it.
type QuotaRecord struct {
	Entity QuotaEntity
	Key    string // such as producer_byte_rate
	Value  float64
	Remove bool
}
