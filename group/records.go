package group

import (
	"encoding/binary"
	"errors"
	"fmt"
	"reflect"
	"strings"

	"github.com/millrace/millrace/internal/storage/topicrecords"
	"github.com/millrace/millrace/wire"
)

// The records have Kafka's format, so that tools can read __consumer_offsets. Package schema has
// their layouts. Like Kafka 4.4, this package writes version 4 of offsets and version 3 of groups.
// It writes version 1 of an offset if the client chose a retention.
const (
	legacyOffsetKey = 0
	offsetKey       = 1
	groupKey        = 2

	offsetVersion         = 4
	offsetExpiringVersion = 1
	maxOffsetVersion      = topicrecords.MaxOffsetCommitValueVersion
	groupVersion          = 3
	maxGroupVersion       = topicrecords.MaxGroupMetadataValueVersion
)

// Record is one record for the offsets partition. A nil Value is a tombstone.
type Record struct {
	Key, Value []byte
	// Producer is set for offsets that belong to a transaction. Neighbours with the same pointer are
	// one transactional batch of this producer. Other records have no producer.
	Producer *Producer
}

// recordKey is the key of a record with a known type.
type recordKey struct {
	group      string
	topic      string
	partition  int32
	offset     bool // true for a committed offset, false for a group
	recordType int16
	name       string // the member or the regular expression in a record of a group with epochs
}

// committed is a committed offset.
type committed struct {
	offset      int64
	leaderEpoch int32 // -1: unknown
	linked      bool  // a cluster link has copied it, and may replace it
	// committer is a hash of the client that has committed it without a membership, or 0. It is not
	// stored, and only decides about events.
	committer uint16
	// sourceEnd is one more than the offset that the group had at the source of a cluster link when it
	// first committed for the topic here, or 0. See knownSourceEnd, inheritSource and NoteReturned.
	sourceEnd   int64
	metadata    string
	topicID     wire.UUID // zero: unknown
	committedAt int64
	expiresAt   int64 // -1: after the retention of the broker
	// position is the place of its record among all records of the shard. It is not stored, because
	// a replay gives the same order.
	position int64
}

// groupValue is the part of a group that is stored in its record.
type groupValue topicrecords.GroupMetadataValue

type memberValue = topicrecords.GroupMetadataValueMember

func appendGroupKey(dst []byte, group string) []byte {
	k := topicrecords.GroupMetadataKey{Group: group}
	return k.Append(0, topicrecords.AppendInt16(dst, groupKey))
}

func appendOffsetKey(dst []byte, group, topic string, partition int32) []byte {
	k := topicrecords.OffsetCommitKey{Group: group, Topic: topic, Partition: partition}
	return k.Append(0, topicrecords.AppendInt16(dst, offsetKey))
}

// offsetRecordSize returns an upper limit for key and value of an offset.
func offsetRecordSize(group, topic, metadata string) int {
	return len(group) + len(topic) + len(metadata) + 64
}

func appendOffsetValue(dst []byte, c *committed) []byte {
	version := int16(offsetVersion)
	if c.expiresAt != -1 {
		version = offsetExpiringVersion
	}
	v := topicrecords.OffsetCommitValue{Offset: c.offset, LeaderEpoch: c.leaderEpoch, Metadata: c.metadata,
		CommittedAt: c.committedAt, ExpiresAt: c.expiresAt, TopicID: c.topicID, Linked: c.linked, SourceOffset: c.sourceEnd - 1}
	return v.Append(version, topicrecords.AppendInt16(dst, version))
}

func appendGroupValue(dst []byte, v *groupValue) []byte {
	return (*topicrecords.GroupMetadataValue)(v).Append(groupVersion, topicrecords.AppendInt16(dst, groupVersion))
}

// size returns the length of the encoded value.
func (v *groupValue) size() int {
	n := 2 + 2 + len(v.ProtocolType) + 4 + 2 + len(v.Protocol.Value) + 2 + len(v.Leader.Value) + 8 + 4
	for i := range v.Members {
		m := &v.Members[i]
		n += 2 + len(m.ID) + 2 + len(m.Instance.Value) + 2 + len(m.ClientID) + 2 + len(m.ClientHost) + 4 + 4 + 4 + len(m.Subscription) + 4 + len(m.Assignment)
	}
	return n
}

// decodeKey reads a key. ok is false for an unknown type of record.
func decodeKey(b []byte) (k recordKey, ok bool, err error) {
	kind, fields, err := topicrecords.CutInt16(b)
	l, known := layoutOf(kind)
	switch {
	case err != nil || kind < 0:
		return k, false, errors.New("group: a record's key has no type")
	case kind == legacyOffsetKey, kind == offsetKey:
		var key topicrecords.OffsetCommitKey
		_, err = key.Decode(0, fields)
		k = recordKey{group: key.Group, topic: key.Topic, partition: key.Partition, offset: true}
	case kind == groupKey, known && !l.named:
		var key topicrecords.GroupMetadataKey
		_, err = key.Decode(0, fields)
		k = recordKey{group: key.Group}
	case !known:
		return k, false, nil
	default:
		var key topicrecords.GroupMemberKey
		_, err = key.Decode(0, fields)
		k = recordKey{group: key.Group, name: key.Member}
	}
	k.recordType = kind
	if err != nil {
		return k, false, fmt.Errorf("group: a record's key: %w", err)
	}
	return k, true, nil
}

func decodeOffset(b []byte) (committed, error) {
	var v topicrecords.OffsetCommitValue
	version, fields, err := topicrecords.CutInt16(b)
	if err == nil {
		_, err = v.Decode(version, fields)
	}
	if err != nil {
		return committed{}, valueError("a committed offset", version, maxOffsetVersion, err)
	}
	return committed{offset: v.Offset, leaderEpoch: v.LeaderEpoch, metadata: v.Metadata,
		committedAt: v.CommittedAt, expiresAt: v.ExpiresAt, topicID: v.TopicID, linked: v.Linked, sourceEnd: max(v.SourceOffset+1, 0)}, nil
}

// decodeGroup reads a group. Its bytes are views of b.
func decodeGroup(b []byte) (groupValue, error) {
	var v topicrecords.GroupMetadataValue
	version, fields, err := topicrecords.CutInt16(b)
	if err == nil {
		_, err = v.Decode(version, fields)
	}
	if err != nil {
		return groupValue{}, valueError("a group's record", version, maxGroupVersion, err)
	}
	return groupValue(v), nil
}

// valueError explains why the value of a record cannot be read.
func valueError(what string, version, newest int16, err error) error {
	if errors.Is(err, topicrecords.ErrVersion) {
		return fmt.Errorf("group: %s has version %d; this build knows 0 to %d", what, version, newest)
	}
	return fmt.Errorf("group: %s: %w", what, err)
}

// String returns the fields of the record as text.
func (r Record) String() string {
	k, ok, err := decodeKey(r.Key)
	switch {
	case err != nil:
		return err.Error()
	case !ok:
		return fmt.Sprintf("a record of type %d", binary.BigEndian.Uint16(r.Key))
	case !k.offset && k.recordType != groupKey:
		return epochRecordText(&k, r.Value)
	case k.offset && r.Value == nil:
		return fmt.Sprintf("offset %s %s-%d: tombstone", k.group, k.topic, k.partition)
	case r.Value == nil:
		return fmt.Sprintf("group %s: tombstone", k.group)
	case k.offset:
		c, err := decodeOffset(r.Value)
		if err != nil {
			return err.Error()
		}
		if r.Producer != nil {
			return fmt.Sprintf("offset %s %s-%d: %s in the transaction of %s", k.group, k.topic, k.partition, &c, r.Producer)
		}
		return fmt.Sprintf("offset %s %s-%d: %s", k.group, k.topic, k.partition, &c)
	}
	v, err := decodeGroup(r.Value)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("group %s: %s", k.group, &v)
}

// epochRecordText returns a record of a consumer, share or streams group as text.
func epochRecordText(k *recordKey, value []byte) string {
	l, _ := layoutOf(k.recordType)
	head := strings.TrimSuffix(fmt.Sprintf("%s group %s %s %s", l.kind, k.group, l.name, k.name), " ")
	if value == nil {
		return head + ": tombstone"
	}
	v := l.value()
	if err := decodeValue(value, v); err != nil {
		return err.Error()
	}
	return head + ": " + fieldsText(reflect.ValueOf(v).Elem())
}

// fieldsText returns a value of package schema as text. It leaves out empty fields.
func fieldsText(v reflect.Value) string {
	var parts []string
	switch x := v.Interface().(type) {
	case wire.NullString:
		return fmt.Sprintf("%q", x.Value)
	case wire.UUID:
		return x.String()
	case string, []byte:
		return fmt.Sprintf("%q", x)
	}
	switch v.Kind() {
	case reflect.Pointer:
		return "{" + fieldsText(v.Elem()) + "}"
	case reflect.Slice:
		for i := range v.Len() {
			parts = append(parts, fieldsText(v.Index(i)))
		}
		return "[" + strings.Join(parts, ", ") + "]"
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Field(i); f.CanInt() || (!f.IsZero() && (f.Kind() != reflect.Slice || f.Len() > 0)) {
				parts = append(parts, v.Type().Field(i).Name+"="+fieldsText(f))
			}
		}
		return strings.Join(parts, " ")
	}
	return fmt.Sprint(v.Interface())
}

func (c *committed) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d at=%d", c.offset, c.committedAt)
	if c.leaderEpoch != -1 {
		fmt.Fprintf(&b, " epoch=%d", c.leaderEpoch)
	}
	if c.metadata != "" {
		fmt.Fprintf(&b, " metadata=%q", c.metadata)
	}
	if !c.topicID.IsZero() {
		fmt.Fprintf(&b, " id=%s", c.topicID)
	}
	if c.expiresAt != -1 {
		fmt.Fprintf(&b, " expires=%d", c.expiresAt)
	}
	if c.linked {
		b.WriteString(" linked")
	}
	if c.sourceEnd > 0 {
		fmt.Fprintf(&b, " source=%d", c.sourceEnd-1)
	}
	return b.String()
}

func (v *groupValue) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "generation=%d type=%q protocol=%s leader=%s since=%d",
		v.Generation, v.ProtocolType, nullText(v.Protocol), nullText(v.Leader), v.StateSince)
	for i := range v.Members {
		m := &v.Members[i]
		fmt.Fprintf(&b, "\n\t%s", m.ID)
		if m.Instance.Valid {
			fmt.Fprintf(&b, " instance=%s", m.Instance.Value)
		}
		fmt.Fprintf(&b, " client=%s@%s session=%d rebalance=%d %s assignment=%q", m.ClientID, m.ClientHost, m.SessionTimeoutMs,
			m.RebalanceTimeoutMs, subscriptionText(v.ProtocolType, m.Subscription), m.Assignment)
	}
	return b.String()
}

func nullText(s wire.NullString) string {
	if !s.Valid {
		return "null"
	}
	return s.Value
}
