// Package linkcmd has the command link.
package linkcmd

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/ops/links"
)

// New returns the command link.
func New() *cobra.Command {
	return cli.Family(&cobra.Command{
		Use:   "link",
		Short: "Follow a running Kafka or Millrace cluster, and take over its topics",
		Long: `A link copies topics, their settings, group offsets and ACLs from another cluster, the source. The copies have the source's offsets,
and are read-only until you take them over. -b always names the cluster that gets the copies. Changes need Alter on that cluster.`,
		Example: `  millrace link create old --from kafka1:9092
  millrace link status
  millrace link promote old orders`,
	}, newCreate(), newAlter(), newStatus(), newWait(), newPromote(), newFailover(), newReturn(), newDelete())
}

// A command whose --timeout limits its whole wait keeps the wait for one response between these. It
// must still be able to clean up after a short time-out.
const (
	minResponseTimeout = 5 * time.Second
	maxResponseTimeout = 15 * time.Second
)

// options has the flags that the sub-commands share.
type options struct {
	*connect.Flags
	output       *string
	waits        bool // --timeout limits the whole wait
	sourceConfig string
	progress     progress
}

// addOptions adds the shared flags. waitHelp describes --timeout if it limits more than one
// response.
func addOptions(c *cobra.Command, timeout time.Duration, waitHelp string) *options {
	o := &options{Flags: connect.AddFlags(c, timeout), output: cli.AddOutput(c, "text", "json"), waits: waitHelp != ""}
	if o.waits {
		c.Flags().Lookup("timeout").Usage = waitHelp
	}
	return o
}

func (o *options) addSourceConfig(c *cobra.Command) {
	c.Flags().StringVar(&o.sourceConfig, "source-config", "",
		"`FILE` with the settings of a Kafka client for the source (default: the link's address, no login)")
}

func (o *options) json() bool { return *o.output == "json" }

// withSession connects, and calls run with a session for a link.
func (o *options) withSession(ctx context.Context, link string, run func(*links.Session) error) error {
	flags := *o.Flags
	if o.waits && flags.Timeout > 0 {
		flags.Timeout = min(max(flags.Timeout, minResponseTimeout), maxResponseTimeout)
	}
	cl, err := flags.Dial(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	s := links.Open(cl, link)
	defer s.Close()
	s.DialSource = func(ctx context.Context, from []string) (*client.Cluster, error) {
		return o.dialSource(ctx, from, cl.Timeout)
	}
	if !o.json() {
		s.Progress = o.progress.show
	}
	defer o.progress.Clear()
	return run(s)
}

func (o *options) dialSource(ctx context.Context, from []string, timeout time.Duration) (*client.Cluster, error) {
	// With a flag that is not set, bootstrap.servers of the file takes precedence.
	flags := connect.Flags{Brokers: from, BrokersFlag: new(pflag.Flag), Timeout: timeout, Security: connect.SecurityFlags{File: o.sourceConfig}}
	cl, err := flags.Dial(ctx, client.PollingLogEnds(timeout))
	if err == nil || ctx.Err() != nil {
		return cl, err
	}
	f := cli.Explain(err)
	return nil, cli.NewFailure(f.Exit, f.Code, "the source: "+strings.ReplaceAll(f.Message, "--command-config", "--source-config"),
		"--source-config FILE gives the address, the TLS settings and the login for the source; if the source is gone, use millrace link failover")
}

// progress shows each step at once, and its details at a pace that suits the output.
type progress struct {
	cli.ProgressLine
	step    string
	shownAt time.Time
}

func (p *progress) show(step, detail string) {
	interval := 2 * time.Second
	if cli.Interactive(os.Stderr) {
		interval = 200 * time.Millisecond
	}
	if step == p.step && time.Since(p.shownAt) < interval {
		return
	}
	p.step = step
	p.shownAt = time.Now()
	const maxWidth = 200 // the error at a time-out has all details
	p.Show(cli.Truncate(cli.Printable(strings.TrimSuffix(step+": "+detail, ": ")), maxWidth))
}

// printer writes text to stdout, and keeps its first error.
type printer struct{ err error }

func (p *printer) line(format string, args ...any) {
	if p.err == nil {
		p.err = cli.PrintLine(fmt.Sprintf(format, args...))
	}
}

func (p *printer) each(label string, sentences []string) {
	for _, sentence := range sentences {
		p.line("%s: %s", label, sentence)
	}
}

// table prints nothing if there is only the heading.
func (p *printer) table(rows [][]string) {
	if len(rows) == 1 {
		return
	}
	p.line("")
	if p.err == nil {
		p.err = cli.PrintTable(os.Stdout, rows)
	}
	p.line("")
}

// linkThenTopics completes the name of a link, and after it the names of its topics.
func linkThenTopics(ctx context.Context, cl *client.Cluster, args []string, _ string) (names []string) {
	s := links.Open(cl, "")
	defer s.Close()
	all, _ := s.Status(ctx) // after an error the list is empty
	for _, link := range all {
		if len(args) == 0 {
			names = append(names, link.Definition.Name)
		} else if link.Definition.Name == args[0] {
			for _, t := range link.Topics {
				names = append(names, t.Name)
			}
		}
	}
	return names
}
