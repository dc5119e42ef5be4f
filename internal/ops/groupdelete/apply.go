package groupdelete

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/internal/base/concurrent"
	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/ops/problem"
)

// Apply deletes in batches. If there are several, it calls progress after each. It returns a line for
// each failure, or an error if no batch was decided.
func (p *Plan) Apply(ctx context.Context, cl *client.Cluster, progress func(done, total int)) (failed []string, err error) {
	p.Applied = true
	var found []string
	byName := map[string]*Group{}
	for i := range p.Groups {
		if g := &p.Groups[i]; g.Found {
			found, byName[g.Name] = append(found, g.Name), g
		}
	}
	done := 0
	stopped := cl.InBatches(ctx, found, func(batch []string) (err error) {
		errs := make([]error, len(batch))
		if p.onlyOffsets {
			err = concurrent.Each(len(batch), offsetDeletionsAtOnce, func(i int) error {
				errs[i] = byName[batch[i]].deleteOffsets(ctx, cl)
				return nil
			})
		} else if err = deleteGroups(ctx, cl, batch, errs); err != nil && len(batch) == len(found) && !client.IsPartial(err) {
			return err // the only request has failed as a whole
		}
		for i, name := range batch {
			if errs[i] != nil && (!p.matched || !errors.Is(errs[i], kerr.GroupIDNotFound)) {
				failed = append(failed, byName[name].fail(errs[i]))
			}
		}
		done += len(batch)
		if len(batch) < len(found) {
			progress(done, len(found))
		}
		return cmp.Or(err, cmp.Or(errs...))
	})
	for _, name := range found[done:] {
		byName[name].fail(stopped)
	}
	if done == 0 {
		return nil, stopped
	}
	if done < len(found) {
		failed = append(failed, fmt.Sprintf("%s not tried: %s", text.Counted(len(found)-done, "further group"), problem.Explain(stopped).Message))
	}
	return failed, nil
}

// offsetDeletionsAtOnce hides the latency of the requests for offsets, each of which takes one group.
const offsetDeletionsAtOnce = 32

// deleteGroups sends one request, and sets the error of each group.
func deleteGroups(ctx context.Context, cl *client.Cluster, names []string, errs []error) error {
	response, err := cl.DeleteGroups(ctx, names...)
	for i, name := range names {
		one, ok := response[name]
		errs[i] = one.Err
		if !ok {
			errs[i] = cmp.Or(err, errors.New("the response of the broker does not contain it"))
		}
	}
	return err
}

// fail records an error, and returns it as a line with the name of the group.
func (g *Group) fail(err error) string {
	g.Error = client.KafkaError(err, "")
	if errors.Is(err, kerr.NonEmptyGroup) {
		g.Error = client.KafkaError(err, "a member has joined meanwhile")
	}
	return text.Printable(g.Name) + ": " + g.Error
}

func (g *Group) deleteOffsets(ctx context.Context, cl *client.Cluster) error {
	set := kadm.TopicsSet{}
	for _, t := range g.Offsets {
		set.Add(t.Topic, t.Partitions...)
	}
	if len(set) == 0 {
		return nil
	}
	if g.share {
		response, err := cl.DeleteShareGroupOffsets(ctx, g.Name, set.Topics()...)
		return cmp.Or(err, response.Error())
	}
	response, err := cl.DeleteOffsets(ctx, g.Name, set)
	return cmp.Or(err, response.Error())
}
