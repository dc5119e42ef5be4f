package backup

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/schemas"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire/record"
)

// holdsSchemas reports whether the partition belongs to the topic of a schema registry.
func (p *partition) holdsSchemas() bool { return p.Topic == schemas.Topic }

// missesSchemas reports whether the topic _schemas was created after the image. The first schema
// does that, and records below the cut may use it. Only its leader is sure to know the topic.
func (s *source) missesSchemas(ctx context.Context) bool {
	if s.image.TopicByName(schemas.Topic) != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	var exists atomic.Bool
	var asking sync.WaitGroup
	s.image.EachBroker(func(b *meta.Broker) bool {
		if !b.Fenced {
			asking.Go(func() {
				q := kmsg.NewPtrMetadataRequest()
				q.Topics = []kmsg.MetadataRequestTopic{{Topic: new(schemas.Topic)}}
				r, err := q.RequestWith(ctx, s.client.Broker(int(b.ID)))
				if err == nil && len(r.Topics) == 1 && r.Topics[0].ErrorCode != kerr.UnknownTopicOrPartition.Code {
					exists.Store(true)
				}
			})
		}
		return true
	})
	asking.Wait()
	return exists.Load()
}

// skipSchemaIDs returns the record that raises the next id of the schema registry. It returns nil
// for other topics, and for a topic _schemas to which only other programs have written.
func (r *restorer) skipSchemaIDs(p *partition) (*schemas.Record, error) {
	if !p.holdsSchemas() {
		return nil, nil
	}
	state := schemas.NewState()
	err := r.dir.eachBatch(p, &r.buf, func(b record.Batch) error {
		// The registry skips invalid records and batches, too.
		_ = b.Iterate(anyBatch, func(x record.Record) error {
			_ = state.Apply(schemas.Record{Key: x.Key, Value: x.Value, Headers: x.Headers})
			return nil
		})
		return nil
	})
	highest, ours := state.HighestID()
	if err != nil || !ours {
		return nil, err
	}
	return new(schemas.SkipRecord(highest)), nil
}
