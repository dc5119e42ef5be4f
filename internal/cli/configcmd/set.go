package configcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/base/notation"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/ops"
)

// alteration is one change of a setting.
type alteration struct {
	op    kmsg.IncrementalAlterConfigOp
	name  string
	value string // unused for a deletion
}

// parseAlteration parses key=value, key+=value and key-=value.
func parseAlteration(text string) (alteration, error) {
	key, value, ok := strings.Cut(text, "=")
	a := alteration{kmsg.IncrementalAlterConfigOpSet, key, value}
	if name, cut := strings.CutSuffix(key, "+"); cut {
		a.op, a.name = kmsg.IncrementalAlterConfigOpAppend, name
	} else if name, cut := strings.CutSuffix(key, "-"); cut {
		a.op, a.name = kmsg.IncrementalAlterConfigOpSubtract, name
	}
	if !ok || a.name == "" {
		return a, fmt.Errorf("%s: expected key=value, key+=value or key-=value", text)
	}
	var err error
	a.value, err = notation.SettingValue(a.name, value)
	return a, err
}

func parseAlterations(texts, deleted []string) ([]alteration, error) {
	var list []alteration
	seen := map[string]bool{}
	add := func(a alteration) error {
		if seen[a.name] {
			return fmt.Errorf("%s is changed twice", a.name)
		}
		seen[a.name] = true
		list = append(list, a)
		return nil
	}
	for _, text := range texts {
		a, err := parseAlteration(text)
		if err == nil {
			err = add(a)
		}
		if err != nil {
			return nil, err
		}
	}
	for _, name := range deleted {
		if strings.Contains(name, "=") || name == "" {
			return nil, fmt.Errorf("--delete %s: expected the name of a setting", name)
		}
		if err := add(alteration{kmsg.IncrementalAlterConfigOpDelete, name, ""}); err != nil {
			return nil, err
		}
	}
	if len(list) == 0 {
		return nil, errors.New("nothing to change: expected key=value or --delete key")
	}
	return list, nil
}

type (
	settingChange struct {
		Name      string  `json:"name"`
		Before    *string `json:"before"`
		After     *string `json:"after"`
		Sensitive bool    `json:"sensitive,omitempty"`
	}
	resourceChange struct {
		Resource string          `json:"resource"`
		Changes  []settingChange `json:"changes"`
		Error    string          `json:"error,omitempty"`
	}
	resourceChanges struct {
		Schema    string           `json:"schema"`
		Applied   bool             `json:"applied"`
		Resources []resourceChange `json:"resources"`
	}
)

func newSet() *cobra.Command {
	c := &cobra.Command{
		Use:   "set RESOURCE key=value... [--delete KEY]... [--dry-run]",
		Short: "Change settings",
		Long: resourceHelp + `

key=value sets a value. key+=value adds to a list, and key-=value removes from it. --delete restores the default. Either all changes are
made or none. With --dry-run the broker only validates the changes. Settings that end in .ms or .bytes take units, such as 7d or 1GiB.`,
		Example: `  millrace config set topic/orders retention.ms=3600000 cleanup.policy+=compact
  millrace config set topic/orders --delete retention.ms
  millrace config set brokers log.retention.ms=86400000 --dry-run
  millrace config set broker/1 listeners+=LOCAL://127.0.0.1:9094 listener.security.protocol.map+=LOCAL:PLAINTEXT`,
		Args:              cli.Needs("RESOURCE", "[CHANGE...]"),
		ValidArgsFunction: connect.Complete(resourceThenSettings("=")),
	}
	flags := connect.AddFlags(c, 15*time.Second)
	output := cli.AddOutput(c, "text", "json")
	deleted := c.Flags().StringArrayP("delete", "d", nil, "setting to restore to its default; repeatable")
	dryRun := c.Flags().Bool("dry-run", false, "only validate the change")
	cli.CompleteFlag(c, "delete", connect.Complete(resourceThenSettings("")))
	c.RunE = func(c *cobra.Command, args []string) error {
		r, err := parseResource(c, args[0])
		if err != nil {
			return err
		}
		changes, err := parseAlterations(args[1:], *deleted)
		if err != nil {
			return cli.Usage(c, err)
		}
		cl, err := flags.Dial(c.Context())
		if err != nil {
			return err
		}
		defer cl.Close()
		return alterAndPrint(c.Context(), cl, "millrace.config.set/v1", []client.Resource{r}, changes, *dryRun, *output)
	}
	return c
}

// alterAndPrint changes the settings of resources and prints the old and new values.
func alterAndPrint(
	ctx context.Context, cl *client.Cluster, schema string, resources []client.Resource, changes []alteration, dryRun bool, output string,
) error {
	document := resourceChanges{Schema: schema, Applied: !dryRun, Resources: []resourceChange{}}
	var failed *cli.Failure
	for _, r := range resources {
		change, err := alter(ctx, cl, r, changes, dryRun)
		if err != nil {
			f := cli.Explain(err)
			if len(resources) == 1 {
				return f
			}
			change.Error = f.Message
			if failed != nil {
				f = cli.NewFailure(f.Exit, f.Code, failed.Message+"\n          "+f.Message, f.Hint)
			}
			failed = f
		}
		document.Resources = append(document.Resources, change)
	}
	if output == "json" {
		if err := cli.PrintJSON(os.Stdout, document); err != nil {
			return err
		}
	} else if err := document.print(); err != nil {
		return err
	}
	if failed != nil {
		return failed
	}
	return nil
}

func (d resourceChanges) print() error {
	would := ""
	if !d.Applied {
		would = "would change "
	}
	for _, r := range d.Resources {
		if r.Error != "" {
			continue
		}
		for _, c := range r.Changes {
			if _, err := fmt.Printf("%s%s: %s %s -> %s\n",
				would, r.Resource, c.Name, client.DisplayValue(c.Before, c.Sensitive), client.DisplayValue(c.After, c.Sensitive)); err != nil {
				return err
			}
		}
	}
	return nil
}

// alter changes the settings of one resource. After a dry run the result has the expected values.
func alter(ctx context.Context, cl *client.Cluster, r client.Resource, changes []alteration, dryRun bool) (resourceChange, error) {
	done := resourceChange{Resource: r.String(), Changes: []settingChange{}}
	var broker kmsg.Requestor = cl.Raw
	var before []client.Setting
	var err error
	if changesListeners(r, changes) {
		if broker, before, err = reachBroker(ctx, cl, r, changes); err == nil {
			err = checkInForce(ctx, cl, r, changes)
		}
		if err == nil {
			changes, err = withWholeLists(r, changes, before)
		}
	} else {
		before, err = cl.Settings(ctx, r)
	}
	if err != nil {
		return done, err
	}
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.ValidateOnly = dryRun
	one := kmsg.NewIncrementalAlterConfigsRequestResource()
	one.ResourceType, one.ResourceName = r.Kind, r.Name
	for _, a := range changes {
		c := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
		c.Name, c.Op = a.name, a.op
		if a.op != kmsg.IncrementalAlterConfigOpDelete {
			c.Value = &a.value
		}
		one.Configs = append(one.Configs, c)
	}
	request.Resources = append(request.Resources, one)
	response, err := cl.AlterChecked(ctx, broker, request)
	if err != nil {
		return done, err
	}
	if len(response.Resources) != 1 {
		return done, fmt.Errorf("%s: the response of the broker does not contain it", r)
	}
	if err := kerr.ErrorForCode(response.Resources[0].ErrorCode); err != nil {
		f := cli.Explain(cl.ResourceError(ctx, r, err, response.Resources[0].ErrorMessage))
		for _, a := range changes {
			// The resource of all brokers lists only the settings that are set.
			if r.Name == "" && slices.ContainsFunc(config.Broker, func(s config.Setting) bool { return s.Name == a.name }) {
				continue
			}
			var unknown *cli.Failure
			if _, err := findSetting(r, before, a.name); errors.As(err, &unknown) && f.Hint == "" {
				f.Hint = unknown.Hint
			}
		}
		return done, f
	}
	known := before
	if r.Name == "" { // brokers return the value for all brokers only for the resource that has it
		if ids, _ := cl.BrokerIDs(ctx); len(ids) > 0 {
			if one, err := cl.Settings(ctx, client.Resource{Kind: r.Kind, Name: ids[0]}); err == nil {
				known = one
			}
		}
	}
	// A broker also lists the unknown settings that it has stored, as sensitive and without a type.
	known = slices.DeleteFunc(slices.Clone(known), func(s client.Setting) bool { return s.Sensitive && s.Type == "unknown" })
	after := before
	if !dryRun {
		after = takeEffect(ctx, cl, broker, r, before, changes)
	}
	for _, a := range changes {
		c := settingChange{Name: a.name}
		// Brokers list a throttle, or the setting of a single listener, only while it is set. The
		// same holds for some group settings, and brokers refuse unknown ones.
		unlisted := strings.HasPrefix(a.name, "listener.name.") || config.IsThrottle(a.name) || r.Kind == kmsg.ConfigResourceTypeGroupConfig
		if _, err := findSetting(r, known, a.name); err != nil && !unlisted && !config.IsListenerSetting(a.name) {
			cli.Tell("note: %s has no known setting %q; %s", r, a.name, cli.Explain(err).Hint)
		}
		if a.withoutEffect(r, known) {
			cli.Tell("note: %s has no effect on %s: Millrace accepts the setting, but does not use it", a.name, r)
		}
		if a.needsTiering(after, changes) {
			cli.Tell("note: %s has no effect on %s until remote.storage.enable is true", a.name, r)
		}
		if s, err := findSetting(r, before, a.name); err == nil {
			c.Before, c.Sensitive = s.Value, s.Sensitive
		}
		c.After = a.valueAfter(before, c.Before)
		if s, err := findSetting(r, after, a.name); err == nil && !dryRun {
			c.After, c.Sensitive = s.Value, s.Sensitive
		}
		if c.Sensitive {
			c.Before, c.After = nil, nil
		}
		done.Changes = append(done.Changes, c)
	}
	for _, note := range ops.AllButOneNotes(ctx, cl, r, done.values()) {
		cli.Tell("note: %s", note)
	}
	return done, nil
}

// values returns the new values by name.
func (r *resourceChange) values() map[string]string {
	values := map[string]string{}
	for _, c := range r.Changes {
		if c.After != nil {
			values[c.Name] = *c.After
		}
	}
	return values
}

// withoutEffect reports whether the change gives a value to a setting that Millrace does not use.
// known are the settings of the resource. They show whether the broker is Millrace.
func (a alteration) withoutEffect(r client.Resource, known []client.Setting) bool {
	table := config.Broker
	if r.Kind == kmsg.ConfigResourceTypeTopic {
		table = config.Topic
	}
	return a.op != kmsg.IncrementalAlterConfigOpDelete &&
		slices.ContainsFunc(known, func(s client.Setting) bool { return strings.HasPrefix(s.Name, "millrace.") }) &&
		slices.ContainsFunc(table, func(s config.Setting) bool { return s.Name == a.name && s.Support == config.NoEffect })
}

// needsTiering reports whether the change gives a setting of tiered storage to a topic that is not
// tiered. all are the changes of the same command.
func (a alteration) needsTiering(settings []client.Setting, all []alteration) bool {
	const enable = "remote.storage.enable"
	return a.op != kmsg.IncrementalAlterConfigOpDelete &&
		(strings.HasPrefix(a.name, "local.retention.") || strings.HasPrefix(a.name, "remote.copy.lag.")) &&
		slices.ContainsFunc(settings, func(s client.Setting) bool { return s.Name == enable && s.Value != nil && *s.Value == "false" }) &&
		!slices.ContainsFunc(all, func(b alteration) bool { return b.name == enable })
}

// takeEffect waits until the broker returns the new values. The broker applies a change shortly
// after the controller has accepted it.
func takeEffect(
	ctx context.Context, cl *client.Cluster, broker kmsg.Requestor, r client.Resource, before []client.Setting, changes []alteration,
) []client.Setting {
	if changesListeners(r, changes) { // the listener of this connection may be closed now
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
	}
	shows := func(after []client.Setting, a alteration) bool {
		s, err := findSetting(r, after, a.name)
		if a.op == kmsg.IncrementalAlterConfigOpDelete {
			return err != nil || s.Source != r.OwnSource() || r.Kind == kmsg.ConfigResourceTypeBrokerLogger // a reset logger keeps its source
		}
		old, _ := findSetting(r, before, a.name)
		var was *string
		if old != nil {
			was = old.Value
		}
		return err == nil && (s.Sensitive || equal(s.Value, a.valueAfter(before, was)))
	}
	for deadline := time.Now().Add(min(cl.Timeout, 2*time.Second)); ; {
		after, err := cl.SettingsFrom(ctx, broker, r)
		if err == nil && !slices.ContainsFunc(changes, func(a alteration) bool { return !shows(after, a) }) {
			return after
		}
		if err != nil || time.Now().After(deadline) {
			return nil
		}
		if clock.Sleep(ctx, 5*time.Millisecond) != nil {
			return nil
		}
	}
}

// valueAfter returns the value of the setting after the change.
func (a alteration) valueAfter(settings []client.Setting, before *string) *string {
	switch a.op {
	case kmsg.IncrementalAlterConfigOpDelete:
		for _, s := range settings {
			if s.Name == a.name {
				return cmp.Or(s.InFile, s.Default)
			}
		}
		return nil
	case kmsg.IncrementalAlterConfigOpSet:
		return &a.value
	}
	var items []string
	if before != nil && *before != "" {
		items = strings.Split(*before, ",")
	}
	for _, item := range strings.Split(a.value, ",") {
		at := -1
		for i, there := range items {
			if there == item {
				at = i
			}
		}
		switch {
		case a.op == kmsg.IncrementalAlterConfigOpAppend && at < 0:
			items = append(items, item)
		case a.op == kmsg.IncrementalAlterConfigOpSubtract && at >= 0:
			items = append(items[:at:at], items[at+1:]...)
		}
	}
	return new(strings.Join(items, ","))
}
