package meta

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/millrace/millrace/wire"
)

// DecodeRecord decodes one record, which must fill b. The record shares no memory with b.
func DecodeRecord(b []byte) (Record, error) {
	if len(b) < 2 {
		return nil, errShort
	}
	k, version := kind(b[0]), b[1]
	if version > k.newest() {
		return nil, fmt.Errorf("meta: a record of kind %d has version %d; this build knows %d", k, version, k.newest())
	}
	d := &decoder{b: b[2:]}
	r := d.record(k, version)
	if d.err == nil && len(d.b) > 0 {
		d.err = fmt.Errorf("meta: %d unexpected bytes after a record of kind %d", len(d.b), k)
	}
	if d.err != nil {
		return nil, d.err
	}
	return r, nil
}

func (d *decoder) record(k kind, version byte) Record {
	switch k {
	case kindTopic:
		return TopicRecord{Name: d.string(), ID: d.uuid()}
	case kindPartition:
		r := PartitionRecord{TopicID: d.uuid(), Number: d.int32(), Partition: Partition{
			Replicas: d.ids(), ISR: d.ids(), ELR: d.ids(), LastKnownELR: d.ids(),
			Leader: d.int32(), LeaderEpoch: d.int32(), PartitionEpoch: d.int32()}}
		if version >= 1 {
			p := &r.Partition
			p.Reassignment = reassignment(d.ids(), d.ids())
			p.Dirs = d.uuids()
			p.LastUncleanEpoch = d.int32()
			p.Recovering = d.flag()
		}
		if version >= 3 {
			r.Partition.Handover = d.handover()
		}
		if version == 2 || (version >= 3 && d.flag()) {
			r.Partition.Comparison = d.comparison(version)
		}
		r.Partition.AllowsLate = version >= 5 && d.flag()
		return r
	case kindPartitionChange:
		r := PartitionChangeRecord{TopicID: d.uuid(), Number: d.int32(), Leader: d.int32(),
			Replicas: d.ids(), ISR: d.ids(), ELR: d.ids(), LastKnownELR: d.ids()}
		if version >= 1 {
			r.Adding = d.ids()
			r.Removing = d.ids()
			r.Dirs = d.uuids()
			r.Unclean = d.flag()
			r.Recovered = d.flag()
		}
		if version == 3 || (version >= 4 && d.flag()) {
			r.Handover = new(d.handover())
		}
		if version == 2 || (version >= 3 && d.flag()) {
			r.Comparison = d.comparison(version)
		}
		if version >= 5 && d.flag() {
			r.AllowsLate = new(d.flag())
		}
		return r
	case kindRemoveTopic:
		return RemoveTopicRecord{ID: d.uuid()}
	case kindConfig:
		return ConfigRecord{Resource: Resource{Type: ResourceType(d.byte()), Name: d.string()},
			Name: d.string(), Value: d.string(), Remove: d.flag()}
	case kindBrokerRegistration:
		b := Broker{ID: d.int32(), Epoch: d.int64(), Incarnation: d.uuid()}
		for n := d.length(4); n > 0 && d.err == nil; n-- { // an endpoint takes at least 4 bytes
			b.Endpoints = append(b.Endpoints, Endpoint{Name: d.string(), Host: d.string(), Port: int(d.int32()), Protocol: d.int16()})
		}
		b.Rack, b.Fenced = d.string(), d.flag()
		if version >= 1 {
			b.ShutdownOffset, b.Directories = d.int64(), d.uuids()
		}
		if version >= 2 {
			b.InterBroker = d.string()
			b.Defaults = d.settings()
			b.Cordoned = d.uuids()
		}
		return BrokerRegistrationRecord{b}
	case kindControllerRegistration:
		return ControllerRegistrationRecord{Controller{ID: d.int32(), Epoch: d.int64(), Level: d.int16(), Incarnation: d.uuid()}}
	case kindUnregisterController:
		return UnregisterControllerRecord{ID: d.int32()}
	case kindBrokerFence:
		return BrokerFenceRecord{ID: d.int32(), Epoch: d.int64(), Fenced: d.flag()}
	case kindProducerIDs:
		return ProducerIDsRecord{Broker: d.int32(), BrokerEpoch: d.int64(), Next: d.int64()}
	case kindFeatureLevel:
		return FeatureLevelRecord{Name: d.string(), Level: d.int16()}
	case kindCluster:
		return ClusterRecord{ID: d.string()}
	case kindTailLost:
		return TailLostRecord{Broker: d.int32()}
	case kindBrokerShutdown:
		return BrokerShutdownRecord{ID: d.int32(), Epoch: d.int64()}
	case kindUnregisterBroker:
		return UnregisterBrokerRecord{ID: d.int32(), Epoch: d.int64()}
	case kindDurable:
		return DurableRecord{Since: d.int64()}
	case kindTopicDurable:
		return TopicDurableRecord{d.uuid(), d.int64()}
	case kindNode:
		return NodeRecord{Node{ID: d.int32(), Raft: uint64(d.int64()), Directory: d.uuid(), Host: d.string(), Port: int(d.int32()), Votes: d.flag()}}
	case kindRemoveNode:
		return RemoveNodeRecord{ID: d.int32()}
	case kindScramCredential:
		return ScramCredentialRecord{d.string(), ScramCredential{Mechanism: int8(d.byte()), Iterations: d.int32(),
			Salt: d.bytes(), StoredKey: d.bytes(), ServerKey: d.bytes()}}
	case kindRemoveScram:
		return RemoveScramCredentialRecord{User: d.string(), Mechanism: int8(d.byte())}
	case kindScramSecret:
		return ScramSecretRecord{d.bytes()}
	case kindToken:
		return TokenRecord{d.token()}
	case kindDemotion:
		return d.demotion()
	case kindRemoveToken:
		return RemoveTokenRecord{d.string()}
	case kindForwarded:
		return d.forwarded()
	case kindACL:
		return ACLRecord{d.acl(), d.flag()}
	case kindQuota:
		return QuotaRecord{QuotaEntity{User: d.quotaName(), ClientID: d.quotaName(), IP: d.quotaName()}, d.string(), d.float64(), d.flag()}
	case kindRemoteList:
		return RemoteListRecord{d.remoteList()}
	case kindRemoteSegment:
		return RemoteSegmentRecord{d.uuid(), d.int32(), unpackSegment(string(d.take(segmentSize))), d.epochs()}
	case kindRemoteStart:
		return RemoteStartRecord{d.uuid(), d.int32(), d.int64()}
	case kindRemoteTime:
		return RemoteTimeRecord{d.int64()}
	case kindRemoteForget:
		return RemoteForgetRecord{d.uuid(), d.int32(), d.int32(), d.int64()}
	case kindBucketFolder:
		return BucketFolderRecord{d.string(), d.string()}
	case kindLocalStart:
		return LocalStartRecord{d.uuid(), d.int32(), d.int32(), d.int64()}
	case kindFormerList:
		return FormerListRecord{d.remoteList()}
	case kindBucketMark:
		return BucketMarkRecord{d.string()}
	case kindClusterLink:
		return d.clusterLink()
	case kindRemoveClusterLink:
		return RemoveClusterLinkRecord{d.string()}
	case kindTopicCopy:
		return d.topicCopy(version)
	case kindLinkedACL:
		return LinkedACLRecord{d.string(), d.acl()}
	}
	d.fail(fmt.Errorf("meta: this build does not know records of kind %d", k))
	return nil
}

var (
	errShort = errors.New("meta: the bytes end inside a record")
	errRange = errors.New("meta: a number in a record is out of range")
)

// decoder reads fields from b and keeps its first error. After an error it returns zeros.
type decoder struct {
	b   []byte
	err error
}

func (d *decoder) fail(err error) {
	d.err = cmp.Or(d.err, err)
	d.b = nil
}

func (d *decoder) take(n int) []byte {
	if n > len(d.b) {
		d.fail(errShort)
		return nil
	}
	p := d.b[:n]
	d.b = d.b[n:]
	return p
}

func (d *decoder) byte() byte {
	if p := d.take(1); p != nil {
		return p[0]
	}
	return 0
}

func (d *decoder) flag() bool {
	b := d.byte()
	if b > 1 {
		d.fail(errRange)
	}
	return b == 1
}

func (d *decoder) uuid() (id wire.UUID) {
	copy(id[:], d.take(len(id)))
	return id
}

func (d *decoder) int64() int64 {
	v, n := binary.Varint(d.b)
	if n <= 0 {
		d.fail(errShort)
		return 0
	}
	d.b = d.b[n:]
	return v
}

func (d *decoder) int32() int32 {
	v := d.int64()
	if v != int64(int32(v)) {
		d.fail(errRange)
		return 0
	}
	return int32(v)
}

func (d *decoder) int16() int16 {
	v := d.int64()
	if v != int64(int16(v)) {
		d.fail(errRange)
		return 0
	}
	return int16(v)
}

func (d *decoder) float64() float64 {
	p := d.take(8)
	if p == nil {
		return 0
	}
	f := math.Float64frombits(binary.BigEndian.Uint64(p))
	if math.IsNaN(f) || math.IsInf(f, 0) {
		d.fail(errRange)
		return 0
	}
	return f
}

func (d *decoder) acl() ACL {
	return ACL{Resource: ACLResource(d.byte()), Pattern: ACLPattern(d.byte()), Name: d.string(), Principal: d.string(), Host: d.string(),
		Operation: ACLOperation(d.byte()), Permission: ACLPermission(d.byte())}
}

func (d *decoder) quotaName() QuotaName {
	n := QuotaName{Kind: QuotaNameKind(d.byte()), Name: d.string()}
	if n.Kind > QuotaNamed || (n.Kind != QuotaNamed && n.Name != "") {
		d.fail(errRange)
	}
	return n
}

// length reads an unsigned number n. It fails if fewer than n*size bytes are left.
func (d *decoder) length(size int) int {
	v, n := binary.Uvarint(d.b)
	if n <= 0 {
		d.fail(errShort)
		return 0
	}
	d.b = d.b[n:]
	if v > math.MaxInt32 || int(v)*size > len(d.b) {
		d.fail(errShort)
		return 0
	}
	return int(v)
}

func (d *decoder) string() string { return string(d.take(d.length(1))) }

// bytes returns a copy, which is never nil.
func (d *decoder) bytes() []byte { return append([]byte{}, d.take(d.length(1))...) }

// settings reads names with their values. It returns nil if there are none.
func (d *decoder) settings() (m map[string]string) {
	for n := d.length(2); n > 0 && d.err == nil; n-- {
		if m == nil {
			m = map[string]string{}
		}
		name := d.string()
		m[name] = d.string()
	}
	return m
}

// count reads the length of a list whose items take at least size bytes each. ok is false for nil.
func (d *decoder) count(size int) (n int, ok bool) {
	v, read := binary.Uvarint(d.b)
	if read <= 0 {
		d.fail(errShort)
		return 0, false
	}
	d.b = d.b[read:]
	if v == 0 {
		return 0, false
	}
	if v-1 > uint64(len(d.b)/size) {
		d.fail(errShort)
		return 0, false
	}
	return int(v - 1), true
}

func (d *decoder) ids() []int32 {
	n, ok := d.count(1)
	if !ok {
		return nil
	}
	ids := make([]int32, n)
	for i := range ids {
		ids[i] = d.int32()
	}
	return ids
}

func (d *decoder) uuids() []wire.UUID {
	n, ok := d.count(len(wire.UUID{}))
	if !ok {
		return nil
	}
	ids := make([]wire.UUID, n)
	for i := range ids {
		ids[i] = d.uuid()
	}
	return ids
}

// nilIfEmpty makes an empty list equal to that of a version without it.
func nilIfEmpty(ids []int32) []int32 {
	if len(ids) == 0 {
		return nil
	}
	return ids
}
