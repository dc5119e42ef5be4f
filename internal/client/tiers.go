package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/node/observe"
)

// Tier says where the records of a tiered partition are. The bucket has those from the start up to
// BucketEnd. The disk of the leader has those from LocalStart on.
type Tier struct {
	LocalStart, BucketEnd int64
	Err                   error
}

// Special timestamps of ListOffsets for tiered storage (KIP-405, KIP-1005).
const (
	earliestLocal = -4
	latestTiered  = -5
)

// knowsTimestamp reports whether a version of ListOffsets has a special timestamp. An older broker
// may take it for a time.
func knowsTimestamp(version int16, at int64) bool {
	return (at != earliestLocal || version >= 8) && (at != latestTiered || version >= 9)
}

// Tiers returns the tier of each partition in the result of Bounds, within these bounds. A
// partition without records in a bucket has both offsets at its start.
func (cl *Cluster) Tiers(ctx context.Context, all Partitions[Bounds]) (Partitions[Tier], error) {
	tiers := Partitions[Tier]{}
	if len(all) == 0 {
		return tiers, nil // the client would return all topics
	}
	details, err := cl.ListTopicsWithInternal(ctx, slices.Collect(maps.Keys(all))...)
	if err != nil {
		return nil, err
	}
	// Both offsets only rise, so this order leaves no offset between the bucket and the disk.
	local := cl.offsets(ctx, earliestLocal, all, details)
	last := cl.offsets(ctx, latestTiered, all, details)
	for topic, ofTopic := range all {
		for partition, b := range ofTopic {
			first, second := local[topic][partition], last[topic][partition]
			t := Tier{Err: cmp.Or(b.Err, first.err, second.err)}
			if t.Err == nil {
				t.LocalStart, _ = b.Clamp(first.offset)
				t.BucketEnd, _ = b.Clamp(second.offset + 1)
			}
			tiers.Set(topic, partition, t)
		}
	}
	return tiers, nil
}

// Buckets lets each node check its bucket, and returns their states. Kafka and earlier releases
// have none. gap is set if the cluster may use a bucket, and a state is missing or incomplete.
func (cl *Cluster) Buckets(ctx context.Context) (nodes []observe.Bucket, gap error) {
	o := cl.Observer()
	defer o.Close()
	report, err := o.Ask(ctx, observe.Query{Buckets: true, CheckBuckets: true})
	switch {
	case errors.Is(err, ErrNoReports):
		return nil, nil
	case err != nil:
		return nil, Gap("the state of tiered storage", err)
	case report.Restricted:
		return nil, ErrClusterHidden
	case !observe.UsesBucket(report.Buckets):
		return nil, nil
	case len(report.Silent) > 0:
		gap = fmt.Errorf("broker %s has not reported the state of its bucket", text.JoinNumbers(report.Silent))
	}
	for _, b := range report.Buckets {
		if b.Unchecked {
			gap = fmt.Errorf("the bucket has not responded to broker %d within %s", b.Node, text.Duration(observe.BucketPatience))
		}
	}
	return report.Buckets, gap
}

// AlterChecked sends a change of one resource to a broker. All brokers first validate a change that
// turns tiering off, and the first refusal is the response. During an upgrade only the upgraded
// brokers know that this change may lose records.
func (cl *Cluster) AlterChecked(
	ctx context.Context, broker kmsg.Requestor, request *kmsg.IncrementalAlterConfigsRequest,
) (*kmsg.IncrementalAlterConfigsResponse, error) {
	if !slices.ContainsFunc(request.Resources, endsTiering) {
		return request.RequestWith(ctx, broker)
	}
	m, err := cl.BrokerMetadata(ctx)
	if err != nil {
		return nil, err
	}
	for _, id := range m.Brokers.NodeIDs() {
		trial := *request
		trial.ValidateOnly = true
		response, err := trial.RequestWith(ctx, Retrying(cl.Raw.Broker(int(id))))
		if err != nil {
			return nil, fmt.Errorf("broker %d has not checked whether tiering can be turned off: %w", id, err)
		}
		if len(response.Resources) != 1 || response.Resources[0].ErrorCode != 0 {
			return response, nil
		}
	}
	return request.RequestWith(ctx, broker)
}

func endsTiering(r kmsg.IncrementalAlterConfigsRequestResource) bool {
	return slices.ContainsFunc(r.Configs, func(c kmsg.IncrementalAlterConfigsRequestResourceConfig) bool {
		return c.Name == "remote.storage.enable" && (c.Value == nil || !strings.EqualFold(strings.TrimSpace(*c.Value), "true"))
	})
}
