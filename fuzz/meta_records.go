package fuzz

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"reflect"
	"sync"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// metaSeeds returns valid records of every kind.
func metaSeeds() []meta.Record {
	id := wire.UUID{1, 2, 3}
	return append(meta.Bootstrap("fuzz"),
		meta.BrokerRegistrationRecord{Broker: meta.Broker{ID: 1, Rack: "a", Endpoints: []meta.Endpoint{{Name: "PLAINTEXT", Host: "h", Port: 9092}}}},
		meta.BrokerFenceRecord{ID: 1, Epoch: 2, Fenced: true},
		meta.TopicRecord{Name: "orders", ID: id},
		meta.ConfigRecord{Resource: meta.Resource{Type: meta.TopicResource, Name: "orders"}, Name: "retention.ms", Value: "1"},
		meta.PartitionRecord{TopicID: id, Partition: meta.Partition{Replicas: []int32{1}, ISR: []int32{1}, Leader: 1}},
		meta.PartitionChangeRecord{TopicID: id, Leader: meta.NoLeader, ISR: []int32{}, ELR: []int32{1},
			Comparison: &meta.Comparison{Doubted: []int32{1}, UncountedFrom: 2, Substitute: true}},
		meta.PartitionChangeRecord{TopicID: id, Leader: meta.LeaderUnchanged, Handover: new(meta.NoHandover),
			Comparison: &meta.Comparison{RefusesProducers: true, Unclean: meta.UncleanByRequest, PassedOver: []int32{1}, AtRisk: []int32{1}}},
		meta.PartitionChangeRecord{TopicID: id, Leader: meta.LeaderUnchanged, AllowsLate: new(true),
			Comparison: &meta.Comparison{Doubted: []int32{1}, Suspects: []int32{1}}},
		meta.PartitionChangeRecord{TopicID: id, Leader: meta.LeaderUnchanged, Comparison: &meta.Comparison{Intact: []int32{1}}},
		meta.PartitionChangeRecord{TopicID: id, Leader: meta.LeaderUnchanged, Comparison: &meta.Comparison{Outdated: []int32{1}}},
		meta.PartitionChangeRecord{TopicID: id, Leader: meta.LeaderUnchanged, Comparison: &meta.Comparison{Unrestarted: []int32{1}}},
		meta.PartitionRecord{TopicID: id, Number: 1,
			Partition: meta.Partition{Replicas: []int32{1, 2, 3}, ISR: []int32{1}, Leader: 1, LeaderEpoch: 2, LastUncleanEpoch: 2,
				Recovering: true, Dirs: []wire.UUID{{1}, {}, {3}}, Reassignment: &meta.Reassignment{Adding: []int32{3}, Removing: []int32{2}}}},
		meta.PartitionChangeRecord{TopicID: id, Number: 1, Leader: 2, Replicas: []int32{1, 3}, ISR: []int32{3}, Adding: []int32{}, Removing: []int32{},
			Dirs: []wire.UUID{{1}, {3}}, Unclean: true},
		meta.BrokerRegistrationRecord{Broker: meta.Broker{ID: 2, Epoch: 7, Incarnation: id, ShutdownOffset: 6, Directories: []wire.UUID{{2}}}},
		meta.BrokerRegistrationRecord{Broker: meta.Broker{ID: 2, Epoch: 7, Incarnation: id, Directories: []wire.UUID{{2}, {3}}, Cordoned: []wire.UUID{{3}}}},
		meta.BrokerShutdownRecord{ID: 2, Epoch: 7},
		meta.UnregisterBrokerRecord{ID: 2, Epoch: 7},
		meta.DurableRecord{Since: 3},
		meta.TopicDurableRecord{TopicID: id, Since: 4},
		meta.NodeRecord{Node: meta.Node{ID: 1, Raft: 2, Directory: id, Host: "h", Port: 9093, Votes: true}},
		meta.NodeRecord{Node: meta.Node{ID: 2, Raft: 1 << 40, Directory: id}},
		meta.RemoveNodeRecord{ID: 2},
		meta.BrokerRegistrationRecord{Broker: meta.Broker{ID: 3, Incarnation: id, InterBroker: "SSL", Defaults: map[string]string{"a": "1", "b": ""}}},
		meta.ControllerRegistrationRecord{Controller: meta.Controller{ID: 4, Incarnation: id, Level: 6}},
		meta.UnregisterControllerRecord{ID: 4},
		meta.ProducerIDsRecord{Broker: 1, BrokerEpoch: 2, Next: 1000},
		meta.ConfigRecord{Resource: meta.Resource{Type: meta.BrokerResource}, Name: "a", Value: "b"},
		meta.ACLRecord{ACL: meta.ACL{
			Resource: meta.ACLTopic, Pattern: meta.PrefixedPattern, Name: "o", Principal: "User:a", Host: "*", Operation: meta.OpRead, Permission: meta.Allow,
		}},
		meta.QuotaRecord{Entity: meta.QuotaEntity{User: meta.QuotaName{Kind: meta.QuotaNamed, Name: "a"}, ClientID: meta.QuotaName{Kind: meta.QuotaDefault}},
			Key: "producer_byte_rate", Value: 1024},
		meta.FeatureLevelRecord{Name: meta.LevelFeature, Level: meta.BucketLevel},
		meta.ConfigRecord{Resource: meta.Resource{Type: meta.TopicResource, Name: "orders"}, Name: "remote.storage.enable", Value: "true"},
		meta.TokenRecord{Token: meta.Token{ID: "t", Digest: id, Owner: "a", Requester: "b", Renewers: []string{"c"}, Issued: 1, Expires: 2, Max: 3}},
		meta.TokenRecord{Token: meta.Token{ID: "u", Owner: "a", Requester: "b"}},
		meta.Demotion{Node: 1, Step: meta.DemotedFromISRs, Epoch: 3, ByOperator: true, Cause: "disk", Evidence: "late", Count: 2, At: 9},
		meta.RemoveTokenRecord{ID: "u"},
		meta.ClusterLink{Name: "old", From: "kafka:9092", SourceCluster: "c", Topics: []string{"o*"}, Rate: 5, Configs: map[string]string{"a": "b"}},
		meta.TopicCopyRecord{TopicID: id, Copy: meta.TopicCopy{Link: "old", OwnFrom: 7, State: meta.Promoted, Fenced: true, Cuts: []int64{3}}},
		meta.TopicCopyRecord{TopicID: id, Copy: meta.TopicCopy{Link: "old", State: meta.Following, Missed: []meta.MissedOffsets{{Count: 2, End: 9}}}},
		meta.ClusterLink{Name: "gone"},
		meta.RemoveClusterLinkRecord{Name: "gone"},
		meta.ForwardedRecord{Broker: 1, Incarnation: id, Oldest: 2, Sequence: 3, Response: []byte("response")},
		meta.BucketMarkRecord{Name: "fuzz/mark-1"},
		meta.BucketFolderRecord{Name: "fuzz.1", FormerMark: "fuzz/mark-1"},
		meta.RemoteListRecord{List: &meta.RemoteList{TopicID: id, Topic: "orders", Partition: 1, Generation: 1, Start: 5,
			Drops: []meta.RemoteDrop{{Before: 5, Bytes: 100, At: 7}}}},
		remoteSegment(id, 0, 1), remoteSegment(id, 10, 1), remoteSegment(id, 20, 3),
		meta.RemoteStartRecord{TopicID: id, Start: 12},
		meta.LocalStartRecord{TopicID: id, Broker: meta.AllReplicas, Start: 20}, meta.LocalStartRecord{TopicID: id, Broker: 2, Start: 30},
		meta.RemoteTimeRecord{At: 9},
		meta.RemoteForgetRecord{TopicID: id, Partition: 1, Before: 5},
		meta.RemoveTopicRecord{ID: id})
}

// remoteSegment returns the record of a segment with ten offsets, for the first partition.
func remoteSegment(topic wire.UUID, base int64, epoch int32) meta.Record {
	return meta.RemoteSegmentRecord{TopicID: topic, Epochs: []meta.RemoteEpoch{{Epoch: epoch, Start: base}},
		Segment: meta.RemoteSegment{Base: base, End: base + 10, Bytes: 100, FirstTimestamp: 1, MaxTimestamp: 2, Name: 3}}
}

// metaBase returns an image in which every field is set.
var metaBase = sync.OnceValues(func() (*meta.Image, error) {
	seeds := metaSeeds()
	return meta.Empty().Apply(seeds[:len(seeds)-1], 0)
})

// MetaRecord decodes any record. Encoding it and decoding it again must give the same record.
// Applying it to an image must not panic. If the image refuses it, the image must not change.
func MetaRecord(t T, b []byte) {
	defer budget(t, len(b), 4<<20)()
	r, err := meta.DecodeRecord(b)
	if err != nil {
		return
	}
	again, err := meta.DecodeRecord(meta.AppendRecord(nil, r))
	if err != nil || !reflect.DeepEqual(r, again) {
		t.Fatalf("%s decodes to %s after encoding: %v", meta.Describe(r), meta.Describe(again), err)
	}
	base, err := metaBase()
	must(t, err)
	before := base.String()
	next, err := base.Apply([]meta.Record{r}, base.Index()+1)
	if base.String() != before {
		t.Fatalf("%s changed the image it was applied to", meta.Describe(r))
	}
	if err == nil {
		reload(t, next)
	}
}

// MetaSnapshot decodes any snapshot with a valid checksum, which it adds itself. The snapshot of
// the resulting image must decode to the same image.
func MetaSnapshot(t T, b []byte) {
	defer budget(t, len(b), 4<<20)()
	if _, err := meta.DecodeSnapshot(b); err == nil && len(b) < 24 {
		t.Fatalf("%d bytes are a snapshot", len(b))
	}
	sealed := binary.BigEndian.AppendUint32(bytes.Clone(b), crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)))
	if im, err := meta.DecodeSnapshot(sealed); err == nil {
		reload(t, im)
	}
}

func reload(t T, im *meta.Image) {
	t.Helper()
	b := im.AppendSnapshot(nil)
	back, err := meta.DecodeSnapshot(b)
	if err != nil {
		t.Fatalf("the snapshot of an image does not decode: %v\n%s", err, im)
	}
	if back.String() != im.String() || !bytes.Equal(back.AppendSnapshot(nil), b) {
		t.Fatalf("the snapshot makes another image:\n%s\n%s", im, back)
	}
	im.EachRemoteList(func(l *meta.RemoteList) bool {
		for i := range l.Len() {
			if s := l.At(i); l.Find(s.Base) != i || !l.EndsAt(s.End) || l.EpochAt(s.End-1) < -1 {
				t.Fatalf("segment %d is not found in %s", i, l)
			}
			l.Writer(l.At(i).Base)
		}
		return true
	})
}
