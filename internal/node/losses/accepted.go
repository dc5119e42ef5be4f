package losses

import (
	"context"
	"errors"
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/node/lossapi"
	"github.com/millrace/millrace/replica"
)

// addAccepted adds the accepted losses of all replicas to a response. It counts the logs that are
// offline, or that it could not open in time.
func (f *Finder) addAccepted(r *lossapi.Response) {
	ctx, cancel := context.WithTimeout(context.Background(), searchTime)
	defer cancel()
	listed := map[lossapi.Name]int{}
	for i, d := range r.Partitions {
		listed[d.Name] = i
	}
	r.ListsAccepted = true
	for _, p := range slices.SortedFunc(f.o.Table.Each, compare) {
		accepted, err := awaitAccepted(ctx, p)
		name := lossapi.Name{Topic: p.Topic.Name, Partition: p.Index}
		i, isListed := listed[name]
		switch {
		case p.Removed() || (err == nil && len(accepted) == 0):
		case err != nil || (!isListed && len(r.Partitions) >= lossapi.MaxPartitions):
			r.Unread++
		case isListed:
			r.Partitions[i].Accepted = accepted
		default:
			r.Partitions = append(r.Partitions, lossapi.Partition{Name: name, Broker: f.o.NodeID, Lost: []lossapi.Range{}, Accepted: accepted})
		}
	}
}

func awaitAccepted(ctx context.Context, p *replica.Partition) (list []lossapi.Accepted, err error) {
	losses, err := p.AcceptedLosses()
	for errors.Is(err, engine.ErrWait) && ctx.Err() == nil && p.Log().Await(ctx.Done()) {
		losses, err = p.AcceptedLosses()
	}
	for _, loss := range losses {
		list = append(list, lossapi.Accepted{Range: lossapi.Range{From: loss.From, To: loss.To}, HasMarkers: loss.HasMarkers})
	}
	return list, err
}
