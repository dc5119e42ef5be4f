package ops

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/cluster/staleness"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/ops/problem"
)

// OfDemotions is the name of the check for demoted nodes.
const OfDemotions = "demoted nodes"

// Demotions returns the demoted nodes, as far as the snapshot has reports of nodes.
func (s *Snapshot) Demotions() []observe.Demotion { return observe.DemotionsOf(s.Reported) }

// IsDemoted reports whether a node is known to be demoted. It then gets no preferred leaderships.
func (s *Snapshot) IsDemoted(id int32) bool {
	return slices.ContainsFunc(s.Demotions(), func(d observe.Demotion) bool { return d.Node == id })
}

// laggingDemoted returns the demoted brokers for which a leader would wait long if an ISR needed them.
// A broker that has made no report counts as one, unless it is fenced.
func (s *Snapshot) laggingDemoted() (ids []int32) {
	for _, d := range s.Demotions() {
		keepsUp := slices.ContainsFunc(s.Reported, func(n observe.Node) bool { return n.ID == d.Node && n.DemotionLagMs <= staleness.MaxLag })
		if n := s.Node(d.Node); d.Automatic && !keepsUp && n != nil && !n.Fenced {
			ids = append(ids, d.Node)
		}
	}
	return ids
}

// readDemotions adds the reports of the nodes to a survey. Without them a plan is still safe, because
// the controller enforces demotions.
func (s *Snapshot) readDemotions(ctx context.Context, cl *client.Cluster) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	observer := cl.Observer()
	defer observer.Close()
	s.setReport(observer.Ask(ctx, observe.Query{Nodes: true}))
}

func checkDemotions(s *Snapshot) Result {
	r := Result{Check: OfDemotions}
	for _, d := range s.Demotions() {
		if d.Automatic {
			r.add(Finding{
				Severity: Degraded,
				Text:     fmt.Sprintf("node %d is demoted and lacks %s (%s: %s)", d.Node, text.Counted(int(d.Backlog), "record"), d.Cause, d.Evidence),
				Headline: fmt.Sprintf("node %d is demoted because it is slow", d.Node),
				Remedy:   fmt.Sprintf("check the disk, the processors and the network of node %d; it returns when it has been well for %s", d.Node, d.Period),
			})
		}
		if d.ByOperator {
			r.add(Finding{
				Severity: Weak,
				Text:     fmt.Sprintf("an operator has demoted node %d, so it leads nothing that another node can take", d.Node),
				Remedy:   fmt.Sprintf("millrace cluster promote %d ends that", d.Node),
			})
		}
	}
	return r
}

// Demoted is the state of a broker after Demote.
type Demoted struct {
	Node    int32 `json:"node"`
	Demoted bool  `json:"demoted"`
	Leads   int   `json:"leads"` // number of partitions
}

// Demote moves all leaderships of a broker away until further notice, or ends its demotions.
func Demote(ctx context.Context, cl *client.Cluster, id int32, demote bool) (*Demoted, error) {
	observer := cl.Observer()
	defer observer.Close()
	report, err := observer.Ask(ctx, observe.Query{Demote: &observe.DemotionOrder{Node: id, Demote: demote}})
	if errors.Is(err, client.ErrNoReports) || (err == nil && report.Demoted == nil) {
		return nil, problem.New(problem.Failed, "unsupported", "a broker runs Kafka or an earlier release of Millrace, which cannot demote nodes",
			"upgrade all nodes first")
	}
	if err != nil {
		return nil, err
	}
	result := report.Demoted
	switch err := kerr.ErrorForCode(result.Code); {
	case errors.Is(err, kerr.BrokerIDNotRegistered):
		return nil, problem.New(problem.Failed, "unknown_broker", fmt.Sprintf("the cluster has no broker %d", id), "millrace cluster info shows all nodes")
	case errors.Is(err, kerr.UnsupportedVersion), errors.Is(err, kerr.InvalidRequest):
		return nil, problem.New(problem.Failed, "refused", result.Message, "millrace cluster info shows all nodes")
	case err != nil:
		return nil, fmt.Errorf("%s: %w", result.Message, err)
	}
	return &Demoted{Node: id, Demoted: demote, Leads: result.Leads}, nil
}

// Sentence describes the state.
func (d *Demoted) Sentence() string {
	switch {
	case !d.Demoted:
		return fmt.Sprintf("node %d is not demoted, and leads %s", d.Node, text.Counted(d.Leads, "partition"))
	case d.Leads > 0:
		return fmt.Sprintf("node %d is demoted; it still leads %s that no other replica can take", d.Node, text.Counted(d.Leads, "partition"))
	}
	return fmt.Sprintf("node %d is demoted, and leads nothing", d.Node)
}
