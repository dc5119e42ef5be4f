package linkcmd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/base/notation"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/node/linkapi"
	"github.com/millrace/millrace/internal/ops/links"
	"github.com/millrace/millrace/internal/ops/throttle"
	"github.com/millrace/millrace/meta"
)

func newCreate() *cobra.Command {
	c := &cobra.Command{
		Use:   "create LINK --from HOST:PORT [--topic PATTERN]... [--exclude PATTERN]...",
		Short: "Begin to copy the topics, group offsets and ACLs of another cluster",
		Long: `The source is Kafka 2.8 or later, or Millrace. The link only reads it, and also copies topics that are created there later. The command
shows what is copied, and what stays behind. A topic that already exists here is never touched. Names that begin with __ or _confluent
are selected only by their exact name.

If the source needs TLS or a login, put the client file LINK.properties into the directory millrace.link.dir of each broker. Its
bootstrap.servers must equal --from.`,
		Example: `  millrace link create old --from kafka1:9092
  millrace link create old --from kafka1:9092 --topic 'orders*' --exclude 'tmp*' --rate 50MB/s
  millrace link create old --from kafka1:9092 -r 3 -c remote.storage.enable=true --dry-run`,
		Args:              cli.Needs("LINK"),
		ValidArgsFunction: cli.CompleteNothing,
	}
	f := addDefinitionFlags(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		link := &meta.ClusterLink{Name: args[0]}
		if err := f.applyTo(link); err != nil {
			return cli.Usage(c, err)
		}
		return f.withSession(c.Context(), link.Name, func(s *links.Session) error {
			return f.store(c.Context(), s, link, meta.LinkChange{Create: link}, "created")
		})
	}
	return c
}

func newAlter() *cobra.Command {
	c := &cobra.Command{
		Use:   "alter LINK [--topic PATTERN]... [--exclude PATTERN]... [--rate RATE]",
		Short: "Change the selection of topics or the other options of a link",
		Long: `Options that you do not name stay as they are. --topic, --exclude and -c add to those of the link. A copy that is no longer selected
keeps following until you delete it, and is then not copied again. --replicas applies to new copies. A topic that was taken over and
then deleted here is copied again only after --topic with its exact name.`,
		Example: `  millrace link alter old --topic payments
  millrace link alter old --remove-exclude 'tmp*' --rate off`,
		Args:              cli.Needs("LINK"),
		ValidArgsFunction: connect.CompleteFirst(linkThenTopics),
	}
	f := addDefinitionFlags(c)
	c.Flags().StringSliceVar(&f.removeTopics, "remove-topic", nil, "take back a `PATTERN` of --topic; repeatable")
	c.Flags().StringSliceVar(&f.removeExclude, "remove-exclude", nil, "take back a `PATTERN` of --exclude; repeatable")
	c.Flags().StringSliceVar(&f.removeConfigs, "remove-config", nil, "take back the setting `KEY` of -c; repeatable")
	cli.CompleteNoFiles(c, "remove-topic", "remove-exclude", "remove-config")
	c.RunE = func(c *cobra.Command, args []string) error {
		// These changes make the link copy nothing new, so they are possible while the source is
		// down.
		local := slices.ContainsFunc([]string{"exclude", "remove-topic", "rate"}, c.Flags().Changed)
		others := slices.ContainsFunc([]string{"from", "topic", "no-acls", "wide-acls", "replicas", "config", "remove-exclude", "remove-config"},
			c.Flags().Changed)
		if !local && !others {
			return cli.Usage(c, errors.New("no option to change is given"))
		}
		f.withoutSource = !others && !f.dryRun
		return f.withSession(c.Context(), args[0], func(s *links.Session) error {
			status, err := s.Read(c.Context())
			if err != nil {
				return err
			}
			link := &status.Definition
			if len(link.Topics) == 0 && len(f.topics) > 0 {
				link.Topics = []string{"*"} // an addition must not narrow the selection
			}
			link.Retired = slices.DeleteFunc(link.Retired, func(name string) bool { return slices.Contains(f.topics, name) })
			if err := f.applyTo(link); err != nil {
				return cli.Usage(c, err)
			}
			return f.store(c.Context(), s, link, meta.LinkChange{Alter: link}, "altered")
		})
	}
	return c
}

// definitionFlags has the flags of create and alter.
type definitionFlags struct {
	*options
	command *cobra.Command

	from, topics, exclude, configs             []string
	removeTopics, removeExclude, removeConfigs []string
	rate                                       throttle.Request
	replicas                                   int16
	noACLs, wideACLs, dryRun                   bool
	withoutSource                              bool // no plan is made
}

func addDefinitionFlags(c *cobra.Command) *definitionFlags {
	f := &definitionFlags{options: addOptions(c, 90*time.Second, ""), command: c}
	flags := c.Flags()
	flags.StringSliceVar(&f.from, "from", nil, "bootstrap servers of the source, HOST:PORT,HOST:PORT")
	flags.StringSliceVar(&f.topics, "topic", nil, "copy the topics with this name, or `PATTERN` with * and ?; repeatable (default: all)")
	flags.StringSliceVar(&f.exclude, "exclude", nil, "leave out the topics with this name or `PATTERN`; repeatable")
	flags.Var(&f.rate, "rate", "limit for the topics that have not caught up yet, such as 50MB/s, or off")
	flags.BoolVar(&f.noACLs, "no-acls", false, "do not copy ACLs")
	flags.BoolVar(&f.wideACLs, "wide-acls", false, "also copy ACLs with wildcards and prefixes, which apply to this cluster's own topics, too")
	flags.Int16VarP(&f.replicas, "replicas", "r", 0, "replicas of each partition (default: default.replication.factor of this cluster)")
	flags.StringArrayVarP(&f.configs, "config", "c", nil, "topic setting of the copies, key=value; repeatable")
	flags.BoolVar(&f.dryRun, "dry-run", false, "only print the plan")
	cli.CompleteNoFiles(c, "from", "topic", "exclude", "rate", "replicas")
	cli.CompleteFlag(c, "config", connect.TopicSettings("="))
	return f
}

// applyTo changes the options of a link that the user has named.
func (f *definitionFlags) applyTo(link *meta.ClusterLink) (err error) {
	given := f.command.Flags().Changed
	if given("from") {
		link.From = strings.ReplaceAll(strings.Join(f.from, ","), " ", "")
	}
	if link.From == "" {
		return errors.New("--from is missing: it names the bootstrap servers of the source")
	}
	if f.rate.Given {
		link.Rate = f.rate.Rate
	}
	if given("replicas") {
		link.ReplicationFactor = f.replicas
	}
	switch {
	case f.noACLs && f.wideACLs:
		return errors.New("--no-acls and --wide-acls exclude each other")
	case f.noACLs:
		link.ACLs = meta.NoACLs
	case f.wideACLs:
		link.ACLs = meta.WideACLs
	case given("no-acls") && link.ACLs == meta.NoACLs, given("wide-acls") && link.ACLs == meta.WideACLs:
		link.ACLs = meta.LiteralACLs
	}
	if link.Topics, err = editList(link.Topics, f.topics, f.removeTopics, "topic"); err != nil {
		return err
	}
	if len(link.Topics) == 0 && (given("topic") || given("remove-topic")) {
		return errors.New("the list of topics would be empty; select all with --topic '*', or none with --exclude '*'")
	}
	if link.Exclude, err = editList(link.Exclude, f.exclude, f.removeExclude, "exclude"); err != nil {
		return err
	}
	link.Configs, err = f.editConfigs(link.Configs)
	return err
}

func editList(list, add, remove []string, flag string) ([]string, error) {
	list = slices.Compact(slices.Sorted(slices.Values(slices.Concat(list, add))))
	for _, pattern := range remove {
		at, found := slices.BinarySearch(list, pattern)
		if !found {
			return nil, fmt.Errorf("--remove-%s %s: the link has no such entry, only [%s]", flag, pattern, client.FirstFew(list))
		}
		list = slices.Delete(list, at, at+1)
	}
	return list, nil
}

func (f *definitionFlags) editConfigs(before map[string]string) (configs map[string]string, err error) {
	configs = map[string]string{}
	maps.Copy(configs, before)
	for _, key := range f.removeConfigs {
		if _, ok := before[key]; !ok {
			return nil, fmt.Errorf("--remove-config %s: the link has no such setting", key)
		}
		delete(configs, key)
	}
	for _, setting := range f.configs {
		key, value, ok := strings.Cut(setting, "=")
		if !ok || key == "" {
			return nil, fmt.Errorf("-c %s: expected key=value", setting)
		}
		if configs[key], err = notation.SettingValue(key, value); err != nil {
			return nil, err
		}
	}
	return configs, nil
}

// store makes the change, which refers to link, and prints its plan.
func (f *definitionFlags) store(ctx context.Context, s *links.Session, link *meta.ClusterLink, change meta.LinkChange, done string) (err error) {
	var plan *linkapi.Plan
	if !f.withoutSource {
		if plan, err = s.Preview(ctx, link); err != nil {
			return err
		}
		link.SourceCluster = plan.SourceCluster
	}
	if !f.dryRun {
		if err := s.Change(ctx, change); err != nil {
			return err
		}
	}
	if f.json() {
		return cli.PrintJSON(os.Stdout, struct {
			Schema  string        `json:"schema"`
			Applied bool          `json:"applied"`
			Link    definition    `json:"link"`
			Plan    *linkapi.Plan `json:"plan"`
		}{"millrace.link." + f.command.Name() + "/v1", !f.dryRun, definitionOf(link), plan})
	}
	var out printer
	out.definition(definitionOf(link))
	if plan != nil {
		out.preview(plan)
	}
	if f.dryRun {
		cli.Tell("dry run: nothing was %s", done)
	} else {
		out.line("%s link %s; millrace link wait %[2]s returns when it has caught up", done, link.Name)
	}
	return out.err
}

func (p *printer) preview(plan *linkapi.Plan) {
	p.line("login: %s", plan.Login)
	rows := [][]string{{"TOPIC", "PARTITIONS", "OFFSETS"}}
	for _, t := range plan.Topics {
		rows = append(rows, []string{t.Name, fmt.Sprint(t.Partitions), numberOrDash(known(t.Offsets))})
	}
	p.table(rows)
	p.line("to copy: %s with %s, the offsets of %s, and %s", cli.Counted(len(plan.Topics), "topic"), cli.Counted(int(plan.ReplicationFactor), "replica"),
		cli.Counted(plan.Groups, "group"), cli.Counted(plan.ACLs, "ACL"))
	p.skipped(plan.Skipped)
	p.each("stays behind", plan.LeftBehind)
	p.each("warning", plan.Warnings)
}
