package console

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/config"
)

// bucketPatience is the time for which one call waits for downloads. They outlive the call, so the
// next one finds them.
const bucketPatience = 2 * time.Second

var errSlowBucket = conflict("slow_bucket", "the record is in the bucket, which has not delivered it yet",
	"try again; millrace cluster health says whether the bucket fails")

func (c *call) hasBucket() bool { return c.console.config.String(config.Bucket) != "" }

// tierCard says where the records of a tiered partition are, as client.Tier does.
type tierCard struct {
	LocalStart int64 `json:"local_start"`
	BucketEnd  int64 `json:"bucket_end"`
}

// tiersOf returns the tiers of a topic by partition, or nil if it is not tiered.
func (c *call) tiersOf(topic string, bounds client.Partitions[client.Bounds]) (map[int32]*tierCard, error) {
	if !c.hasBucket() {
		return nil, nil
	}
	tiers, err := c.cluster.Tiers(c.ctx, bounds)
	cards, uploaded := map[int32]*tierCard{}, false
	for index, t := range tiers[topic] {
		if t.Err == nil {
			cards[index], uploaded = &tierCard{t.LocalStart, t.BucketEnd}, uploaded || t.BucketEnd > bounds[topic][index].Start
		}
	}
	// The user may lack the right to read the settings.
	settings := client.Resource{Kind: kmsg.ConfigResourceTypeTopic, Name: topic}
	if !uploaded && !strings.EqualFold(c.cluster.ValueOf(c.ctx, settings, "remote.storage.enable"), "true") {
		return nil, err
	}
	return cards, err
}

// fetchDownloaded is fetchAt for records that may be in the bucket. The response of a broker is empty
// during a download, and that must not look like the end of the partition.
func (c *call) fetchDownloaded(t *kadm.TopicDetail, partition int32, offset int64, committed bool) (*kmsg.FetchResponseTopicPartition, error) {
	for {
		began := time.Now()
		p, err := c.fetchAt(t, partition, offset, committed)
		if !c.hasBucket() {
			return p, err
		}
		if errors.Is(err, kerr.CorruptMessage) {
			return nil, fmt.Errorf("the records at offset %d are damaged, or missing in the bucket; see millrace bucket status --verify", offset)
		}
		if err != nil || len(p.RecordBatches) > 0 || offset >= p.HighWatermark || (committed && offset >= p.LastStableOffset) {
			return p, err
		}
		tiers, err := c.cluster.Tiers(c.ctx, client.Partitions[client.Bounds]{t.Topic: {partition: {End: p.HighWatermark}}})
		if err == nil {
			err = tiers[t.Topic][partition].Err
		}
		if err != nil || offset >= tiers[t.Topic][partition].BucketEnd {
			return p, err
		}
		_ = clock.Sleep(c.ctx, 10*time.Millisecond) // the next request checks the context
		if c.waited += time.Since(began); c.waited >= bucketPatience {
			return nil, errSlowBucket
		}
	}
}

// timedOutInBucket reports whether a search by time has failed because it waits for the bucket.
func (c *call) timedOutInBucket(err error, topic string) bool {
	if !c.hasBucket() || (!errors.Is(err, kerr.RequestTimedOut) && !client.Is(err, client.Timeout)) {
		return false
	}
	bounds, _ := c.cluster.Bounds(c.ctx, topic) // after an error there are none
	tiers, _ := c.tiersOf(topic, bounds)
	for index, t := range tiers {
		if t.LocalStart > bounds[topic][index].Start {
			return true
		}
	}
	return false
}
