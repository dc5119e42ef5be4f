package configcmd

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
)

// NewTopicAlter returns the command topic alter.
func NewTopicAlter() *cobra.Command {
	c := &cobra.Command{
		Use:   "alter NAME... [-c key=value]... [--delete KEY]... [--dry-run]",
		Short: "Change settings of topics",
		Long: `key=value sets a value. key+=value adds to a list, and key-=value removes from it. --delete restores the default. For each topic
either all changes are made or none. With --dry-run the broker only validates the changes. Settings that end in .ms or .bytes
take units, such as 7d or 1GiB.`,
		Example: `  millrace topic alter orders -c retention.ms=7d -c retention.bytes=10GiB
  millrace topic alter orders payments -c cleanup.policy+=compact --dry-run
  millrace topic alter orders --delete retention.ms`,
		Args:              cli.Needs("NAME..."),
		ValidArgsFunction: connect.Complete(connect.EveryTopic),
	}
	flags := connect.AddFlags(c, 15*time.Second)
	output := cli.AddOutput(c, "text", "json")
	settings := c.Flags().StringArrayP("config", "c", nil, "key=value, key+=value or key-=value; repeatable")
	deleted := c.Flags().StringArrayP("delete", "d", nil, "setting to restore to its default; repeatable")
	dryRun := c.Flags().Bool("dry-run", false, "only validate the change")
	cli.CompleteFlag(c, "config", connect.TopicSettings("="))
	cli.CompleteFlag(c, "delete", connect.TopicSettings(""))
	c.RunE = func(c *cobra.Command, names []string) error {
		for _, name := range names {
			if strings.Contains(name, "=") {
				return cli.Usage(c, fmt.Errorf("%q is not the name of a topic: put -c before each setting", name))
			}
		}
		changes, err := parseAlterations(*settings, *deleted)
		if err != nil {
			return cli.Usage(c, err)
		}
		cl, err := flags.Dial(c.Context())
		if err != nil {
			return err
		}
		defer cl.Close()
		var resources []client.Resource
		for _, name := range names {
			resources = append(resources, client.Resource{Kind: kmsg.ConfigResourceTypeTopic, Name: name})
		}
		return alterAndPrint(c.Context(), cl, "millrace.topic.alter/v1", resources, changes, *dryRun, *output)
	}
	return c
}
