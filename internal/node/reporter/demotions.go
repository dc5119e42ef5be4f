package reporter

import (
	"context"
	"errors"
	"time"

	"github.com/millrace/millrace/internal/cluster/demotion"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// Demotions returns the demoted nodes of an image, without their backlogs.
func Demotions(im *meta.Image) (all []observe.Demotion) {
	for _, d := range im.Demotions() {
		shown := observe.Demotion{Node: d.Node, ByOperator: d.ByOperator, Automatic: d.Step > 0, LeadsNothing: d.LeadsNothing()}
		if shown.Automatic {
			shown.Cause, shown.Evidence = d.Cause, d.Evidence
			shown.Period = demotion.Period * time.Millisecond
		}
		if d.Active() {
			all = append(all, shown)
		}
	}
	return all
}

// addDemotions adds the demotions to the report of this node.
func (p *Reporter) addDemotions(n *observe.Node) {
	im := p.o.Image()
	n.MetadataOffset, n.Demotions = im.Index(), Demotions(im)
	n.DemotionLagMs = p.o.DemotionLag()
	for i := range n.Demotions {
		if d := &n.Demotions[i]; d.Automatic {
			d.Backlog = p.o.Table.Backlog(d.Node)
		}
	}
}

// order passes the order of an operator to the controller, and waits until this node has the decision.
func (p *Reporter) order(ctx context.Context, o *observe.DemotionOrder, user observe.Rights) *observe.DemotionResult {
	if !user.Alter {
		return &observe.DemotionResult{Code: int16(wire.ClusterAuthorizationFailed), Message: "The request needs the permission to alter the cluster"}
	}
	decided := make(chan error, 1)
	p.o.Demote(demotion.Order{Node: o.Node, Demote: o.Demote}, func(err error) { decided <- err })
	var err error
	select {
	case err = <-decided:
	case <-ctx.Done():
		err = ctx.Err()
	}
	if refusal := (*meta.Refusal)(nil); errors.As(err, &refusal) {
		return &observe.DemotionResult{Code: int16(refusal.Code), Message: refusal.Message}
	}
	if err != nil {
		return &observe.DemotionResult{Code: int16(wire.NotController), Message: err.Error()}
	}
	result := new(observe.DemotionResult)
	p.o.Image().EachTopic(func(t *meta.Topic) bool {
		for i := range t.Partitions {
			if t.Partitions[i].Leader == o.Node {
				result.Leads++
			}
		}
		return true
	})
	return result
}
