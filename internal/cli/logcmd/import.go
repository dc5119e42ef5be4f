//go:build linux && !386 && !arm

package logcmd

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/tools/migrate"
)

func newImport() *cobra.Command {
	c := &cobra.Command{
		Use:   "import KAFKA-DIR... --data-dir DIR [--topic TOPIC]... [--dry-run]",
		Short: "Create a data directory from the log directories of a stopped Apache Kafka",
		Long: `KAFKA-DIR are the log directories (log.dirs) of one Kafka node that is stopped. The command copies all topics with their ids,
settings and records, and the committed offsets of groups. Offsets, timestamps and leader epochs stay the same. Kafka's files are
only read. If the file system can clone files (XFS, Btrfs), the copy takes no space until one side changes.

After a crash of Kafka, the last records of a log may be incomplete. The copy ends before them, as after Kafka's own recovery. A
note names each log that is cut.

The settings in server.properties are not part of these directories. Give that file to the server with --config.`,
		Example: `  millrace log import /var/lib/kafka/data --data-dir ./millrace-data
  millrace log import /disk1/kafka /disk2/kafka --data-dir /disk1/millrace
  millrace log import /var/lib/kafka/data --data-dir orders-only --topic orders --dry-run`,
		Args: cli.Needs("KAFKA-DIR..."),
	}
	target := c.Flags().String("data-dir", "", "new data directory; it must be empty or not exist")
	topics := addMovedTopics(c)
	output := cli.AddOutput(c, "table", "json")
	dryRun := c.Flags().Bool("dry-run", false, "only print the plan")
	c.RunE = func(c *cobra.Command, paths []string) error {
		if *target == "" {
			return cli.Usage(c, errors.New("--data-dir is missing: set the new data directory"))
		}
		p, err := migrate.PlanImport(c.Context(), moveOptions(paths, *target, *topics))
		if err != nil {
			return err
		}
		defer p.Close()
		next := "next: millrace server --data-dir " + p.To
		if p.NodeID != 1 {
			next += fmt.Sprintf(" -o node.id=%d", p.NodeID)
		}
		return carryOutMove(c.Context(), p, *output, "imported", next+"; add --config with Kafka's server.properties if it has retention settings", *dryRun)
	}
	return c
}
