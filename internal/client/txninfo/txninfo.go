// Package txninfo queries a cluster for its transactions, and finds and aborts the hanging ones.
package txninfo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/meta"
)

// Transaction is a transactional id with its current or last transaction, or a hanging transaction.
type Transaction struct {
	ID            string `json:"transactional_id"` // empty for a hanging transaction
	State         string `json:"state"`            // the state as Kafka names it, or Hanging
	ProducerID    int64  `json:"producer_id"`
	ProducerEpoch int16  `json:"producer_epoch"`
	// Since: start of the open transaction, or last write of a hanging one; null if none is open
	Since       *time.Time               `json:"since"`
	AgeMs       *int64                   `json:"age_ms"`
	TimeoutMs   *int32                   `json:"timeout_ms"`
	Coordinator *int32                   `json:"coordinator"`
	Partitions  []client.TopicPartitions `json:"partitions"`
	Error       string                   `json:"error,omitempty"`
	Err         error                    `json:"-"`
	Starts      []OpenProducer           `json:"-"` // start of a hanging transaction in each partition
}

// StateHanging is the state of a transaction that is open in a partition, while its coordinator
// does not know of it.
const StateHanging = "Hanging"

// Producer formats the producer as ID/EPOCH.
func (t *Transaction) Producer() string { return fmt.Sprintf("%d/%d", t.ProducerID, t.ProducerEpoch) }

// CoordinatorText formats the id of the coordinator, or "-" if there is none.
func (t *Transaction) CoordinatorText() string {
	if t.Coordinator == nil {
		return "-"
	}
	return fmt.Sprint(*t.Coordinator)
}

// Age formats the time since the transaction began, or "-" if it is unknown.
func (t *Transaction) Age() string {
	if t.AgeMs == nil {
		return "-"
	}
	return ShortSpan(time.Duration(*t.AgeMs) * time.Millisecond)
}

// ShortSpan returns a time span with at most two units, such as 1h5m or 10m.
func ShortSpan(d time.Duration) string {
	switch {
	case d >= 48*time.Hour:
		return strconv.Itoa(int(d/(24*time.Hour))) + "d"
	case d >= time.Hour:
		d = d.Round(time.Minute)
	case d >= time.Second:
		d = d.Round(time.Second)
	default:
		return d.Round(time.Millisecond).String()
	}
	text := d.String()
	if d%time.Minute == 0 {
		text = strings.TrimSuffix(text, "0s")
	}
	if d%time.Hour == 0 {
		text = strings.TrimSuffix(text, "0m")
	}
	return text
}

// Where formats the partitions of the transaction, such as orders:0-2.
func (t *Transaction) Where() string {
	var all []string
	for _, p := range t.Partitions {
		all = append(all, p.Topic+":"+text.Ranges(p.Partitions))
	}
	return strings.Join(all, " ")
}

// isOpen reports whether a transaction in this state holds back readers of committed records.
func isOpen(state string) bool {
	return state == "Ongoing" || state == "PrepareCommit" || state == "PrepareAbort" || state == StateHanging
}

// List returns the transactional ids in the wanted states, sorted by name, and then the
// hanging transactions. missing is the error of brokers that did not respond.
func List(ctx context.Context, cl *client.Cluster, wanted func(state string) bool) (all []Transaction, missing, err error) {
	return ListSome(ctx, cl, wanted, func(string, bool) bool { return true })
}

// ListSome is List for the transactional ids that take accepts, and describes no others. take gets
// the ids in their order, and whether each has an open transaction.
func ListSome(
	ctx context.Context, cl *client.Cluster, wanted func(state string) bool, take func(id string, open bool) bool,
) (all []Transaction, missing, err error) {
	listed, missing := client.RetryUntilReady(ctx, cl, func(ctx context.Context) ([]listing, error) { return listIDs(ctx, cl) })
	if missing != nil && !client.IsPartial(missing) {
		return nil, nil, missing
	}
	listed = slices.DeleteFunc(listed, func(l listing) bool { return !wanted(l.state) || !take(l.id, isOpen(l.state)) })
	if all, err = describeListed(ctx, cl, listed); err != nil {
		return nil, nil, err
	}
	// An id may have expired since the first request, or have changed its state.
	all = slices.DeleteFunc(all, func(t Transaction) bool {
		if missing == nil && t.Err != nil && !errors.Is(t.Err, kerr.TransactionalIDNotFound) {
			missing = partial(fmt.Errorf("transaction %q: %w", t.ID, t.Err))
		}
		return t.Err != nil || !wanted(t.State)
	})
	// No broker lists the transactions of a partition without a leader.
	coordinators, _ := cl.Partitions(ctx, meta.TransactionsTopic) // the user need not see this topic
	if at := slices.IndexFunc(coordinators, func(p client.PartitionState) bool { return p.Offline() }); at >= 0 && missing == nil {
		missing = partial(client.NewError(client.UnlistedTxns, "no_coordinator", "transactions may be missing, because %s has no leader",
			coordinators[at].PartitionName))
	}
	if !wanted(StateHanging) {
		return all, missing, nil
	}
	found, err := FindHanging(ctx, cl)
	if err != nil && !client.IsPartial(err) {
		return nil, nil, err
	}
	return append(all, found...), cmp.Or(missing, err), nil
}

// Describe returns transactional ids with their transactions, in the order of ids. The
// error of one id is in its row.
func Describe(ctx context.Context, cl *client.Cluster, ids []string) ([]Transaction, error) {
	var response kadm.DescribedTransactions
	err := cl.InBatches(ctx, ids, func(batch []string) error {
		some, err := client.RetryUntilReady(ctx, cl, func(ctx context.Context) (kadm.DescribedTransactions, error) {
			some, err := cl.DescribeTransactions(ctx, batch...)
			for _, id := range batch {
				if err == nil && kerr.IsRetriable(some[id].Err) {
					err = some[id].Err
				}
			}
			return some, err
		})
		if response == nil {
			response = some
		} else {
			maps.Copy(response, some)
		}
		return err
	})
	if response == nil {
		return nil, err
	}
	now := time.Now()
	var all []Transaction
	for _, id := range ids {
		d, ok := response[id]
		if !ok {
			d.TxnID, d.Err = id, cmp.Or(err, errors.New("the response of the broker does not contain it"))
		}
		all = append(all, newTransaction(now, d))
	}
	return all, nil
}

func newTransaction(now time.Time, d kadm.DescribedTransaction) Transaction {
	t := Transaction{ID: d.TxnID, State: d.State, ProducerID: d.ProducerID, ProducerEpoch: d.ProducerEpoch,
		Partitions: client.PartitionsByTopic(d.Topics), Err: d.Err}
	if t.Err != nil {
		t.Error = client.Classify(t.Err).Message
		return t
	}
	t.Coordinator, t.TimeoutMs = new(d.Coordinator), new(d.TimeoutMillis)
	if isOpen(t.State) && d.StartTimestamp >= 0 {
		t.since(now, d.StartTimestamp)
	}
	return t
}

// since sets the time in ms since 1970 at which the transaction began or was last seen.
func (t *Transaction) since(now time.Time, ms int64) {
	at := time.UnixMilli(ms).UTC()
	age := max(now.UnixMilli()-ms, 0)
	t.Since, t.AgeMs = &at, &age
}

// Title names the transaction in a message.
func (t *Transaction) Title() string {
	if t.ID != "" {
		return fmt.Sprintf("%s (producer %s)", text.Printable(t.ID), t.Producer())
	}
	return "the hanging transaction of producer " + t.Producer()
}

func (t *Transaction) has(p client.PartitionName) bool {
	return slices.ContainsFunc(t.Partitions, func(one client.TopicPartitions) bool {
		return one.Topic == p.Topic && slices.Contains(one.Partitions, p.Partition)
	})
}
