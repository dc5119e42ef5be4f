package meta

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
)

// A snapshot consists of the records that create the image from an empty one. Equal images have
// equal snapshots. docs/format.md has the layout under "Snapshots of the metadata".
const snapshotMagic = "MRMETA\x00\x01" // the last byte is the version

const (
	snapshotHeader = 8 + 8 + 4
	snapshotFooter = 4
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

var (
	errSnapshotMagic = errors.New("meta: not a snapshot of a metadata image, or one of a later version")
	errSnapshotCRC   = errors.New("meta: the snapshot's checksum does not match its bytes")
)

// AppendSnapshot appends the snapshot of the image to dst.
func (im *Image) AppendSnapshot(dst []byte) []byte {
	start := len(dst)
	dst = append(dst, snapshotMagic...)
	dst = binary.BigEndian.AppendUint64(dst, uint64(im.index))
	dst = append(dst, 0, 0, 0, 0)
	var records uint32
	var scratch []byte
	im.eachRecord(func(r Record) {
		scratch = AppendRecord(scratch[:0], r)
		dst = binary.AppendUvarint(dst, uint64(len(scratch)))
		dst = append(dst, scratch...)
		records++
	})
	binary.BigEndian.PutUint32(dst[start+16:], records)
	return binary.BigEndian.AppendUint32(dst, crc32.Checksum(dst[start:], castagnoli))
}

// eachRecord calls f with the records that create the image from an empty one. Equal images give
// the same records in the same order.
func (im *Image) eachRecord(f func(Record)) {
	if im.clusterID != "" {
		f(ClusterRecord{im.clusterID})
	}
	im.features.each(func(name string, level int16) bool {
		f(FeatureLevelRecord{name, level})
		return true
	})
	im.EachBroker(func(b *Broker) bool {
		f(BrokerRegistrationRecord{*b})
		return true
	})
	im.EachController(func(c *Controller) bool {
		f(ControllerRegistrationRecord{*c})
		return true
	})
	im.EachNode(func(m *Node) bool {
		f(NodeRecord{*m})
		return true
	})
	if im.nextProducerID > 0 {
		f(ProducerIDsRecord{Broker: -1, BrokerEpoch: -1, Next: im.nextProducerID})
	}
	if im.durableSince > 0 {
		f(DurableRecord{im.durableSince})
	}
	im.settings.each(func(r Resource, m map[string]string) bool {
		eachSetting(r, m, f)
		return true
	})
	if im.scramSecret != nil {
		f(ScramSecretRecord{im.scramSecret})
	}
	im.EachScramUser(func(user string, cs []ScramCredential) bool {
		for _, c := range cs {
			f(ScramCredentialRecord{user, c})
		}
		return true
	})
	im.EachToken(func(t *Token) bool {
		f(TokenRecord{*t})
		return true
	})
	im.EachTopic(func(t *Topic) bool {
		f(TopicRecord{t.Name, t.ID})
		eachSetting(Resource{TopicResource, t.Name}, t.Config, f)
		for i := range t.Partitions {
			f(PartitionRecord{t.ID, int32(i), t.Partitions[i]})
		}
		if t.durableSince > 0 {
			f(TopicDurableRecord{t.ID, t.durableSince})
		}
		return true
	})
	im.EachACL(func(a *ACL) bool {
		f(ACLRecord{ACL: *a})
		return true
	})
	im.EachQuota(func(e *QuotaEntity, values map[string]float64) bool {
		for _, key := range slices.Sorted(maps.Keys(values)) {
			f(QuotaRecord{Entity: *e, Key: key, Value: values[key]})
		}
		return true
	})
	im.eachDemotion(f)
	im.remote.eachRecord(f)
	im.eachForwarded(f)
	im.eachLinkRecord(f)
}

func eachSetting(r Resource, m map[string]string, f func(Record)) {
	for _, name := range slices.Sorted(maps.Keys(m)) {
		f(ConfigRecord{Resource: r, Name: name, Value: m[name]})
	}
}

// DecodeSnapshot decodes a snapshot, which must fill b.
func DecodeSnapshot(b []byte) (*Image, error) {
	if len(b) < snapshotHeader+snapshotFooter || !bytes.HasPrefix(b, []byte(snapshotMagic)) {
		return nil, errSnapshotMagic
	}
	body, footer := b[:len(b)-snapshotFooter], b[len(b)-snapshotFooter:]
	if crc32.Checksum(body, castagnoli) != binary.BigEndian.Uint32(footer) {
		return nil, errSnapshotCRC
	}
	index := int64(binary.BigEndian.Uint64(body[8:]))
	if index < -1 {
		return nil, fmt.Errorf("meta: a snapshot has the invalid offset %d", index)
	}
	count := binary.BigEndian.Uint32(body[16:])
	d := decoder{b: body[snapshotHeader:]}
	if uint64(count) > uint64(len(d.b)) {
		return nil, errShort
	}
	records := make([]Record, 0, min(count, maxPreallocated))
	for range count {
		p := d.take(d.length(1))
		if d.err != nil {
			return nil, d.err
		}
		r, err := DecodeRecord(p)
		if err != nil {
			return nil, err
		}
		records = append(records, r)
	}
	if len(d.b) > 0 {
		return nil, fmt.Errorf("meta: %d unexpected bytes after the records of a snapshot", len(d.b))
	}
	e := newEdit(Empty())
	for i, r := range records {
		if err := e.apply(r, index, records[i+1:]); err != nil {
			return nil, fmt.Errorf("meta: snapshot: %w", err)
		}
	}
	e.Image.index, e.Image.snapshotEnd = index, index+1
	return e.result(), nil
}

// maxPreallocated limits the memory that the record count in the header reserves before the records
// have been read. It is a number of records.
const maxPreallocated = 64 << 10

// Hash returns a hash of the image. Nodes that have applied the same records have the same hash.
func (im *Image) Hash() uint64 {
	sum := sha256.Sum256(im.AppendSnapshot(nil))
	return binary.BigEndian.Uint64(sum[:])
}
