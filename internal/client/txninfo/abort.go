package txninfo

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/millrace/millrace/internal/client"
)

// AbortHanging writes an abort marker into each partition of a hanging transaction. A partition
// accepts it from the coordinator epoch of its last marker.
func AbortHanging(ctx context.Context, cl *client.Cluster, t *Transaction) error {
	set := kadm.TopicsSet{}
	for _, of := range t.Partitions {
		set.Add(of.Topic, of.Partitions...)
	}
	open, err := OpenProducers(ctx, cl, set)
	if err != nil {
		return err
	}
	var failed []string
	for p, d := range open {
		if !slices.Contains(t.Starts, p) {
			continue // it is another producer, or a transaction that has begun since the plan
		}
		one := kadm.TopicsSet{}
		one.Add(p.Topic, p.Partition)
		response, err := cl.WriteTxnMarkers(ctx,
			kadm.TxnMarkers{ProducerID: p.ID, ProducerEpoch: d.ProducerEpoch, CoordinatorEpoch: max(d.CoordinatorEpoch, 0), Topics: one})
		if err == nil {
			err = errors.New("the response of the broker does not contain it")
			if r, ok := response[p.ID].Topics[p.Topic].Partitions[p.Partition]; ok {
				err = r.Err
			}
		}
		if err != nil {
			failed = append(failed, fmt.Sprintf("%s: %s", p.PartitionName, client.KafkaError(err, "")))
		}
	}
	slices.Sort(failed)
	if len(failed) > 0 {
		return errors.New(strings.Join(failed, "; "))
	}
	return nil
}
