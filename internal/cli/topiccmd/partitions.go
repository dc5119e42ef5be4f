package topiccmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
)

type partitionsDocument struct {
	Schema  string             `json:"schema"`
	Applied bool               `json:"applied"`
	Topics  []partitionsResult `json:"topics"`
}

type partitionsResult struct {
	Name   string `json:"name"`
	Before int    `json:"partitions_before"`
	After  int    `json:"partitions_after"`
	Error  string `json:"error,omitempty"`
}

func newAddPartitions() *cobra.Command {
	c := &cobra.Command{
		Use:   "add-partitions NAME... (-n COUNT | --total COUNT) [--dry-run]",
		Short: "Add partitions to topics",
		Long: `The partition of a record with a key depends on the number of partitions. So after this change new records of a key can go to
another partition than its old records. The number of partitions cannot be reduced. With --dry-run the broker only validates the
change.`,
		Example: `  millrace topic add-partitions orders -n 3
  millrace topic add-partitions orders payments --total 12 --dry-run`,
		Args:              cli.Needs("NAME..."),
		ValidArgsFunction: connect.Complete(connect.EveryTopic),
	}
	flags := connect.AddFlags(c, 15*time.Second)
	output := cli.AddOutput(c, "text", "json")
	more := c.Flags().IntP("num", "n", 0, "number of partitions to add to each topic")
	total := c.Flags().Int("total", 0, "new number of partitions of each topic")
	dryRun := c.Flags().Bool("dry-run", false, "only validate the change")
	cli.CompleteNoFiles(c, "num", "total")
	c.RunE = func(c *cobra.Command, names []string) error {
		if (*more > 0) == (*total > 0) || *more < 0 || *total < 0 {
			return cli.Usage(c, errors.New("use one of -n and --total, with a number above 0"))
		}
		cl, err := flags.Dial(c.Context())
		if err != nil {
			return err
		}
		defer cl.Close()
		document := partitionsDocument{"millrace.topic.add-partitions/v1", !*dryRun, []partitionsResult{}}
		for _, name := range names {
			t, err := cl.FindTopic(c.Context(), name)
			if err != nil {
				return err
			}
			after := *total
			if *more > 0 {
				after = len(t.Partitions) + *more
			}
			if after <= len(t.Partitions) {
				return cli.NewFailure(cli.ExitFailed, "invalid_partitions", fmt.Sprintf("%s already has %s; --total %d would add none",
					name, cli.Counted(len(t.Partitions), "partition"), after),
					"the number of partitions cannot be reduced; use a larger number, or create a new topic")
			}
			document.Topics = append(document.Topics, partitionsResult{Name: name, Before: len(t.Partitions), After: after})
		}
		return document.carryOut(c.Context(), cl, *output)
	}
	return c
}

// carryOut creates the partitions in one request and prints the results.
func (d *partitionsDocument) carryOut(ctx context.Context, cl *client.Cluster, output string) error {
	request := kmsg.NewPtrCreatePartitionsRequest()
	request.ValidateOnly, request.TimeoutMillis = !d.Applied, int32(cl.Timeout.Milliseconds())
	for _, t := range d.Topics {
		one := kmsg.NewCreatePartitionsRequestTopic()
		one.Topic, one.Count = t.Name, int32(t.After)
		request.Topics = append(request.Topics, one)
	}
	response, err := request.RequestWith(ctx, cl.Raw)
	if err != nil {
		return err
	}
	var failed []string
	for _, result := range response.Topics {
		for i := range d.Topics {
			if err := kerr.ErrorForCode(result.ErrorCode); err != nil && d.Topics[i].Name == result.Topic {
				d.Topics[i].Error = client.KafkaError(err, client.OrEmpty(result.ErrorMessage))
				failed = append(failed, result.Topic+": "+d.Topics[i].Error)
			}
		}
	}
	if output == "json" {
		if err := cli.PrintJSON(os.Stdout, d); err != nil {
			return err
		}
	} else {
		would := ""
		if !d.Applied {
			would = "would change "
		}
		for _, t := range d.Topics {
			if t.Error != "" {
				continue
			}
			if _, err := fmt.Printf("%s%s: %s -> %d\n", would, t.Name, cli.Counted(t.Before, "partition"), t.After); err != nil {
				return err
			}
		}
	}
	return cli.AllFailures(failed)
}
