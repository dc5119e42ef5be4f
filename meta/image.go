// Package meta holds the metadata of a cluster: brokers, topics, partitions, settings and the
// producer ids granted so far. An Image is the complete state at one offset of the metadata log. It
// is immutable, so a reader may keep an image while newer ones are made. A Record is one change.
//
// The decisions of the controller are pure functions, such as CreateTopics and BrokerHeartbeat.
// They read an image and return records. Package quorum makes the records durable and gives them to
// Image.Apply, which returns the next image:
//
//	im, err := meta.Empty().Apply(meta.Bootstrap(clusterID), 0)
//	records, results := meta.CreateTopics(im, topics, rules, rand)
//	im, err = im.Apply(records, im.Index()+1)
//
// The package reads no clock, draws no random numbers of its own, and depends on no map order. So
// all nodes that apply the same records have the same image. Image.Hash compares two images.
//
// docs/design/cluster.md and docs/design/elections.md describe the design as a whole.
package meta

import (
	"strconv"

	"github.com/millrace/millrace/wire"
)

// NoLeader is the leader of a partition without a leader.
const NoLeader int32 = -1

// Image is the state of the cluster after the record at Index. The image and all values that it
// returns are immutable.
type Image struct {
	index          int64 // offset of the last applied record; -1 before the first record
	snapshotEnd    int64 // offset after the snapshot from which the image descends; 0 without one
	clusterID      string
	features       sorted[string, int16]
	brokers        sorted[int32, *Broker]
	controllers    sorted[int32, *Controller]
	nodes          sorted[int32, *Node]
	topics         sorted[string, *Topic]
	ids            sorted[wire.UUID, *Topic] // the topics of the field topics, by id
	collisionKeys  sorted[string, string]    // topic names by their collisionKey
	settings       sorted[Resource, map[string]string]
	acls           sorted[ACL, struct{}]
	grants         sorted[grant, struct{}] // the ACLs of the field acls that allow, by principal
	quotas         sorted[QuotaEntity, map[string]float64]
	nextProducerID int64
	// durableSince is the offset of the last DurableRecord. It is a lower limit for the value of
	// each topic, because that record does not say which topics have switched to fsync.
	durableSince int64
	partitions   int                               // number of partitions of all topics
	scram        sorted[string, []ScramCredential] // credentials by user
	scramSecret  []byte
	tokens       tokenState
	demotions    []Demotion
	configBytes  int
	accessBytes  int // approximate size of the ACLs and quotas in memory
	// Offsets of the last records that have changed the ACLs and the quotas.
	aclsChanged, quotasChanged int64
	// topicsChanged is the offset of the last record that has added or removed a topic or a partition.
	topicsChanged int64
	remote        remoteState
	forwarded     map[int32][]ForwardedRecord // see Forwarded
	links         sorted[string, *ClusterLink]
	linkedACLs    sorted[ACL, string] // the name of the link that has created an ACL
}

// Topic is one topic. It is immutable.
type Topic struct {
	Name string
	ID   wire.UUID
	// Config holds the settings that differ from those of the broker. It is nil if there are none.
	Config     map[string]string
	Partitions []Partition // partitions by partition number
	// Copy is nil unless a cluster link has created the topic.
	Copy *TopicCopy `json:",omitempty"`

	durableSince int64 // offset of its last TopicDurableRecord, or 0
}

// Partition is the state of one partition. It is immutable. Partitions with the same replicas share
// their lists.
type Partition struct {
	Replicas []int32 // the first replica is the preferred leader
	ISR      []int32 // replicas in sync
	// ELR lists the eligible leader replicas (KIP-966). They are not in the ISR, but have all
	// records below the high watermark.
	ELR          []int32
	LastKnownELR []int32 // the last leader, while the partition has no leader
	// Dirs holds the log directory of each replica, in the order of Replicas. An unknown directory
	// is zero. Dirs is nil if none is known.
	Dirs         []wire.UUID
	Reassignment *Reassignment // nil if no reassignment is in progress
	Comparison   *Comparison   // nil unless logs are to be compared after restarts
	Leader       int32         // broker id, or NoLeader
	// LeaderEpoch grows with every change of the leader.
	LeaderEpoch int32
	// PartitionEpoch grows with every change of the partition.
	PartitionEpoch int32
	// LastUncleanEpoch is the leader epoch of the last unclean election. It is kept for ever. 0
	// means that there was none.
	LastUncleanEpoch int32
	// Recovering is true from an unclean election until the leader reports that it has recovered.
	Recovering bool
	// Handover is set while the leader is to pass the partition to another replica.
	Handover Handover
	// AllowsLate is set while one member of the ISR may lack committed records on its disk (see late.go).
	AllowsLate bool `json:",omitempty"`
}

// Reassignment is a change of replicas that waits until the new replicas are in sync. Until then
// Partition.Replicas holds the old and the new ones.
type Reassignment struct {
	Adding   []int32 // replicas that the reassignment adds
	Removing []int32 // replicas that the reassignment removes when it completes
}

// Broker is one registered broker. It is immutable.
type Broker struct {
	ID          int32
	Epoch       int64     // offset of the record that registered this incarnation
	Incarnation wire.UUID // id of the process; each start has a new one
	Endpoints   []Endpoint
	Rack        string // "" if the broker has no rack
	// Fenced is true for a broker that is registered but may not lead or be in sync.
	Fenced bool
	// ShutdownOffset is the offset of the last BrokerShutdownRecord of this incarnation. 0 means
	// that the broker is not stopping.
	ShutdownOffset int64
	Directories    []wire.UUID
	// Cordoned lists the directories that take no new replicas. See Image.Cordoned.
	Cordoned []wire.UUID `json:",omitempty"`
	// InterBroker is the name of the listener at which other brokers reach this one. It is empty if
	// they use its controller listener.
	InterBroker string
	// Defaults has the settings of its file that a node with only the controller role adopts. It is nil
	// if the broker has not reported them, as below ControllerLevel.
	Defaults map[string]string
}

// Endpoint is the address of one listener of a broker. If Host is empty, the broker advertises the
// address that the client has connected to.
type Endpoint struct {
	Name string // name of the listener
	Host string
	Port int
	// Protocol is the security protocol, numbered as in Kafka: 0 PLAINTEXT, 1 SSL, 2
	// SASL_PLAINTEXT, 3 SASL_SSL.
	Protocol int16
}

// ResourceType is the type of a Resource, numbered as in Kafka.
type ResourceType int8

const (
	TopicResource  ResourceType = 2
	BrokerResource ResourceType = 4
	// SubscriptionResource is a subscription to the metrics of clients: client-metrics in Kafka.
	SubscriptionResource ResourceType = 16
	GroupResource        ResourceType = 32
)

// Resource is a topic, broker, subscription or group that has settings. For a broker Name is its id
// in decimal. An empty Name stands for the defaults of all brokers.
type Resource struct {
	Type ResourceType
	Name string
}

// Empty returns the image before the first record.
func Empty() *Image { return &Image{index: -1} }

// Index returns the offset of the last applied record, or -1 if there is none. Each record counts,
// also when the log stores several records of one decision together.
func (im *Image) Index() int64 { return im.index }

// SkipsRecordsAfter reports whether the image descends from a snapshot that is newer than old. The
// records between them are then unknown, and the snapshot may even be of another history.
func (im *Image) SkipsRecordsAfter(old *Image) bool {
	return old != nil && im.snapshotEnd > old.index+1
}

// ClusterID returns the id of the cluster. It is "" before the ClusterRecord.
func (im *Image) ClusterID() string { return im.clusterID }

// NextProducerID returns the lowest producer id that no broker has been granted.
func (im *Image) NextProducerID() int64 { return im.nextProducerID }

// Feature returns the finalized level of a feature. It is 0 if the feature is not finalized.
func (im *Image) Feature(name string) int16 {
	level, _ := getKey(im.features, name)
	return level
}

// EachFeature calls f for every finalized feature, ordered by name, until f returns false.
func (im *Image) EachFeature(f func(name string, level int16) bool) { im.features.each(f) }

// TopicByName returns the topic with that name, or nil.
func (im *Image) TopicByName(name string) *Topic {
	t, _ := getKey(im.topics, name)
	return t
}

// TopicByID returns the topic with that id, or nil.
func (im *Image) TopicByID(id wire.UUID) *Topic {
	t, _ := getKey(im.ids, id)
	return t
}

// EachTopic calls f for every topic, ordered by name, until f returns false.
func (im *Image) EachTopic(f func(*Topic) bool) {
	im.topics.each(func(_ string, t *Topic) bool { return f(t) })
}

// TopicsChangedAt returns a number that changes when a topic is created or removed, or gets more
// partitions.
func (im *Image) TopicsChangedAt() int64 { return im.topicsChanged }

// TopicCount returns the number of topics.
func (im *Image) TopicCount() int { return im.topics.count }

// ConfigBytes returns the approximate size of the settings of all resources in memory.
func (im *Image) ConfigBytes() int { return im.configBytes }

// PartitionCount returns the number of partitions of all topics.
func (im *Image) PartitionCount() int { return im.partitions }

// Broker returns the broker with that id, or nil. It may be fenced.
func (im *Image) Broker(id int32) *Broker {
	b, _ := getKey(im.brokers, id)
	return b
}

// EachBroker calls f for every registered broker, ordered by id, until f returns false.
func (im *Image) EachBroker(f func(*Broker) bool) {
	im.brokers.each(func(_ int32, b *Broker) bool { return f(b) })
}

// BrokerCount returns the number of registered brokers, including fenced ones.
func (im *Image) BrokerCount() int { return im.brokers.count }

// Config returns the dynamic settings of a resource, or nil if it has none. The caller must not
// change the map.
func (im *Image) Config(r Resource) map[string]string {
	if r.Type == TopicResource {
		if t := im.TopicByName(r.Name); t != nil {
			return t.Config
		}
		return nil
	}
	m, _ := getKey(im.settings, r)
	return m
}

// EachConfiguredGroup calls f for every group with settings, ordered by id.
func (im *Image) EachConfiguredGroup(f func(groupID string)) {
	im.settings.each(func(r Resource, _ map[string]string) bool {
		if r.Type == GroupResource {
			f(r.Name)
		}
		return true
	})
}

// BrokerConfig returns the dynamic settings of a broker, and those of all brokers.
func (im *Image) BrokerConfig(id int32) (own, shared map[string]string) {
	return im.Config(Resource{BrokerResource, strconv.Itoa(int(id))}), im.Config(Resource{Type: BrokerResource})
}

// Partition returns partition p of the topic, or nil if it does not exist.
func (t *Topic) Partition(p int32) *Partition {
	if p < 0 || int(p) >= len(t.Partitions) {
		return nil
	}
	return &t.Partitions[p]
}

// MinISR returns the number of replicas that must be in sync for the high watermark to advance.
// configured is the topic's min.insync.replicas. The result is at most the number of replicas,
// without those that a reassignment is adding.
//
// The leader and the controller must use the same number. Otherwise the controller could call a
// replica eligible that the leader no longer waits for.
func (p *Partition) MinISR(configured int) int {
	return max(1, min(configured, len(p.Replicas)-len(p.moving().Adding)))
}

// active reports whether the broker is registered and may lead partitions and be in sync.
func (im *Image) active(id int32) bool {
	b := im.Broker(id)
	return b != nil && !b.Fenced && b.ShutdownOffset == 0
}

// Endpoint returns the endpoint of the listener with that name, or nil.
func (b *Broker) Endpoint(listener string) *Endpoint {
	for i := range b.Endpoints {
		if b.Endpoints[i].Name == listener {
			return &b.Endpoints[i]
		}
	}
	return nil
}
