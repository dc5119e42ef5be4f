package meta

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/millrace/millrace/wire"
)

// Apply returns the image after the records. The first record lies at offset index of the metadata
// log. The receiver does not change, and the new image shares everything that the records did not
// touch.
//
// An error means that the records cannot follow this image. Then the log is damaged, or another
// version of the code has made records that this one does not accept.
func (im *Image) Apply(rs []Record, index int64) (*Image, error) {
	if index <= im.index {
		return nil, fmt.Errorf("meta: records at offset %d follow an image at offset %d", index, im.index)
	}
	e := newEdit(im)
	for i, r := range rs {
		if err := e.apply(r, index+int64(i), rs[i+1:]); err != nil {
			return nil, fmt.Errorf("meta: record at offset %d: %w", index+int64(i), err)
		}
	}
	e.Image.index = max(im.index, index+int64(len(rs))-1)
	return e.result(), nil
}

// edit is an image while records are applied to it. It begins as a shallow copy, and its fields are
// replaced, not changed in place. Topics and settings that this edit has copied already belong to
// it and do change in place. Otherwise 10,000 partitions of one topic would copy the topic 10,000
// times.
type edit struct {
	Image
	// own holds the topics that this edit has copied or created.
	own map[wire.UUID]*Topic
	// ownSettings holds the resources whose settings this edit has copied.
	ownSettings map[Resource]bool
	// chunks holds the parts of the large sorted maps that this edit has copied.
	chunks owned
	pool   listPool
}

func newEdit(im *Image) *edit { return &edit{Image: *im, chunks: owned{}} }

// result returns the edited image. It is a copy, so that it does not keep the maps of the edit alive.
func (e *edit) result() *Image {
	im := e.Image
	return &im
}

// apply applies r, which lies at the given offset. rest holds the records that follow it.
func (e *edit) apply(r Record, offset int64, rest []Record) error {
	switch r := r.(type) {
	case TopicRecord:
		e.topicsChanged = offset
		return e.createTopic(r, rest)
	case PartitionRecord:
		e.topicsChanged = offset
		return e.createPartition(r)
	case PartitionChangeRecord:
		return e.changePartition(r)
	case RemoveTopicRecord:
		e.topicsChanged = offset
		return e.removeTopic(r)
	case ConfigRecord:
		return e.setConfig(r)
	case BrokerRegistrationRecord:
		b := r.Broker
		b.Epoch = cmp.Or(b.Epoch, offset)
		e.brokers = withKey(e.brokers, b.ID, &b)
	case BrokerFenceRecord:
		return e.changeBroker(r.ID, r.Epoch, func(b *Broker) { b.Fenced = r.Fenced })
	case BrokerShutdownRecord:
		return e.changeBroker(r.ID, r.Epoch, func(b *Broker) { b.ShutdownOffset = offset })
	case UnregisterBrokerRecord:
		if _, err := e.registration(r.ID, r.Epoch); err != nil {
			return err
		}
		e.brokers = withoutKey(e.brokers, r.ID)
	case ControllerRegistrationRecord:
		c := r.Controller
		c.Epoch = cmp.Or(c.Epoch, offset)
		e.controllers = withKey(e.controllers, c.ID, &c)
	case UnregisterControllerRecord:
		if !hasKey(e.controllers, r.ID) {
			return fmt.Errorf("no controller %d is registered", r.ID)
		}
		e.controllers = withoutKey(e.controllers, r.ID)
	case NodeRecord:
		e.nodes = withKey(e.nodes, r.Node.ID, &r.Node)
	case RemoveNodeRecord:
		if !hasKey(e.nodes, r.ID) {
			return fmt.Errorf("node %d is not a member of the metadata quorum", r.ID)
		}
		e.nodes = withoutKey(e.nodes, r.ID)
	case ProducerIDsRecord:
		if r.Next <= e.nextProducerID {
			return fmt.Errorf("producer ids below %d are granted, cannot grant below %d", e.nextProducerID, r.Next)
		}
		e.nextProducerID = r.Next
	case FeatureLevelRecord:
		if r.Level == 0 {
			e.features = withoutKey(e.features, r.Name)
		} else {
			e.features = withKey(e.features, r.Name, r.Level)
		}
	case ClusterRecord:
		if e.clusterID != "" && e.clusterID != r.ID {
			return fmt.Errorf("the cluster's id is %s, not %s", e.clusterID, r.ID)
		}
		e.clusterID = r.ID
	case TailLostRecord:
		e.raiseLeaderEpochs(r.Broker)
	case DurableRecord:
		e.durableSince = cmp.Or(r.Since, offset)
	case TopicDurableRecord:
		return e.setTopicDurable(r, offset)
	case ScramCredentialRecord:
		e.setScram(r)
	case RemoveScramCredentialRecord:
		return e.removeScram(r)
	case ScramSecretRecord:
		e.scramSecret = r.Secret
	case Demotion:
		return e.setDemotion(r)
	case TokenRecord:
		return e.tokens.put(r.Token)
	case RemoveTokenRecord:
		return e.tokens.remove(r.ID)
	case ForwardedRecord:
		return e.rememberForwarded(r)
	case ACLRecord:
		return e.changeACL(r, offset)
	case QuotaRecord:
		return e.changeQuota(r, offset)
	case RemoteListRecord:
		e.putList(r.List)
	case RemoteSegmentRecord:
		return e.addRemoteSegment(r)
	case RemoteStartRecord:
		return e.raiseRemoteStart(r)
	case RemoteTimeRecord:
		e.setDropTimes(r.At)
	case RemoteForgetRecord:
		e.forgetDrops(r)
	case BucketFolderRecord:
		e.setBucketFolder(r)
	case LocalStartRecord:
		return e.setLocalStart(r)
	case FormerListRecord:
		e.putFormerList(r.List)
	case BucketMarkRecord:
		e.remote.mark = r.Name
	case ClusterLink:
		e.links = withKey(e.links, r.Name, &r)
	case RemoveClusterLinkRecord:
		return e.removeClusterLink(r.Name)
	case TopicCopyRecord:
		return e.setTopicCopy(r)
	case LinkedACLRecord:
		return e.linkACL(r)
	default:
		return fmt.Errorf("unknown type of record: %T", r)
	}
	return nil
}

// registration returns the broker if it is registered with that epoch.
func (e *edit) registration(id int32, epoch int64) (*Broker, error) {
	b := e.Broker(id)
	if b == nil || b.Epoch != epoch {
		return nil, fmt.Errorf("no broker %d with epoch %d is registered", id, epoch)
	}
	return b, nil
}

func (e *edit) changeBroker(id int32, epoch int64, change func(*Broker)) error {
	old, err := e.registration(id, epoch)
	if err != nil {
		return err
	}
	b := *old
	change(&b)
	e.brokers = withKey(e.brokers, id, &b)
	return nil
}

func (e *edit) createTopic(r TopicRecord, rest []Record) error {
	if r.ID == (wire.UUID{}) {
		return fmt.Errorf("topic %q without an id", r.Name)
	}
	if hasKey(e.topics, r.Name) {
		return fmt.Errorf("topic %q exists", r.Name)
	}
	if hasKey(e.ids, r.ID) {
		return fmt.Errorf("a topic with id %s exists", r.ID)
	}
	if key, ok := collisionKey(r.Name); ok {
		putKey(e.chunks, &e.collisionKeys, key, r.Name)
	}
	// The partitions follow their topic and its settings. Allocate room for all of them at once.
	partitions := 0
	for _, next := range rest {
		if p, ok := next.(PartitionRecord); ok && p.TopicID == r.ID {
			partitions++
		} else if _, ok := next.(ConfigRecord); !ok {
			break
		}
	}
	e.adopt(&Topic{Name: r.Name, ID: r.ID, Partitions: make([]Partition, 0, partitions)})
	return nil
}

// claim marks a topic as owned by this edit. No other image may refer to it.
func (e *edit) claim(t *Topic) *Topic {
	if e.own == nil {
		e.own = map[wire.UUID]*Topic{}
	}
	e.own[t.ID] = t
	return t
}

// adopt puts a new topic or a new copy into the image, and marks it as owned by this edit.
func (e *edit) adopt(t *Topic) *Topic {
	e.claim(t)
	putKey(e.chunks, &e.topics, t.Name, t)
	putKey(e.chunks, &e.ids, t.ID, t)
	return t
}

// change returns a copy of the topic that this edit may change. Its settings and the lists of its
// partitions are still shared.
func (e *edit) change(id wire.UUID) (*Topic, error) {
	if t := e.own[id]; t != nil {
		return t, nil
	}
	old := e.TopicByID(id)
	if old == nil {
		return nil, fmt.Errorf("no topic has id %s", id)
	}
	return e.adopt(old.copy()), nil
}

// copy returns a topic with its own slice of partitions. Settings and lists of replicas are still
// shared.
func (t *Topic) copy() *Topic {
	c := *t
	c.Partitions = slices.Clone(t.Partitions)
	return &c
}

func (e *edit) createPartition(r PartitionRecord) error {
	t, err := e.change(r.TopicID)
	if err != nil {
		return err
	}
	if int(r.Number) != len(t.Partitions) {
		return fmt.Errorf("partition %d of topic %s cannot follow partition %d", r.Number, t.Name, len(t.Partitions)-1)
	}
	p := e.pool.sharePartition(r.Partition)
	if err := p.check(); err != nil {
		return fmt.Errorf("partition %d of topic %s: %w", r.Number, t.Name, err)
	}
	t.Partitions = append(t.Partitions, p)
	e.partitions++
	return nil
}

func (e *edit) changePartition(r PartitionChangeRecord) error {
	t, err := e.change(r.TopicID)
	if err != nil {
		return err
	}
	p := t.Partition(r.Number)
	if p == nil {
		return fmt.Errorf("topic %s has no partition %d", t.Name, r.Number)
	}
	next := e.pool.apply(*p, &r)
	if err := next.check(); err != nil {
		return fmt.Errorf("partition %d of topic %s: %w", r.Number, t.Name, err)
	}
	*p = next
	return nil
}

// raiseLeaderEpochs begins a new leader epoch in every partition that the broker leads. It may
// change every topic, so it copies both maps in one pass instead of one chunk for each topic.
func (e *edit) raiseLeaderEpochs(broker int32) {
	leads := func(p Partition) bool { return p.Leader == broker }
	e.topics = mapValues(e.topics, func(t *Topic) *Topic {
		if !slices.ContainsFunc(t.Partitions, leads) {
			return t
		}
		if e.own[t.ID] == nil {
			t = e.claim(t.copy())
		}
		for i := range t.Partitions {
			if p := &t.Partitions[i]; leads(*p) {
				p.LeaderEpoch++
				p.PartitionEpoch++
			}
		}
		return t
	})
	e.ids = mapValues(e.ids, func(t *Topic) *Topic {
		if own := e.own[t.ID]; own != nil {
			return own
		}
		return t
	})
}

func (e *edit) removeTopic(r RemoveTopicRecord) error {
	t := e.TopicByID(r.ID)
	if t == nil {
		return fmt.Errorf("no topic has id %s", r.ID)
	}
	deleteKey(e.chunks, &e.topics, t.Name)
	deleteKey(e.chunks, &e.ids, t.ID)
	delete(e.own, t.ID)
	delete(e.ownSettings, Resource{TopicResource, t.Name})
	if key, ok := collisionKey(t.Name); ok {
		deleteKey(e.chunks, &e.collisionKeys, key)
	}
	e.retireCopy(t)
	e.partitions -= len(t.Partitions)
	e.configBytes -= settingsSize(t.Config)
	if t.Tiered() || e.remote.lists.count > 0 {
		e.retireLists(t, t.Tiered())
	}
	return nil
}

func (e *edit) setConfig(r ConfigRecord) error {
	if r.Resource.Type != TopicResource {
		if m := e.withSetting(e.Config(r.Resource), r); len(m) == 0 {
			deleteKey(e.chunks, &e.settings, r.Resource)
			delete(e.ownSettings, r.Resource)
		} else {
			putKey(e.chunks, &e.settings, r.Resource, m)
		}
		return nil
	}
	t := e.TopicByName(r.Resource.Name)
	if t == nil {
		return fmt.Errorf("no topic is named %q", r.Resource.Name)
	}
	t, err := e.change(t.ID)
	if err != nil {
		return err
	}
	wasTiered := t.Tiered()
	if t.Config = e.withSetting(t.Config, r); len(t.Config) == 0 {
		t.Config = nil
		delete(e.ownSettings, r.Resource)
	}
	if wasTiered && !t.Tiered() {
		e.retireLists(t, true)
	}
	return nil
}

// withSetting returns m with the change of r. It copies the map unless this edit has done so
// already.
func (e *edit) withSetting(m map[string]string, r ConfigRecord) map[string]string {
	if !e.ownSettings[r.Resource] {
		if e.ownSettings == nil {
			e.ownSettings = map[Resource]bool{}
		}
		e.ownSettings[r.Resource] = true
		if m = maps.Clone(m); m == nil {
			m = map[string]string{}
		}
	}
	if value, had := m[r.Name]; had {
		e.configBytes -= settingSize(r.Name, value)
	}
	if r.Remove {
		delete(m, r.Name)
		return m
	}
	e.configBytes += settingSize(r.Name, r.Value)
	m[r.Name] = r.Value
	return m
}
