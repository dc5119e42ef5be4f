package groupcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/ops/groupdelete"
)

type groupDeletions struct {
	Schema string `json:"schema"`
	*groupdelete.Plan
}

func newDelete() *cobra.Command {
	c := &cobra.Command{
		Use:   "delete {GROUP... | --match EXPRESSION} [--topic TOPIC[:PARTITION,...]]... [--yes]",
		Short: "Delete groups with their committed offsets, or only the offsets of some topics",
		Long: `A group can be deleted when it has no members. With --topic the command deletes only the committed offsets of those topics, and
keeps the group. The broker allows that if no member is subscribed to the topics. A share group must have no members for that,
and loses its state of whole topics. The internal topics of a streams group are not deleted.

GROUP is always a literal name. --match takes all groups without members whose whole name matches a regular expression.
The variable MILLRACE_MATCH does not set it.

` + cli.ConsentHelp,
		Example: `  millrace group delete payment
  millrace group delete payment inventory --yes
  millrace group delete --match 'console-consumer-.*' --yes
  millrace group delete payment --topic orders-old --yes`,
		ValidArgsFunction: connect.Complete(connect.EveryGroup),
	}
	flags := connect.AddFlags(c, 15*time.Second)
	output := cli.AddOutput(c, "text", "json")
	topics := connect.AddTopicFilter(c)
	agreed := cli.AddConsent(c)
	lenient := c.Flags().Bool("if-exists", false, "do not fail if a group does not exist")
	match := c.Flags().String("match", "", "regular expression for the whole name of the groups, instead of GROUP")
	cli.CompleteNoFiles(c, "match")
	c.Args = func(c *cobra.Command, names []string) error {
		switch {
		case *match == "":
			return cli.Needs("GROUP...")(c, names)
		case len(names) > 0:
			return errors.New("give either GROUP or --match; quote the expression, so that the shell does not expand it")
		}
		return nil
	}
	c.RunE = func(c *cobra.Command, names []string) error {
		chosen, err := topics.Parse(c)
		if err != nil {
			return err
		}
		q := groupdelete.Query{Names: cli.DistinctNames(names), Topics: chosen, IfExists: *lenient}
		if len(names) == 0 { // names take precedence, because MILLRACE_MATCH may be set for the telemetry command
			if q.Pattern, err = regexp.Compile(*match); err != nil {
				return cli.Usage(c, fmt.Errorf("--match needs a regular expression such as 'test-.*': %w", err))
			}
		}
		cl, err := flags.Dial(c.Context())
		if err != nil {
			return err
		}
		defer cl.Close()
		plan, err := q.Plan(c.Context(), cl)
		if err != nil {
			return err
		}
		p := groupDeletions{"millrace.group.delete/v1", plan}
		return p.carryOut(c.Context(), cl, *output, agreed, &q)
	}
	return c
}

// carryOut prints the plan, asks for confirmation, and deletes the groups or only their offsets.
func (p *groupDeletions) carryOut(ctx context.Context, cl *client.Cluster, output string, agreed *cli.Consent, q *groupdelete.Query) error {
	found, onlyOffsets := 0, q.Topics != nil
	for _, g := range p.Groups {
		if !g.Found {
			continue
		}
		found++
		if output == "json" || (agreed.Yes && !agreed.DryRun) {
			continue
		}
		what := fmt.Sprintf("would delete %s: %s, ", cli.Printable(g.Name), g.State)
		if onlyOffsets {
			what = fmt.Sprintf("would delete of %s: ", cli.Printable(g.Name))
		}
		if _, err := fmt.Println(what + offsetsText(g)); err != nil {
			return err
		}
	}
	if q.Pattern != nil && output != "json" {
		p.tellMatches()
	}
	var err error
	if found > 0 {
		var proceed bool
		if proceed, err = agreed.Given(output, "deleted"); proceed {
			err = p.apply(ctx, cl)
		}
	}
	if output == "json" {
		if err := cli.PrintJSON(os.Stdout, p); err != nil {
			return err
		}
	}
	if p.Applied && output != "json" {
		for _, g := range p.Groups {
			if !g.Found || g.Error != "" {
				continue
			}
			did := "deleted " + cli.Printable(g.Name)
			if onlyOffsets {
				did = fmt.Sprintf("deleted of %s: %s", cli.Printable(g.Name), offsetsText(g))
			}
			if _, err := fmt.Println(did); err != nil {
				return err
			}
		}
	}
	return err
}

// apply deletes, and reports its progress if that takes several requests.
func (p *groupDeletions) apply(ctx context.Context, cl *client.Cluster) error {
	var told time.Time
	failed, err := p.Apply(ctx, cl, func(done, total int) {
		if time.Since(told) >= time.Second || done == total {
			cli.Tell("%s of %s done", cli.Thousands(int64(done)), cli.Counted(total, "group"))
			told = time.Now()
		}
	})
	return cmp.Or(err, cli.AllFailures(failed))
}

// tellMatches sums up a plan that may be too long to read.
func (p *groupDeletions) tellMatches() {
	cli.Tell("the expression matches %s without members", cli.Counted(len(p.Groups), "group"))
	if len(p.InUse) > 0 {
		var names []string
		for _, name := range p.InUse {
			names = append(names, cli.Printable(name))
		}
		cli.Tell("note: groups with members are kept: %s", client.FirstFew(names))
	}
}

func offsetsText(g groupdelete.Group) string {
	n := 0
	var topics []string
	for _, t := range g.Offsets {
		n += len(t.Partitions)
		topics = append(topics, t.Topic)
	}
	if n == 0 {
		return "no committed offsets"
	}
	return fmt.Sprintf("the offsets of %s (%s)", cli.Counted(n, "partition"), strings.Join(topics, ", "))
}
