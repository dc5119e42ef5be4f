// Package topiccmd has the command topic, which creates, shows, trims and deletes topics.
package topiccmd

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
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/notation"
	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/ops"
	"github.com/millrace/millrace/internal/ops/links"
	"github.com/millrace/millrace/internal/schemas"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// New returns the command topic. alter is its sub-command that changes settings.
func New(alter *cobra.Command) *cobra.Command {
	return cli.Family(&cobra.Command{
		Use:   "topic",
		Short: "Create, list, describe, alter, trim and delete topics",
		Example: `  millrace topic create orders -p 6 -c retention.ms=3600000
  millrace topic list
  millrace topic describe orders`,
	}, newCreate(), newList(), newDescribe(), alter, newAddPartitions(), newTrim(), newDelete())
}

// The documents of -o json.
type (
	topicResult struct {
		Name  string `json:"name"`
		ID    string `json:"id,omitempty"`
		Error string `json:"error,omitempty"`
	}
	topicResults struct {
		Schema string        `json:"schema"`
		Topics []topicResult `json:"topics"`
	}
	topicRow struct {
		Name       string `json:"name"`
		ID         string `json:"id"`
		Partitions int    `json:"partitions"`
		Replicas   int    `json:"replicas"`
		Internal   bool   `json:"internal"`
	}
	topicList struct {
		Schema string     `json:"schema"`
		Topics []topicRow `json:"topics"`
	}
	partitionRow struct {
		Partition   int32   `json:"partition"`
		Leader      int32   `json:"leader"`
		LeaderEpoch int32   `json:"leader_epoch"`
		Replicas    []int32 `json:"replicas"`
		ISR         []int32 `json:"isr"`
		// ELR: eligible leader replicas; null if the brokers do not return them
		ELR     []int32 `json:"elr"`
		LastELR []int32 `json:"last_known_elr"`
		Start   int64   `json:"start_offset"`
		End     int64   `json:"end_offset"`
		Error   string  `json:"error,omitempty"`
		// A tiered topic has the records below BucketEnd in the bucket, and those from LocalStart on
		// on the disk of the leader.
		LocalStart *int64 `json:"local_start_offset,omitempty"`
		BucketEnd  *int64 `json:"bucket_end_offset,omitempty"`
	}
	configRow struct {
		Name   string  `json:"name"`
		Value  *string `json:"value"`
		Source string  `json:"source"`
	}
	topicDescription struct {
		Schema     string         `json:"schema"`
		Name       string         `json:"name"`
		ID         string         `json:"id"`
		Internal   bool           `json:"internal"`
		Tiered     bool           `json:"tiered,omitempty"`
		Link       string         `json:"link,omitempty"`
		LinkState  meta.CopyState `json:"link_state,omitempty"`
		Partitions []partitionRow `json:"partitions"`
		Configs    []configRow    `json:"configs"`
	}
)

// finish prints the result of each topic, and returns an error if one of them failed.
func (r topicResults) finish(output, did string) error {
	if output == "json" {
		if err := cli.PrintJSON(os.Stdout, r); err != nil {
			return err
		}
	}
	var failed []string
	for _, t := range r.Topics {
		if t.Error != "" {
			failed = append(failed, t.Name+": "+t.Error)
		} else if output != "json" {
			if _, err := fmt.Printf("%s %s\n", did, t.Name); err != nil {
				return err
			}
		}
	}
	return cli.AllFailures(failed)
}

func newCreate() *cobra.Command {
	c := &cobra.Command{
		Use:   "create NAME... [-p PARTITIONS] [-r REPLICAS] [-c key=value]...",
		Short: "Create topics",
		Example: `  millrace topic create orders
  millrace topic create orders payments -p 6
  millrace topic create audit -c cleanup.policy=compact -c millrace.durability=replicated`,
		Args:              cli.Needs("NAME..."),
		ValidArgsFunction: cli.CompleteNothing,
	}
	flags := connect.AddFlags(c, 15*time.Second)
	output := cli.AddOutput(c, "text", "json")
	partitions := c.Flags().Int32P("partitions", "p", -1, "partitions of each topic; -1 uses num.partitions of the broker")
	replicas := c.Flags().Int16P("replicas", "r", -1, "replicas of each partition; -1 uses default.replication.factor of the broker")
	settings := c.Flags().StringArrayP("config", "c", nil, "topic setting, key=value; repeatable")
	lenient := c.Flags().Bool("if-not-exists", false, "do not fail if a topic exists")
	cli.CompleteNoFiles(c, "partitions", "replicas")
	cli.CompleteFlag(c, "config", connect.TopicSettings("="))
	c.RunE = func(c *cobra.Command, names []string) error {
		configs := map[string]*string{}
		for _, s := range *settings {
			key, value, ok := strings.Cut(s, "=")
			if !ok || key == "" {
				return cli.Usage(c, fmt.Errorf("-c %s: expected key=value", s))
			}
			value, err := notation.SettingValue(key, value)
			if err != nil {
				return cli.Usage(c, err)
			}
			configs[key] = &value
		}
		cl, err := flags.Dial(c.Context())
		if err != nil {
			return err
		}
		defer cl.Close()
		created, err := cl.CreateTopics(c.Context(), *partitions, *replicas, configs, names...)
		if err != nil {
			return err
		}
		noteUnusedAllButOne(created)
		results := topicResults{Schema: "millrace.topic.create/v1"}
		for _, name := range names {
			t := created[name]
			r := topicResult{Name: name, Error: client.KafkaError(t.Err, t.ErrMessage)}
			if t.Err == nil {
				r.ID = wire.UUID(t.ID).String()
			} else if *lenient && errors.Is(t.Err, kerr.TopicAlreadyExists) {
				r.Error = ""
			}
			results.Topics = append(results.Topics, r)
		}
		return results.finish(*output, "created")
	}
	return c
}

// noteUnusedAllButOne names the new topics on which millrace.fsync.replicas has no effect.
func noteUnusedAllButOne(created kadm.CreateTopicResponses) {
	var late ops.AllButOne
	for _, t := range created.Sorted() {
		values := map[string]string{}
		for name, c := range t.Configs {
			values[name] = c.MaybeValue()
		}
		late.Add(t.Topic, int(t.ReplicationFactor), values)
	}
	for _, note := range late.Unused() {
		cli.Tell("note: %s", note)
	}
}

func newList() *cobra.Command {
	c := &cobra.Command{
		Use:   "list",
		Short: "List topics",
		Example: `  millrace topic list
  millrace topic list -o json | jq -r '.topics[].name'`,
		Args: cli.Needs(),
	}
	flags := connect.AddFlags(c, 15*time.Second)
	output := cli.AddOutput(c, "table", "json", "name")
	internal := c.Flags().BoolP("internal", "i", false, "include internal topics")
	c.RunE = flags.WithCluster(func(c *cobra.Command, _ []string, cl *client.Cluster) error {
		list := cl.ListTopics
		if *internal {
			list = cl.ListTopicsWithInternal
		}
		topics, err := list(c.Context())
		if err != nil {
			return err
		}
		document := topicList{Schema: "millrace.topic.list/v1", Topics: []topicRow{}}
		for _, t := range topics.Sorted() {
			document.Topics = append(document.Topics, topicRow{t.Topic, wire.UUID(t.ID).String(), len(t.Partitions), t.Partitions.NumReplicas(), t.IsInternal})
		}
		rows := [][]string{{"TOPIC", "PARTITIONS", "REPLICAS"}}
		switch *output {
		case "json":
			return cli.PrintJSON(os.Stdout, document)
		case "name":
			for _, t := range document.Topics {
				if err := cli.PrintLine(t.Name); err != nil {
					return err
				}
			}
			return nil
		}
		for _, t := range document.Topics {
			rows = append(rows, []string{t.Name, strconv.Itoa(t.Partitions), strconv.Itoa(t.Replicas)})
		}
		return cli.PrintTable(os.Stdout, rows)
	})
	return c
}

func newDescribe() *cobra.Command {
	c := &cobra.Command{
		Use:   "describe NAME",
		Short: "Show a topic's partitions, their leaders and replicas, offsets and settings",
		Long: `ISR are the in-sync replicas. ELR are the eligible leader replicas: they are not in sync any more, but they have every
acknowledged record, so they can become leader.

A tiered topic has two more columns. The bucket has the offsets from START up to BUCKET END, and the disk of the leader those from
LOCAL START up to END. Both ends are exclusive. Kafka reports these offsets from release 3.9 on.`,
		Example: `  millrace topic describe orders
  millrace topic describe orders --all
  millrace topic describe orders -o json | jq '.partitions[].end_offset'`,
		Args:              cli.Needs("NAME"),
		ValidArgsFunction: connect.CompleteFirst(connect.EveryTopic),
	}
	flags := connect.AddFlags(c, 15*time.Second)
	output := cli.AddOutput(c, "table", "json")
	all := c.Flags().Bool("all", false, "show all settings, not only those that differ from the default")
	c.RunE = flags.WithCluster(func(c *cobra.Command, args []string, cl *client.Cluster) error {
		d, err := describeTopic(c.Context(), cl, args[0])
		if err != nil {
			return err
		}
		if *output == "json" {
			return cli.PrintJSON(os.Stdout, d)
		}
		origin := ""
		if d.Link != "" {
			origin = fmt.Sprintf("  copied by link %s (%s)", d.Link, d.LinkState)
		}
		if _, err := fmt.Printf("%s  id %s%s\n\n", d.Name, d.ID, origin); err != nil {
			return err
		}
		rows := [][]string{{"PARTITION", "LEADER", "EPOCH", "REPLICAS", "ISR", "ELR", "START", "END"}}
		if d.Tiered {
			rows[0] = append(rows[0], "LOCAL START", "BUCKET END")
		}
		for _, p := range d.Partitions {
			row := []string{fmt.Sprint(p.Partition), client.LeaderText(p.Leader), fmt.Sprint(p.LeaderEpoch), cli.JoinNumbers(p.Replicas),
				cli.NumbersOrDash(p.ISR), cli.NumbersOrDash(p.ELR), fmt.Sprint(p.Start), fmt.Sprint(p.End)}
			if p.Error != "" {
				row = append(row[:len(row)-2], "-", "-")
			}
			if d.Tiered {
				row = append(row, text.OrDash(p.LocalStart), text.OrDash(p.BucketEnd))
			}
			if p.Error != "" {
				row = append(row, p.Error)
			}
			rows = append(rows, row)
		}
		if err := cli.PrintTable(os.Stdout, rows); err != nil {
			return err
		}
		rows = [][]string{{"SETTING", "VALUE", "FROM"}}
		for _, setting := range d.Configs {
			if *all || setting.Source != "DEFAULT_CONFIG" || setting.Name == "millrace.durability" {
				value := "(hidden)"
				if setting.Value != nil {
					value = *setting.Value
				}
				rows = append(rows, []string{setting.Name, value, strings.ToLower(strings.TrimSuffix(setting.Source, "_CONFIG"))})
			}
		}
		if len(rows) == 1 {
			return nil
		}
		fmt.Println()
		return cli.PrintTable(os.Stdout, rows)
	})
	return c
}

func describeTopic(ctx context.Context, cl *client.Cluster, name string) (*topicDescription, error) {
	t, err := cl.FindTopic(ctx, name)
	if err != nil {
		return nil, err
	}
	all, err := cl.Bounds(ctx, name)
	if err != nil {
		return nil, err
	}
	states, err := cl.Newest(ctx).Partitions(ctx, name)
	if err != nil {
		return nil, err
	}
	settings, err := cl.Settings(ctx, client.Resource{Kind: kmsg.ConfigResourceTypeTopic, Name: name})
	if err != nil {
		return nil, err
	}
	d := &topicDescription{Schema: "millrace.topic.describe/v1", Name: name, ID: wire.UUID(t.ID).String(), Internal: t.IsInternal}
	if c := links.CopyOf(ctx, cl, t); c != nil {
		d.Link, d.LinkState = c.Link, c.State
	}
	d.Tiered = slices.ContainsFunc(settings, func(s client.Setting) bool {
		return s.Name == "remote.storage.enable" && strings.EqualFold(strings.TrimSpace(client.OrEmpty(s.Value)), "true")
	})
	var tiers client.Partitions[client.Tier]
	if d.Tiered {
		if tiers, err = cl.Tiers(ctx, all); err != nil {
			return nil, err
		}
	}
	for _, p := range states {
		row := partitionRow{Partition: p.Partition, Leader: p.Leader, LeaderEpoch: p.LeaderEpoch, Replicas: p.Replicas,
			ISR: client.EmptyIfNil(p.ISR), ELR: p.ELR, LastELR: p.LastKnownELR, Start: -1, End: -1}
		b, ok := all[name][p.Partition]
		if !ok {
			b.Err = errors.New("the response has no offsets for it")
		}
		if err := cmp.Or(b.Err, p.Err); err != nil {
			row.Error = err.Error()
		} else {
			row.Start, row.End = b.Start, b.End
		}
		if tier, ok := tiers[name][p.Partition]; ok && tier.Err == nil {
			row.LocalStart, row.BucketEnd = &tier.LocalStart, &tier.BucketEnd
		}
		d.Partitions = append(d.Partitions, row)
	}
	for _, s := range settings {
		d.Configs = append(d.Configs, configRow{s.Name, s.Value, s.Source})
	}
	return d, nil
}

type (
	topicDeletion struct {
		Name       string `json:"name"`
		Found      bool   `json:"found"`
		Partitions int    `json:"partitions"`
		// Records: upper limit: the number of offsets between start and end
		Records int64 `json:"records"`
		// Unknown: partitions without a leader, whose number of records is unknown
		Unknown int    `json:"unknown_partitions,omitempty"`
		Error   string `json:"error,omitempty"`
	}
	topicDeletions struct {
		Schema  string          `json:"schema"`
		Applied bool            `json:"applied"`
		Topics  []topicDeletion `json:"topics"`

		responsive kmsg.Requestor // a leader that has responded, or nil
	}
)

func newDelete() *cobra.Command {
	c := &cobra.Command{
		Use:   "delete NAME... [--yes]",
		Short: "Delete topics with all their records",
		Long: cli.ConsentHelp + `

The cluster refuses to delete a topic with millrace.deletion.protection=true. The plan shows this only if you may read the settings of
the topic, and if one of the leaders responds.`,
		Example: `  millrace topic delete orders
  millrace topic delete orders payments --yes`,
		Args:              cli.Needs("NAME..."),
		ValidArgsFunction: connect.Complete(connect.EveryTopic),
	}
	flags := connect.AddFlags(c, 15*time.Second)
	output := cli.AddOutput(c, "text", "json")
	agreed := cli.AddConsent(c)
	lenient := c.Flags().Bool("if-exists", false, "do not fail if a topic does not exist")
	c.RunE = flags.WithCluster(func(c *cobra.Command, names []string, cl *client.Cluster) error {
		plan, err := planTopicDeletions(c.Context(), cl, names, *lenient)
		if err != nil {
			return err
		}
		return plan.carryOut(c.Context(), cl, *output, agreed, *lenient)
	})
	return c
}

// planTopicDeletions returns the topics to delete, with the size of each.
func planTopicDeletions(ctx context.Context, cl *client.Cluster, names []string, lenient bool) (*topicDeletions, error) {
	topics, err := cl.ListTopicsWithInternal(ctx, names...)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(topics, func(_ string, t kadm.TopicDetail) bool { return errors.Is(t.Err, kerr.UnknownTopicOrPartition) })
	all, err := cl.Bounds(ctx, topics.Names()...)
	if err != nil {
		return nil, err
	}
	plan := &topicDeletions{Schema: "millrace.topic.delete/v1", Topics: []topicDeletion{}}
	for _, name := range names {
		d := topicDeletion{Name: name, Found: topics.Has(name), Partitions: len(topics[name].Partitions)}
		if !d.Found && !lenient {
			return nil, cl.NoSuchTopic(ctx, name)
		}
		for number, b := range all[name] {
			if b.Err != nil {
				d.Unknown++
				continue
			}
			if leader := topics[name].Partitions[number].Leader; leader >= 0 {
				plan.responsive = client.Retrying(cl.Raw.Broker(int(leader)))
			}
			d.Records += max(b.End-b.Start, 0)
		}
		plan.Topics = append(plan.Topics, d)
	}
	return plan, nil
}

// refuseProtected marks the topics that the controller would refuse, so that the plan does not announce
// their deletion. If the settings of a topic cannot be read, the controller alone decides.
func (p *topicDeletions) refuseProtected(ctx context.Context) {
	if p.responsive == nil { // any other broker may be silent, which would delay the plan by timeouts
		return
	}
	var names []string
	for _, t := range p.Topics {
		names = append(names, t.Name)
	}
	protected := client.ProtectedTopics(ctx, p.responsive, names)
	for i, t := range p.Topics {
		if protected[t.Name] {
			p.Topics[i].Error = client.KafkaError(kerr.PolicyViolation, meta.DeletionProtected(t.Name))
		}
	}
}

// carryOut prints the plan, asks for confirmation and deletes the topics.
func (p *topicDeletions) carryOut(ctx context.Context, cl *client.Cluster, output string, agreed *cli.Consent, lenient bool) error {
	if agreed.DryRun || !agreed.Yes {
		p.refuseProtected(ctx)
	}
	var found []string
	for _, t := range p.Topics {
		if t.Error != "" && output != "json" && !agreed.DryRun { // the user decides before the error at the end
			cli.Tell("note: %s is protected from deletion, and will stay", cli.Printable(t.Name))
		}
		if !t.Found || t.Error != "" {
			continue
		}
		found = append(found, t.Name)
		if t.Name == schemas.Topic && output != "json" {
			cli.Tell("warning: a schema registry keeps its schemas in %s; without the topic it gives the ids in existing records to other schemas", t.Name)
		}
		if output == "json" || (agreed.Yes && !agreed.DryRun) {
			continue
		}
		more := ""
		if t.Unknown > 0 {
			more = " and those of " + cli.Counted(t.Unknown, "partition") + " without a leader"
		}
		if _, err := fmt.Printf("would delete %s: %s, up to %s%s\n",
			cli.Printable(t.Name), cli.Counted(t.Partitions, "partition"), cli.Counted(int(t.Records), "record"), more); err != nil {
			return err
		}
	}
	var err error
	if len(found) > 0 {
		var proceed bool
		if proceed, err = agreed.Given(output, "deleted"); proceed {
			err = p.apply(ctx, cl, found, lenient)
		}
	}
	if output == "json" {
		if err := cli.PrintJSON(os.Stdout, p); err != nil {
			return err
		}
	}
	if p.Applied && output != "json" {
		for _, t := range p.Topics {
			if t.Found && t.Error == "" {
				if _, err := fmt.Printf("deleted %s\n", cli.Printable(t.Name)); err != nil {
					return err
				}
			}
		}
	}
	if err != nil {
		return err
	}
	var failed []string
	for _, t := range p.Topics {
		if t.Error != "" {
			failed = append(failed, cli.Printable(t.Name)+": "+t.Error)
		}
	}
	return cli.AllFailures(failed)
}

func (p *topicDeletions) apply(ctx context.Context, cl *client.Cluster, found []string, lenient bool) error {
	deleted, err := cl.DeleteTopics(ctx, found...)
	if err != nil {
		return err
	}
	p.Applied = true
	for i, t := range p.Topics {
		one := deleted[t.Name]
		if one.Err == nil || (lenient && errors.Is(one.Err, kerr.UnknownTopicOrPartition)) {
			continue
		}
		p.Topics[i].Error = client.KafkaError(one.Err, one.ErrMessage)
	}
	return nil
}
