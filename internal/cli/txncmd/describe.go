package txncmd

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/txninfo"
)

type (
	// txnPartition is a partition of an open transaction. Unknown values are null.
	txnPartition struct {
		client.PartitionName
		// FirstOffset: first record of the transaction; null if there is none yet
		FirstOffset *int64     `json:"first_offset"`
		LastWrite   *time.Time `json:"last_write"`
	}
	txnDescription struct {
		txninfo.Transaction
		Partitions []txnPartition `json:"partitions"`
	}
)

func newDescribe() *cobra.Command {
	c := &cobra.Command{
		Use:   "describe TRANSACTION...",
		Short: "Show transactions with their partitions",
		Long: `TRANSACTION is a transactional id. FIRST is the offset of the first record of the open transaction in a partition. Consumers with
isolation.level=read_committed wait there until the transaction ends.`,
		Example: `  millrace txn describe payment-1
  millrace txn describe payment-1 -o json | jq '.transactions[].partitions'`,
		Args:              cli.Needs("TRANSACTION..."),
		ValidArgsFunction: connect.Complete(everyTransaction),
	}
	flags := connect.AddFlags(c, 15*time.Second)
	output := cli.AddOutput(c, "table", "json")
	c.RunE = flags.WithCluster(func(c *cobra.Command, ids []string, cl *client.Cluster) error {
		rows, err := knownTransactions(c.Context(), cl, ids)
		if err != nil {
			return err
		}
		all, missing := withProducers(c.Context(), cl, rows)
		if *output == "json" {
			err = cli.PrintJSON(os.Stdout, struct {
				Schema       string           `json:"schema"`
				Transactions []txnDescription `json:"transactions"`
			}{"millrace.txn.describe/v1", all})
		}
		for i, t := range all {
			if *output == "json" || err != nil {
				break
			}
			if i > 0 {
				fmt.Println()
			}
			err = t.print()
		}
		if err != nil {
			return err
		}
		return missing // the other partitions were printed
	})
	return c
}

// knownTransactions describes transactional ids. It returns an error if one does not exist.
func knownTransactions(ctx context.Context, cl *client.Cluster, ids []string) ([]txninfo.Transaction, error) {
	rows, err := txninfo.Describe(ctx, cl, ids)
	if err != nil {
		return nil, err
	}
	for _, t := range rows {
		if t.Err == kerr.TransactionalIDNotFound {
			return nil, cli.NewFailure(cli.ExitFailed, "transactional_id_not_found", fmt.Sprintf("transactional id %q does not exist", t.ID),
				cli.DidYouMean(t.ID, everyTransaction(ctx, cl, nil, ""), "millrace txn list shows all transactional ids"))
		}
		if t.Err != nil {
			return nil, fmt.Errorf("transactional id %q: %w", t.ID, t.Err)
		}
	}
	return rows, nil
}

// withProducers adds what the leaders of the partitions know about the transactions.
func withProducers(ctx context.Context, cl *client.Cluster, rows []txninfo.Transaction) (all []txnDescription, missing error) {
	set := kadm.TopicsSet{}
	for _, t := range rows {
		for _, of := range t.Partitions {
			set.Add(of.Topic, of.Partitions...)
		}
	}
	var open map[txninfo.OpenProducer]kadm.DescribedProducer
	if len(set) > 0 {
		open, missing = txninfo.OpenProducers(ctx, cl, set)
	}
	type place struct {
		client.PartitionName
		id int64
	}
	at := map[place]kadm.DescribedProducer{}
	for p, d := range open {
		at[place{p.PartitionName, p.ID}] = d
	}
	for _, t := range rows {
		one := txnDescription{t, []txnPartition{}}
		for _, of := range t.Partitions {
			for _, number := range of.Partitions {
				p := txnPartition{PartitionName: client.PartitionName{Topic: of.Topic, Partition: number}}
				if d, ok := at[place{p.PartitionName, t.ProducerID}]; ok {
					written := time.UnixMilli(d.LastTimestamp).UTC()
					p.FirstOffset, p.LastWrite = &d.CurrentTxnStartOffset, &written
				}
				one.Partitions = append(one.Partitions, p)
			}
		}
		all = append(all, one)
	}
	return all, missing
}

func (t txnDescription) print() error {
	about := []string{t.State, "producer " + t.Producer()}
	if t.AgeMs != nil {
		about = append(about, fmt.Sprintf("open for %s of at most %s", t.Age(), txninfo.ShortSpan(time.Duration(*t.TimeoutMs)*time.Millisecond)))
	}
	about = append(about, fmt.Sprintf("coordinator %d", *t.Coordinator))
	if _, err := fmt.Printf("%s  %s\n", cli.Printable(t.ID), strings.Join(about, ", ")); err != nil || len(t.Partitions) == 0 {
		return err
	}
	rows := [][]string{{"TOPIC", "PARTITION", "FIRST", "LAST WRITE"}}
	for _, p := range t.Partitions {
		written := "-"
		if p.LastWrite != nil {
			written = p.LastWrite.Format(time.RFC3339)
		}
		rows = append(rows, []string{p.Topic, fmt.Sprint(p.Partition), cli.OrDash(p.FirstOffset), written})
	}
	fmt.Println()
	return cli.PrintTable(os.Stdout, rows)
}
