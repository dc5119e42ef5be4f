package accesscmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/meta"
)

// quotaHelp is part of the help of the commands that change quotas.
const quotaHelp = `Quotas of users and client IDs apply to each broker by itself:

  producer_byte_rate         bytes that they may write in a second
  consumer_byte_rate         bytes that they may read in a second
  request_percentage         time for their requests, in percent of one CPU core
  controller_mutation_rate   partitions that they may create or delete in a second

An address has the quota connection_creation_rate, in connections per second. The most specific quota applies: of a user with a client
ID, then of the user, then of the client ID. A default gives each user or client a quota of its own.`

// NewQuota returns the command quota.
func NewQuota() *cobra.Command {
	return cli.Family(&cobra.Command{
		Use:   "quota",
		Short: "List, set and remove limits for the rates of users, clients and addresses",
		Example: `  millrace quota list
  millrace quota set --user app producer_byte_rate=10485760
  millrace quota remove --user app`,
	}, newQuotaList(), newQuotaSet(), newQuotaRemove())
}

type (
	// entityNames identifies an entity. A name is null if the entity has none of that type, and
	// "<default>" for the default.
	entityNames struct {
		User     *string `json:"user"`
		ClientID *string `json:"client_id"`
		IP       *string `json:"ip"`
	}
	quotaRow struct {
		entityNames
		Quotas map[string]float64 `json:"quotas"`
	}
	quotaList struct {
		Schema string     `json:"schema"`
		Quotas []quotaRow `json:"quotas"`
	}
)

// defaultName stands for the default in place of a name, as in Kafka's tools.
const defaultName = "<default>"

// set sets the name of one type. nil means the default.
func (e *entityNames) set(kind string, name *string) {
	switch name = cmp.Or(name, new(defaultName)); kind {
	case meta.QuotaUser:
		e.User = name
	case meta.QuotaClientID:
		e.ClientID = name
	case meta.QuotaIP:
		e.IP = name
	}
}

// quotaFlags name the clients of a quota.
type quotaFlags struct{ user, client, ip string }

func addQuotaFlags(c *cobra.Command) *quotaFlags {
	f := new(quotaFlags)
	c.Flags().StringVar(&f.user, "user", "", "name of a user; '<default>' for all users without a quota of their own")
	c.Flags().StringVar(&f.client, "client-id", "", "client ID; '<default>' for all others")
	c.Flags().StringVar(&f.ip, "ip", "", "address of clients; '<default>' for all others")
	for _, name := range []string{"user", "client-id", "ip"} {
		cli.CompleteFlag(c, name, cli.CompleteOneOf(defaultName))
	}
	return f
}

// entity returns the parts of the entity that the flags name, by their types.
func (f *quotaFlags) entity(c *cobra.Command) (parts map[string]*string, err error) {
	parts = map[string]*string{}
	for flag, value := range map[string]*string{meta.QuotaUser: &f.user, meta.QuotaClientID: &f.client, meta.QuotaIP: &f.ip} {
		if !c.Flags().Changed(flag) {
			continue
		}
		parts[flag] = value
		if *value == defaultName {
			parts[flag] = nil
		}
	}
	if _, ok := parts[meta.QuotaIP]; ok && len(parts) > 1 {
		return nil, cli.Usage(c, errors.New("--ip cannot be combined with --user or --client-id: an address has a quota of its own"))
	}
	return parts, nil
}

func newQuotaList() *cobra.Command {
	c := &cobra.Command{
		Use:   "list [--user USER] [--client-id ID] [--ip ADDRESS]",
		Short: "List quotas",
		Example: `  millrace quota list
  millrace quota list --user app
  millrace quota list -o json | jq '.quotas[] | select(.user == "app")'`,
		Args: cli.Needs(),
	}
	flags := connect.AddFlags(c, 15*time.Second)
	output := cli.AddOutput(c, "table", "json")
	f := addQuotaFlags(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		entity, err := f.entity(c)
		if err != nil {
			return err
		}
		cl, err := flags.Dial(c.Context())
		if err != nil {
			return err
		}
		defer cl.Close()
		rows, err := listQuotas(c.Context(), cl, entity, false)
		if err != nil {
			return err
		}
		if *output == "json" {
			return cli.PrintJSON(os.Stdout, quotaList{"millrace.quota.list/v1", rows})
		}
		table := [][]string{{"USER", "CLIENT ID", "IP", "QUOTA", "VALUE"}}
		for _, r := range rows {
			for _, key := range slices.Sorted(maps.Keys(r.Quotas)) {
				table = append(table, []string{nameOrDash(r.User), nameOrDash(r.ClientID), nameOrDash(r.IP), key, quotaText(r.Quotas[key])})
			}
		}
		return cli.PrintTable(os.Stdout, table)
	}
	return c
}

func nameOrDash(name *string) string {
	if name == nil {
		return "-"
	}
	return *name
}

func quotaText(f float64) string { return strconv.FormatFloat(f, 'f', -1, 64) }

// listQuotas returns the quotas of the entities that have all these parts. If exact is set, they
// have no further ones.
func listQuotas(ctx context.Context, cl *client.Cluster, entity map[string]*string, exact bool) ([]quotaRow, error) {
	request := kmsg.NewPtrDescribeClientQuotasRequest()
	request.Strict = exact
	for _, kind := range slices.Sorted(maps.Keys(entity)) {
		one := kmsg.NewDescribeClientQuotasRequestComponent()
		one.EntityType, one.Match = kind, entity[kind]
		if one.Match == nil {
			one.MatchType = 1 // the default
		}
		request.Components = append(request.Components, one)
	}
	response, err := request.RequestWith(ctx, cl.Raw)
	if err != nil {
		return nil, err
	}
	if err := responseError(response.ErrorCode, response.ErrorMessage); err != nil {
		return nil, err
	}
	rows := []quotaRow{}
	for _, e := range response.Entries {
		row := quotaRow{Quotas: map[string]float64{}}
		for _, part := range e.Entity {
			row.set(part.Type, part.Name)
		}
		for _, v := range e.Values {
			row.Quotas[v.Key] = v.Value
		}
		rows = append(rows, row)
	}
	slices.SortFunc(rows, func(a, b quotaRow) int {
		return slices.Compare([]string{nameOrDash(a.User), nameOrDash(a.ClientID), nameOrDash(a.IP)},
			[]string{nameOrDash(b.User), nameOrDash(b.ClientID), nameOrDash(b.IP)})
	})
	return rows, nil
}

// responseError returns the error of a response about quotas or ACLs, or nil.
func responseError(code int16, message *string) error {
	err := kerr.ErrorForCode(code)
	if err == nil || message == nil || *message == "" || errors.Is(err, kerr.ClusterAuthorizationFailed) {
		return err
	}
	f := cli.Explain(err)
	f.Message = client.KafkaError(err, *message)
	return f
}

type (
	quotaChange struct {
		Key    string   `json:"key"`
		Before *float64 `json:"before"`
		After  *float64 `json:"after"`
	}
	quotaChanges struct {
		Schema string `json:"schema"`
		entityNames
		Changes []quotaChange `json:"changes"`
	}
)

func newQuotaSet() *cobra.Command {
	c := &cobra.Command{
		Use:   "set --user USER KEY=VALUE...",
		Short: "Set quotas of a user, a client ID or an address",
		Long:  quotaHelp,
		Example: `  millrace quota set --user app producer_byte_rate=10485760 consumer_byte_rate=20971520
  millrace quota set --user '<default>' request_percentage=50
  millrace quota set --ip '<default>' connection_creation_rate=20`,
		Args:              cli.Needs("KEY=VALUE..."),
		ValidArgsFunction: completeKeyValue,
	}
	flags := connect.AddFlags(c, 15*time.Second)
	output := cli.AddOutput(c, "text", "json")
	f := addQuotaFlags(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		entity, err := f.needed(c)
		if err != nil {
			return err
		}
		var ops []kmsg.AlterClientQuotasRequestEntryOp
		for _, text := range args {
			key, value, ok := strings.Cut(text, "=")
			n, err := strconv.ParseFloat(value, 64)
			if !ok || key == "" || err != nil {
				return cli.Usage(c, fmt.Errorf("%s: expected KEY=NUMBER, such as producer_byte_rate=1048576", text))
			}
			ops = append(ops, kmsg.AlterClientQuotasRequestEntryOp{Key: key, Value: n})
		}
		return alterQuotas(c.Context(), flags, entity, ops, "millrace.quota.set/v1", *output)
	}
	return c
}

// needed returns the entity, or an error if the flags name none.
func (f *quotaFlags) needed(c *cobra.Command) (map[string]*string, error) {
	entity, err := f.entity(c)
	if err == nil && len(entity) == 0 {
		err = cli.Usage(c, errors.New("--user USER, --client-id ID or --ip ADDRESS is missing"))
	}
	return entity, err
}

var quotaKeys = []string{meta.ProducerByteRate, meta.ConsumerByteRate, meta.RequestPercentage, meta.ControllerMutationRate, meta.ConnectionCreationRate}

// completeKeyValue completes the name of a quota and the equals sign. The value follows.
func completeKeyValue(*cobra.Command, []string, string) (words []string, _ cobra.ShellCompDirective) {
	for _, key := range quotaKeys {
		words = append(words, key+"=")
	}
	return words, cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
}

func newQuotaRemove() *cobra.Command {
	c := &cobra.Command{
		Use:   "remove --user USER [KEY...]",
		Short: "Remove quotas of a user, a client ID or an address",
		Long:  "Without a key the command removes all quotas of the user, client ID or address.\n\n" + quotaHelp,
		Example: `  millrace quota remove --user app
  millrace quota remove --user app producer_byte_rate`,
		Args:              cli.Needs("[KEY...]"),
		ValidArgsFunction: cli.CompleteOneOf(quotaKeys...),
	}
	flags := connect.AddFlags(c, 15*time.Second)
	output := cli.AddOutput(c, "text", "json")
	f := addQuotaFlags(c)
	c.RunE = func(c *cobra.Command, keys []string) error {
		entity, err := f.needed(c)
		if err != nil {
			return err
		}
		var ops []kmsg.AlterClientQuotasRequestEntryOp
		for _, key := range keys {
			ops = append(ops, kmsg.AlterClientQuotasRequestEntryOp{Key: key, Remove: true})
		}
		return alterQuotas(c.Context(), flags, entity, ops, "millrace.quota.remove/v1", *output)
	}
	return c
}

// alterQuotas changes the quotas of an entity and prints the old and new values. Without ops it
// removes all quotas.
func alterQuotas(
	ctx context.Context, flags *connect.Flags, entity map[string]*string, ops []kmsg.AlterClientQuotasRequestEntryOp, schema, output string,
) error {
	cl, err := flags.Dial(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	rows, err := listQuotas(ctx, cl, entity, true)
	if err != nil {
		return err
	}
	before := map[string]float64{}
	if len(rows) > 0 {
		before = rows[0].Quotas
	}
	if ops == nil {
		for _, key := range slices.Sorted(maps.Keys(before)) {
			ops = append(ops, kmsg.AlterClientQuotasRequestEntryOp{Key: key, Remove: true})
		}
	}
	missing := slices.IndexFunc(ops, func(op kmsg.AlterClientQuotasRequestEntryOp) bool { _, ok := before[op.Key]; return op.Remove && !ok })
	if len(ops) == 0 || missing >= 0 {
		f := cli.NewFailure(cli.ExitFailed, "not_found", "there is no such quota", "millrace quota list shows all quotas")
		if missing >= 0 {
			f.Message += ": " + ops[missing].Key
		}
		return f
	}
	request := kmsg.NewPtrAlterClientQuotasRequest()
	entry := kmsg.NewAlterClientQuotasRequestEntry()
	document := quotaChanges{Schema: schema, Changes: []quotaChange{}}
	for _, kind := range slices.Sorted(maps.Keys(entity)) {
		part := kmsg.NewAlterClientQuotasRequestEntryEntity()
		part.Type, part.Name = kind, entity[kind]
		entry.Entity = append(entry.Entity, part)
		document.set(kind, entity[kind])
	}
	entry.Ops = ops
	request.Entries = append(request.Entries, entry)
	response, err := request.RequestWith(ctx, cl.Raw)
	if err != nil {
		return err
	}
	for _, e := range response.Entries {
		err := responseError(e.ErrorCode, e.ErrorMessage)
		if err == nil {
			continue
		}
		f := cli.Explain(err)
		for _, op := range ops {
			if !slices.Contains(quotaKeys, op.Key) {
				f.Hint = cli.DidYouMean(op.Key, quotaKeys, "the quotas are "+strings.Join(quotaKeys, ", "))
			}
		}
		return f
	}
	for _, op := range ops {
		change := quotaChange{Key: op.Key}
		if was, ok := before[op.Key]; ok {
			change.Before = &was
		}
		if !op.Remove {
			change.After = &op.Value
		}
		document.Changes = append(document.Changes, change)
	}
	if output == "json" {
		return cli.PrintJSON(os.Stdout, document)
	}
	for _, change := range document.Changes {
		if _, err := fmt.Printf("%s: %s -> %s\n", change.Key, numberOrNone(change.Before), numberOrNone(change.After)); err != nil {
			return err
		}
	}
	return nil
}

func numberOrNone(f *float64) string {
	if f == nil {
		return "no limit"
	}
	return quotaText(*f)
}
