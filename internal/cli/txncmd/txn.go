// Package txncmd has the command txn, which shows and aborts transactions.
package txncmd

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/txninfo"
)

// New returns the command txn.
func New() *cobra.Command {
	return cli.Family(&cobra.Command{
		Use:   "txn",
		Short: "List, describe and abort transactions; find hanging ones",
		Example: `  millrace txn list
  millrace txn describe payment-1
  millrace txn abort --hanging`,
	}, newList(), newDescribe(), newAbort())
}

type txnList struct {
	Schema       string                `json:"schema"`
	Transactions []txninfo.Transaction `json:"transactions"`
}

const hangingHelp = `A transaction hangs if it is open in a partition and no coordinator will end it. Consumers with isolation.level=read_committed then
wait at its first record. If ACLs hide transactional ids from the user, a transaction counts as hanging only when its last record is
older than transaction.max.timeout.ms. A search for hanging transactions exits with 6 if ACLs may hide one of its topics.`

var txnStates = []string{"empty", "ongoing", "preparecommit", "prepareabort", "completecommit", "completeabort", "hanging"}

func newList() *cobra.Command {
	c := &cobra.Command{
		Use:   "list [--state STATE] [--older-than TIME]",
		Short: "List transactional ids and hanging transactions",
		Long: hangingHelp + `

AGE is the time since the start of an open transaction. For a hanging one it is the time since its last record.`,
		Example: `  millrace txn list
  millrace txn list --state ongoing --older-than 1m
  millrace txn list --state hanging -o json | jq '.transactions[].producer_id'`,
		Args: cli.Needs(),
	}
	flags := connect.AddFlags(c, 15*time.Second)
	output := cli.AddOutput(c, "table", "json", "name")
	states := c.Flags().StringSlice("state", nil, "only transactions in these states: "+strings.Join(txnStates, ", "))
	cli.CompleteFlag(c, "state", cli.CompleteOneOf(txnStates...))
	var older time.Duration
	cli.AddDuration(c, &older, "older-than", 0, "only transactions that are open for longer")
	cli.CompleteNoFiles(c, "older-than")
	c.RunE = func(c *cobra.Command, _ []string) error {
		for _, s := range *states {
			if !cli.EmptyOrContains(txnStates, s) {
				return cli.Usage(c, fmt.Errorf("--state %s: unknown state (allowed %s)", s, strings.Join(txnStates, ", ")))
			}
		}
		cl, err := flags.Dial(c.Context())
		if err != nil {
			return err
		}
		defer cl.Close()
		all, missing, err := txninfo.List(c.Context(), cl, func(state string) bool { return cli.EmptyOrContains(*states, state) })
		if err != nil {
			return err
		}
		if older > 0 {
			all = slices.DeleteFunc(all, func(t txninfo.Transaction) bool { return t.AgeMs == nil || *t.AgeMs <= older.Milliseconds() })
		}
		if err := (txnList{"millrace.txn.list/v1", all}).print(*output); err != nil {
			return err
		}
		if missing == nil && slices.ContainsFunc(*states, func(s string) bool { return strings.EqualFold(s, txninfo.StateHanging) }) {
			return cli.NoVerdict("further transactions may hang", cl.HiddenTopics(c.Context()), cl.OutdatedGap(c.Context()))
		}
		return missing // the transactions of the other brokers were printed
	}
	return c
}

func (d txnList) print(output string) error {
	switch output {
	case "json":
		return cli.PrintJSON(os.Stdout, d)
	case "name":
		for _, t := range d.Transactions {
			if t.ID == "" {
				continue
			}
			if err := cli.PrintLine(t.ID); err != nil {
				return err
			}
		}
		return nil
	}
	rows := [][]string{{"TRANSACTION", "STATE", "PRODUCER", "AGE", "COORDINATOR", "PARTITIONS"}}
	for _, t := range d.Transactions {
		rows = append(rows, []string{cmp.Or(t.ID, "-"), t.State, t.Producer(), t.Age(), t.CoordinatorText(), cmp.Or(t.Where(), "-")})
	}
	return cli.PrintTable(os.Stdout, rows)
}

func everyTransaction(ctx context.Context, cl *client.Cluster, _ []string, _ string) []string {
	listed, err := cl.ListTransactions(ctx, nil, nil)
	if err != nil {
		return nil
	}
	return listed.TransactionalIDs()
}
