package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

func newTxn() *cobra.Command {
	c := &cobra.Command{
		Use:   "txn",
		Short: "List, describe and abort transactions; find hanging ones",
		Example: `  millrace txn list
  millrace txn describe payment-1
  millrace txn abort --hanging`,
		Args: subcommandsOnly,
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	c.AddCommand(newTxnList(), newTxnDescribe(), newTxnAbort())
	return c
}

// txnRow is a transactional id with its current or last transaction, or a hanging transaction.
type txnRow struct {
	ID            string `json:"transactional_id"` // empty for a hanging transaction
	State         string `json:"state"`            // as in Kafka, or Hanging
	ProducerID    int64  `json:"producer_id"`
	ProducerEpoch int16  `json:"producer_epoch"`
	// Since: start of the open transaction, or last write of a hanging one; null if none is open
	Since       *time.Time        `json:"since"`
	AgeMs       *int64            `json:"age_ms"`
	TimeoutMs   *int32            `json:"timeout_ms"`
	Coordinator *int32            `json:"coordinator"`
	Partitions  []topicPartitions `json:"partitions"`
	Error       string            `json:"error,omitempty"`
	err         error
	starts      []openProducer // of a hanging transaction: its start in each partition
}

type txnList struct {
	Schema       string   `json:"schema"`
	Transactions []txnRow `json:"transactions"`
}

// hanging is the state of a transaction that is open in a partition, while its coordinator does not
// know of it.
const hanging = "Hanging"

const hangingHelp = `A transaction hangs if it is open in a partition and no coordinator will end it. Consumers with isolation.level=read_committed then
wait at its first record. If ACLs hide transactional ids from the user, a transaction counts as hanging only when its last record is
older than transaction.max.timeout.ms.`

var txnStates = []string{"empty", "ongoing", "preparecommit", "prepareabort", "completecommit", "completeabort", "hanging"}

func newTxnList() *cobra.Command {
	c := &cobra.Command{
		Use:   "list [--state STATE] [--older-than TIME]",
		Short: "List transactional ids and hanging transactions",
		Long: hangingHelp + `

AGE is the time since the start of an open transaction. For a hanging one it is the time since its last record.`,
		Example: `  millrace txn list
  millrace txn list --state ongoing --older-than 1m
  millrace txn list --state hanging -o json | jq '.transactions[].producer_id'`,
		Args: needs(),
	}
	flags := addClientFlags(c, 15*time.Second)
	output := addOutput(c, "table", "json", "name")
	states := c.Flags().StringSlice("state", nil, "only transactions in these states: "+strings.Join(txnStates, ", "))
	completeFlag(c, "state", oneOf(txnStates...))
	var older time.Duration
	addSpan(c, &older, "older-than", 0, "only transactions that are open for longer")
	completeFlag(c, "older-than", nothing)
	c.RunE = func(c *cobra.Command, _ []string) error {
		for _, s := range *states {
			if !among(txnStates, s) {
				return usage(c, fmt.Errorf("--state %s: unknown state (allowed %s)", s, strings.Join(txnStates, ", ")))
			}
		}
		cl, err := flags.dial(c.Context())
		if err != nil {
			return err
		}
		defer cl.Close()
		all, missing, err := cl.transactions(c.Context(), func(state string) bool { return among(*states, state) })
		if err != nil {
			return err
		}
		if older > 0 {
			all = slices.DeleteFunc(all, func(t txnRow) bool { return t.AgeMs == nil || *t.AgeMs <= older.Milliseconds() })
		}
		if err := (txnList{"millrace.txn.list/v1", all}).print(*output); err != nil {
			return err
		}
		return missing // the transactions of the other brokers were printed
	}
	return c
}

func (d txnList) print(output string) error {
	switch output {
	case "json":
		return printJSON(os.Stdout, d)
	case "name":
		for _, t := range d.Transactions {
			if t.ID == "" {
				continue
			}
			if err := printLine(t.ID); err != nil {
				return err
			}
		}
		return nil
	}
	rows := [][]string{{"TRANSACTION", "STATE", "PRODUCER", "AGE", "COORDINATOR", "PARTITIONS"}}
	for _, t := range d.Transactions {
		rows = append(rows, []string{cmp.Or(t.ID, "-"), t.State, t.producer(), t.age(), t.coordinator(), cmp.Or(t.where(), "-")})
	}
	return printTable(os.Stdout, rows)
}

func (t *txnRow) producer() string { return fmt.Sprintf("%d/%d", t.ProducerID, t.ProducerEpoch) }

func (t *txnRow) coordinator() string {
	if t.Coordinator == nil {
		return "-"
	}
	return fmt.Sprint(*t.Coordinator)
}

func (t *txnRow) age() string {
	if t.AgeMs == nil {
		return "-"
	}
	return shortSpan(time.Duration(*t.AgeMs) * time.Millisecond)
}

// shortSpan returns a time span with at most two units, such as 1h5m or 10m.
func shortSpan(d time.Duration) string {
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

func (t *txnRow) where() string {
	var all []string
	for _, p := range t.Partitions {
		all = append(all, p.Topic+":"+ranges(p.Partitions))
	}
	return strings.Join(all, " ")
}

// open reports whether the transaction holds back readers of committed records.
func (t *txnRow) open() bool {
	return t.State == "Ongoing" || t.State == "PrepareCommit" || t.State == "PrepareAbort" || t.State == hanging
}

// transactions returns the transactional ids in the wanted states, sorted by name, and then the
// hanging transactions. missing is the error of brokers that did not answer.
func (cl *cluster) transactions(ctx context.Context, wanted func(state string) bool) (all []txnRow, missing, err error) {
	all = []txnRow{}
	listed, missing := retryUntilReady(ctx, cl, func() (kadm.ListedTransactions, error) { return cl.ListTransactions(ctx, nil, nil) })
	if missing != nil && !partial(missing) {
		return nil, nil, missing
	}
	var ids []string
	for _, t := range listed.Sorted() {
		if wanted(t.State) {
			ids = append(ids, t.TxnID)
		}
	}
	described, err := cl.describeTransactions(ctx, ids)
	if err != nil {
		return nil, nil, err
	}
	for _, t := range described {
		// An id may have expired since the first request, or have changed its state.
		if t.err == nil && wanted(t.State) {
			all = append(all, t)
		}
	}
	if !wanted(hanging) {
		return all, missing, nil
	}
	found, err := cl.hangingTransactions(ctx)
	if err != nil && !partial(err) {
		return nil, nil, err
	}
	return append(all, found...), cmp.Or(missing, err), nil
}

// describeTransactions returns transactional ids with their transactions, in the order of ids. The
// error of one id is in its row.
func (cl *cluster) describeTransactions(ctx context.Context, ids []string) ([]txnRow, error) {
	if len(ids) == 0 {
		return nil, nil // the client would describe all
	}
	answer, err := retryUntilReady(ctx, cl, func() (kadm.DescribedTransactions, error) {
		answer, err := cl.DescribeTransactions(ctx, ids...)
		for _, id := range ids {
			if err == nil && kerr.IsRetriable(answer[id].Err) {
				err = answer[id].Err
			}
		}
		return answer, err
	})
	if answer == nil {
		return nil, err
	}
	now := time.Now()
	var all []txnRow
	for _, id := range ids {
		d, ok := answer[id]
		t := txnRow{ID: id, State: d.State, ProducerID: d.ProducerID, ProducerEpoch: d.ProducerEpoch, Partitions: partitionsByTopic(d.Topics), err: d.Err}
		if !ok {
			t.err = cmp.Or(err, errors.New("the response of the broker does not contain it"))
		}
		if t.err != nil {
			t.Error = explain(t.err).message
			all = append(all, t)
			continue
		}
		t.Coordinator, t.TimeoutMs = &d.Coordinator, &d.TimeoutMillis
		if t.open() && d.StartTimestamp >= 0 {
			t.since(now, d.StartTimestamp)
		}
		all = append(all, t)
	}
	return all, nil
}

// since sets the time in ms since 1970 at which the transaction began or was last seen.
func (t *txnRow) since(now time.Time, ms int64) {
	at := time.UnixMilli(ms).UTC()
	age := max(now.UnixMilli()-ms, 0)
	t.Since, t.AgeMs = &at, &age
}

func partitionsByTopic(set kadm.TopicsSet) []topicPartitions {
	list := []topicPartitions{}
	for _, t := range set.Sorted() {
		list = append(list, topicPartitions{t.Topic, t.Partitions})
	}
	return list
}

func everyTransaction(ctx context.Context, cl *cluster, _ []string, _ string) []string {
	listed, err := cl.ListTransactions(ctx, nil, nil)
	if err != nil {
		return nil
	}
	return listed.TransactionalIDs()
}
