package txncmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/txninfo"
)

type txnAborts struct {
	Schema       string                `json:"schema"`
	Applied      bool                  `json:"applied"`
	Transactions []txninfo.Transaction `json:"transactions"`

	unseen error // the gap if topics were not searched for hanging transactions
}

func newAbort() *cobra.Command {
	c := &cobra.Command{
		Use:   "abort TRANSACTION... | --hanging [--topic TOPIC[:PARTITION,...]]... [--yes]",
		Short: "Abort open transactions, or hanging ones",
		Long: `TRANSACTION is a transactional id. The coordinator aborts its open transaction. The producer is fenced: it gets an error and has to
start again.

With --hanging the command writes an abort marker for each hanging transaction into its partitions. ` + hangingHelp + `

` + cli.ConsentHelp,
		Example: `  millrace txn abort payment-1
  millrace txn abort --hanging --dry-run
  millrace txn abort --hanging --topic orders:3 --yes`,
		ValidArgsFunction: connect.Complete(everyTransaction),
	}
	flags := connect.AddFlags(c, 30*time.Second)
	output := cli.AddOutput(c, "text", "json")
	all := c.Flags().Bool("hanging", false, "abort hanging transactions instead")
	topics := connect.AddTopicFilter(c)
	agreed := cli.AddConsent(c)
	c.RunE = func(c *cobra.Command, ids []string) error {
		chosen, err := topics.Parse(c)
		switch {
		case err != nil:
			return err
		case *all == (len(ids) > 0):
			return cli.Usage(c, errors.New("expected either TRANSACTION... or --hanging"))
		case chosen != nil && !*all:
			return cli.Usage(c, errors.New("--topic needs --hanging: a transaction is aborted in all its partitions"))
		}
		cl, err := flags.Dial(c.Context())
		if err != nil {
			return err
		}
		defer cl.Close()
		plan := &txnAborts{Schema: "millrace.txn.abort/v1", Transactions: []txninfo.Transaction{}}
		if *all {
			// A broker with outdated metadata may call a transaction hanging that has ended.
			err = cli.NoVerdict("it is unknown which transactions hang", cl.OutdatedGap(c.Context()))
			if err == nil {
				err = plan.findHanging(c.Context(), cl, chosen)
			}
		} else {
			err = plan.findOpen(c.Context(), cl, cli.DistinctNames(ids))
		}
		if err != nil {
			return err
		}
		return cmp.Or(plan.carryOut(c.Context(), cl, *output, agreed), cli.NoVerdict("further transactions may hang", plan.unseen))
	}
	return c
}

// findHanging plans to abort the hanging transactions in the chosen partitions.
func (p *txnAborts) findHanging(ctx context.Context, cl *client.Cluster, chosen client.Selection) error {
	found, err := txninfo.FindHanging(ctx, cl)
	if err != nil {
		return err
	}
	p.unseen = cl.UnseenTopics(ctx, chosen)
	for _, t := range found {
		set := kadm.TopicsSet{}
		for _, of := range t.Partitions {
			for _, number := range of.Partitions {
				if chosen.Has(of.Topic, number) {
					set.Add(of.Topic, number)
				}
			}
		}
		t.Partitions = client.PartitionsByTopic(set)
		if len(set) > 0 {
			p.Transactions = append(p.Transactions, t)
		}
	}
	return nil
}

// findOpen plans to abort the open transactions of transactional ids.
func (p *txnAborts) findOpen(ctx context.Context, cl *client.Cluster, ids []string) error {
	found, err := knownTransactions(ctx, cl, ids)
	if err != nil {
		return err
	}
	for _, t := range found {
		switch t.State {
		case "Ongoing":
			p.Transactions = append(p.Transactions, t)
		case "PrepareCommit", "PrepareAbort":
			return cli.NewFailure(cli.ExitFailed, "transaction_ends",
				fmt.Sprintf("the transaction of %q is in state %s: its outcome is decided, and its markers are being written", t.ID, t.State),
				"millrace cluster health shows partitions without a leader, for which the markers wait")
		default:
			return cli.NewFailure(cli.ExitFailed, "no_open_transaction", fmt.Sprintf("%q has no open transaction: its state is %s", t.ID, t.State),
				"millrace txn list --state ongoing shows the open ones")
		}
	}
	return nil
}

// carryOut prints the plan, asks for confirmation, and aborts the transactions.
func (p *txnAborts) carryOut(ctx context.Context, cl *client.Cluster, output string, agreed *cli.Consent) error {
	say := func(format string, args ...any) error {
		if output == "json" {
			return nil
		}
		_, err := fmt.Printf(format+"\n", args...)
		return err
	}
	if len(p.Transactions) == 0 && p.unseen == nil {
		if err := say("no transaction hangs"); err != nil {
			return err
		}
	}
	for _, t := range p.Transactions {
		if agreed.Yes && !agreed.DryRun {
			break
		}
		if err := say("would abort %s: open for %s in %s", t.Title(), t.Age(), t.Where()); err != nil {
			return err
		}
	}
	var err error
	if len(p.Transactions) > 0 {
		if p.Applied, err = agreed.Given(output, "aborted"); p.Applied {
			err = p.apply(ctx, cl)
		}
	}
	if output == "json" {
		if err := cli.PrintJSON(os.Stdout, p); err != nil {
			return err
		}
	}
	for _, t := range p.Transactions {
		if p.Applied && t.Error == "" {
			if err := say("aborted %s", t.Title()); err != nil {
				return err
			}
		}
	}
	return err
}

func (p *txnAborts) apply(ctx context.Context, cl *client.Cluster) error {
	var failed []string
	for i := range p.Transactions {
		t := &p.Transactions[i]
		var err error
		if t.ID != "" {
			err = fence(ctx, cl, t)
		} else {
			err = txninfo.AbortHanging(ctx, cl, t)
		}
		if err != nil {
			t.Error = client.KafkaError(err, "")
			failed = append(failed, t.Title()+": "+t.Error)
		}
	}
	return cli.AllFailures(failed)
}

// fence takes a new epoch for a transactional id, as a new producer does. The coordinator then
// aborts the open transaction of the old one.
func fence(ctx context.Context, cl *client.Cluster, t *txninfo.Transaction) error {
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	request := kmsg.NewPtrInitProducerIDRequest()
	request.TransactionalID, request.TransactionTimeoutMillis = &t.ID, *t.TimeoutMs
	pause := clock.Backoff{First: 10 * time.Millisecond, Longest: 500 * time.Millisecond}
	for {
		response, err := request.RequestWith(ctx, cl.Raw)
		if err == nil {
			err = kerr.ErrorForCode(response.ErrorCode)
		}
		// The coordinator returns this until the abort is complete.
		if !errors.Is(err, kerr.ConcurrentTransactions) {
			return err
		}
		if pause.Sleep(ctx) != nil {
			return errors.New("the coordinator has begun to abort it, and has not finished in time")
		}
	}
}
