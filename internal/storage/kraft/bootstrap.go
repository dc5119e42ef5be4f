package kraft

import (
	"encoding/binary"
	"fmt"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire/record"
)

// BootstrapName is the file from which Kafka takes its first metadata records when a log directory
// has no metadata log.
const BootstrapName = "bootstrap.checkpoint"

// features are the features that Kafka's own tool finalizes in a new directory, beside
// metadata.version.
var features = []meta.Record{
	meta.FeatureLevelRecord{Name: "eligible.leader.replicas.version", Level: 1},
	meta.FeatureLevelRecord{Name: "group.version", Level: 1},
	meta.FeatureLevelRecord{Name: "share.version", Level: 2},
	meta.FeatureLevelRecord{Name: "streams.version", Level: 1},
	meta.FeatureLevelRecord{Name: "transaction.version", Level: 2},
}

// batchBytes is the approximate size of a batch in the file.
const batchBytes = 256 << 10

// Bootstrap returns the content of BootstrapName for a cluster that begins with the given records.
func Bootstrap(records []meta.Record, now int64) ([]byte, error) {
	all := append([]meta.Record{meta.FeatureLevelRecord{Name: meta.MetadataVersionFeature, Level: meta.MetadataVersion}}, features...)
	all = append(all, records...)
	var file []byte
	var b record.Builder
	next := int64(0)
	end := func() (err error) {
		var batch record.Batch
		if file, batch, err = b.Build(file); err == nil {
			batch.Stamp(next, 0)
			next = batch.NextOffset()
		}
		b.Reset(record.BuildOptions{})
		return err
	}
	b.Reset(record.BuildOptions{})
	for _, r := range all {
		value, err := encode(r)
		if err != nil {
			return nil, err
		}
		b.Add(now, nil, value)
		if b.Size() >= batchBytes {
			if err := end(); err != nil {
				return nil, err
			}
		}
	}
	if b.Count() > 0 {
		if err := end(); err != nil {
			return nil, err
		}
	}
	return file, nil
}

// encode writes a record in the form that decode reads.
func encode(r meta.Record) ([]byte, error) {
	begin := func(kind, version byte) []byte { return []byte{frameVersion, kind, version} }
	var b []byte
	switch r := r.(type) {
	case meta.TopicRecord:
		b = appendString(begin(topicRecord, 0), r.Name)
		b = append(b, r.ID[:]...)
	case meta.ConfigRecord:
		b = append(begin(configRecord, 0), byte(r.Resource.Type))
		b = appendString(appendString(appendString(b, r.Resource.Name), r.Name), r.Value)
	case meta.FeatureLevelRecord:
		b = binary.BigEndian.AppendUint16(appendString(begin(featureLevelRecord, 0), r.Name), uint16(r.Level))
	case meta.ProducerIDsRecord:
		b = binary.BigEndian.AppendUint32(begin(producerIDsRecord, 0), uint32(r.Broker))
		b = binary.BigEndian.AppendUint64(b, uint64(r.BrokerEpoch))
		b = binary.BigEndian.AppendUint64(b, uint64(r.Next))
	case meta.PartitionRecord:
		p := &r.Partition
		b = binary.BigEndian.AppendUint32(begin(partitionRecord, 1), uint32(r.Number))
		b = append(b, r.TopicID[:]...)
		b = appendIDs(appendIDs(b, p.Replicas), p.ISR)
		b = append(b, 1, 1) // two empty lists: no replica is being added or removed
		for _, n := range []int32{p.Leader, p.LeaderEpoch, p.PartitionEpoch} {
			b = binary.BigEndian.AppendUint32(b, uint32(n))
		}
		b = binary.AppendUvarint(b, uint64(len(p.Dirs))+1)
		for i := range p.Dirs {
			b = append(b, p.Dirs[i][:]...)
		}
	default:
		return nil, fmt.Errorf("kraft: %T is no record of Kafka's", r)
	}
	return append(b, 0), nil // no tagged fields
}

func appendString(dst []byte, s string) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(s))+1), s...)
}

func appendIDs(dst []byte, ids []int32) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(ids))+1)
	for _, id := range ids {
		dst = binary.BigEndian.AppendUint32(dst, uint32(id))
	}
	return dst
}
