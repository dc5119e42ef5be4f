package ops

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/txninfo"
	"github.com/millrace/millrace/internal/node/lossapi"
	"github.com/millrace/millrace/wire"
)

// Losses are the records that partitions have lost, and that no other replica can supply.
type Losses struct {
	Accepted   bool                `json:"accepted"`
	Partitions []lossapi.Partition `json:"partitions"`
	Unseen     []int32             `json:"unseen_brokers"` // brokers that do not run or respond
	// Aborted has the hanging transactions that AbortHanging has ended, or has failed to end.
	Aborted []txninfo.Transaction `json:"aborted_transactions,omitempty"`

	nodes *Snapshot
}

// FindLosses asks the brokers for the losses of the selected partitions.
func FindLosses(ctx context.Context, cl *client.Cluster, chosen client.Selection) (*Losses, error) {
	s, err := surveyForLosses(ctx, cl, chosen)
	if err != nil {
		return nil, err
	}
	l := &Losses{Partitions: []lossapi.Partition{}, Unseen: []int32{}, nodes: s}
	for i := range s.Nodes {
		n := &s.Nodes[i]
		if !n.Up {
			l.Unseen = append(l.Unseen, n.ID)
		}
		if len(n.Damaged) == 0 && !s.hasTruncations(n.ID) {
			continue
		}
		found, err := askLosses(ctx, cl, n, lossapi.Request{})
		if err != nil {
			return nil, err
		}
		l.Partitions = append(l.Partitions, found.Partitions...)
	}
	l.Partitions = selectLosses(l.Partitions, chosen)
	l.listHanging(ctx, cl)
	return l, nil
}

// LossList has the losses of each replica, whether they were accepted or not.
type LossList struct {
	Partitions []lossapi.Partition `json:"partitions"`
	Unseen     []int32             `json:"unseen_brokers"`     // brokers that do not run or respond
	Old        []int32             `json:"old_brokers"`        // brokers whose release cannot list accepted losses
	Incomplete []int32             `json:"incomplete_brokers"` // brokers that have left some replicas out
}

// ListLosses asks all brokers for the losses of the selected partitions.
func ListLosses(ctx context.Context, cl *client.Cluster, chosen client.Selection) (*LossList, error) {
	s, err := surveyForLosses(ctx, cl, chosen)
	if err != nil {
		return nil, err
	}
	l := &LossList{Partitions: []lossapi.Partition{}, Unseen: []int32{}, Old: []int32{}, Incomplete: []int32{}}
	for i := range s.Nodes {
		n := &s.Nodes[i]
		if !n.Up {
			l.Unseen = append(l.Unseen, n.ID)
			continue
		}
		found, err := askAllLosses(ctx, cl, n)
		if errors.Is(err, errNoLossAPI) {
			found, err = &lossapi.Response{}, nil
		}
		switch {
		case err != nil:
			return nil, err
		case !found.ListsAccepted:
			l.Old = append(l.Old, n.ID)
		case found.Unread > 0:
			l.Incomplete = append(l.Incomplete, n.ID)
		}
		l.Partitions = append(l.Partitions, found.Partitions...)
	}
	l.Partitions = selectLosses(l.Partitions, chosen)
	return l, nil
}

// askAllLosses repeats its request as long as the broker reads further logs, because a response does
// not wait long for them.
func askAllLosses(ctx context.Context, cl *client.Cluster, n *Node) (*lossapi.Response, error) {
	for unread := math.MaxInt; ; {
		found, err := askLosses(ctx, cl, n, lossapi.Request{ListAccepted: true})
		if err != nil || found.Unread <= 0 || found.Unread >= unread {
			return found, err
		}
		unread = found.Unread
	}
}

func surveyForLosses(ctx context.Context, cl *client.Cluster, chosen client.Selection) (*Snapshot, error) {
	if err := checkSelection(ctx, cl, chosen); err != nil {
		return nil, err
	}
	s, err := SurveyNodes(ctx, cl)
	if err != nil {
		return nil, err
	}
	s.setReport(askForReport(ctx, cl))
	return s, s.Gaps.Reports
}

// selectLosses returns the losses of the selected partitions, ordered by their names.
func selectLosses(all []lossapi.Partition, chosen client.Selection) []lossapi.Partition {
	all = slices.DeleteFunc(all, func(p lossapi.Partition) bool { return !chosen.Has(p.Topic, p.Partition) })
	slices.SortFunc(all, func(a, b lossapi.Partition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Broker, b.Broker))
	})
	return all
}

// checkSelection returns an error if a selected topic or partition does not exist.
func checkSelection(ctx context.Context, cl *client.Cluster, chosen client.Selection) error {
	if chosen == nil {
		return nil
	}
	all, err := cl.Partitions(ctx, chosen.Names()...)
	if err != nil {
		return err
	}
	counts := map[string]int{}
	for i := range all {
		counts[all[i].Topic]++
	}
	for _, topic := range chosen.Names() {
		if counts[topic] == 0 {
			return cl.NoSuchTopic(ctx, topic)
		}
		if i := slices.IndexFunc(chosen[topic], func(number int32) bool { return int(number) >= counts[topic] }); i >= 0 {
			return client.NoSuchPartition(topic, chosen[topic][i], counts[topic])
		}
	}
	return nil
}

// Accept makes the brokers give the records up. A partition for which that fails gets an Error.
// With force they do not wait for other replicas that may have the records.
func (l *Losses) Accept(ctx context.Context, cl *client.Cluster, force bool) error {
	for i := range l.Partitions {
		p := &l.Partitions[i]
		done, err := askLosses(ctx, cl, l.nodes.Node(p.Broker), lossapi.Request{Accept: []lossapi.Name{p.Name}, Force: force})
		if err != nil {
			return err
		}
		if len(done.Partitions) != 1 {
			return fmt.Errorf("broker %d has responded for %d partitions instead of one", p.Broker, len(done.Partitions))
		}
		p.Error = done.Partitions[0].Error
	}
	l.Accepted = !slices.ContainsFunc(l.Partitions, func(p lossapi.Partition) bool { return p.Error != "" })
	return nil
}

var errNoLossAPI = errors.New("it may run Kafka or an earlier release of Millrace")

func askLosses(ctx context.Context, cl *client.Cluster, n *Node, request lossapi.Request) (*lossapi.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	conn, err := cmp.Or(cl.Security, new(client.Security)).Connect(ctx, n.Address())
	if err != nil {
		return nil, fmt.Errorf("connect to broker %d: %w", n.ID, err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })() // ends the wait for the response
	found, err := lossapi.Ask(conn, request)
	if code, refused := errors.AsType[wire.Code](err); refused {
		return nil, kerr.ErrorForCode(int16(code))
	}
	if errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("broker %d has closed the connection, so %w", n.ID, errNoLossAPI)
	}
	if err != nil {
		return nil, fmt.Errorf("ask broker %d for its losses: %w", n.ID, cmp.Or(ctx.Err(), err))
	}
	return found, nil
}

// isLastCopy reports whether no other replica of a partition is in sync.
func (s *Snapshot) isLastCopy(name client.PartitionName, broker int32) bool {
	return slices.ContainsFunc(s.Partitions, func(p client.PartitionState) bool {
		return p.PartitionName == name && (len(p.Replicas) == 1 || slices.Equal(p.ISR, []int32{broker}))
	})
}
