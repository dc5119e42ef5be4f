package kraft

import (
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
