package groupcmd

import (
	"cmp"
	"context"
	"errors"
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
	"github.com/millrace/millrace/internal/client/groupinfo"
)

type (
	groupDeletion struct {
		Name    string                   `json:"name"`
		Found   bool                     `json:"found"`
		State   string                   `json:"state,omitempty"`
		Offsets []client.TopicPartitions `json:"offsets"` // partitions whose committed offsets are deleted
		Error   string                   `json:"error,omitempty"`
		share   bool
	}
	groupDeletions struct {
		Schema  string          `json:"schema"`
		Applied bool            `json:"applied"`
		Groups  []groupDeletion `json:"groups"`
	}
)

func newDelete() *cobra.Command {
	c := &cobra.Command{
		Use:   "delete GROUP... [--topic TOPIC[:PARTITION,...]]... [--yes]",
		Short: "Delete groups with their committed offsets, or only the offsets of some topics",
		Long: `A group can be deleted when it has no members. With --topic the command deletes only the committed offsets of those topics, and
keeps the group. The broker allows that if no member is subscribed to the topics. A share group must have no members for that,
and loses its state of whole topics. The internal topics of a streams group are not deleted.

` + cli.ConsentHelp,
		Example: `  millrace group delete payment
  millrace group delete payment inventory --yes
  millrace group delete payment --topic orders-old --yes`,
		Args:              cli.Needs("GROUP..."),
		ValidArgsFunction: connect.Complete(connect.EveryGroup),
	}
	flags := connect.AddFlags(c, 15*time.Second)
	output := cli.AddOutput(c, "text", "json")
	topics := connect.AddTopicFilter(c)
	agreed := cli.AddConsent(c)
	lenient := c.Flags().Bool("if-exists", false, "do not fail if a group does not exist")
	c.RunE = func(c *cobra.Command, names []string) error {
		chosen, err := topics.Parse(c)
		if err != nil {
			return err
		}
		cl, err := flags.Dial(c.Context())
		if err != nil {
			return err
		}
		defer cl.Close()
		plan, err := planGroupDeletions(c.Context(), cl, names, chosen, *lenient)
		if err != nil {
			return err
		}
		return plan.carryOut(c.Context(), cl, *output, agreed, chosen != nil)
	}
	return c
}

func planGroupDeletions(ctx context.Context, cl *client.Cluster, names []string, chosen client.Selection, lenient bool) (*groupDeletions, error) {
	plan := &groupDeletions{Schema: "millrace.group.delete/v1", Groups: []groupDeletion{}}
	for _, name := range names {
		groups, _, err := groupinfo.Describe(ctx, cl, name)
		if client.Is(err, client.UnknownGroup) && lenient {
			plan.Groups = append(plan.Groups, groupDeletion{Name: name, Offsets: []client.TopicPartitions{}})
			continue
		}
		if err != nil {
			return nil, err
		}
		share := groups[0].Type == groupinfo.Share
		if chosen == nil {
			err = checkIdle(groups[0], "deleted")
		} else if share {
			err = cmp.Or(checkWholeTopics(name, chosen), checkIdle(groups[0], "changed"))
		}
		if err != nil {
			return nil, err
		}
		committed, err := groupinfo.Positions(ctx, cl, groups[0].Summary)
		if err != nil {
			return nil, err
		}
		goes := kadm.TopicsSet{}
		for topic, ofTopic := range committed {
			for partition := range ofTopic {
				if chosen.Has(topic, partition) {
					goes.Add(topic, partition)
				}
			}
		}
		if chosen != nil && len(goes) == 0 && !lenient {
			return nil, cli.NewFailure(cli.ExitFailed, "no_committed_offset", fmt.Sprintf("group %q has no committed offset in the topics of --topic", name),
				"millrace group lag shows its committed offsets")
		}
		plan.Groups = append(plan.Groups, groupDeletion{Name: name, Found: true, State: groups[0].State, Offsets: client.PartitionsByTopic(goes), share: share})
	}
	return plan, nil
}

// checkWholeTopics refuses single partitions, because the request for share groups names topics.
func checkWholeTopics(group string, chosen client.Selection) error {
	for _, topic := range chosen.Names() {
		if chosen[topic] != nil {
			return cli.NewFailure(cli.ExitFailed,
				"wrong_group_type", fmt.Sprintf("%q is a share group, which can only lose the offsets of whole topics", group),
				"use --topic "+cli.Printable(topic)+" without partitions, or move the partitions with millrace group seek")
		}
	}
	return nil
}

// carryOut prints the plan, asks for confirmation, and deletes the groups or only their offsets.
func (p *groupDeletions) carryOut(ctx context.Context, cl *client.Cluster, output string, agreed *cli.Consent, onlyOffsets bool) error {
	var found []string
	for _, g := range p.Groups {
		if !g.Found {
			continue
		}
		found = append(found, g.Name)
		if output == "json" || (agreed.Yes && !agreed.DryRun) {
			continue
		}
		what := fmt.Sprintf("would delete %s: %s, ", cli.Printable(g.Name), g.State)
		if onlyOffsets {
			what = fmt.Sprintf("would delete of %s: ", cli.Printable(g.Name))
		}
		if _, err := fmt.Println(what + g.offsets()); err != nil {
			return err
		}
	}
	var err error
	if len(found) > 0 {
		var proceed bool
		if proceed, err = agreed.Given(output, "deleted"); proceed {
			err = p.apply(ctx, cl, found, onlyOffsets)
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
				did = fmt.Sprintf("deleted of %s: %s", cli.Printable(g.Name), g.offsets())
			}
			if _, err := fmt.Println(did); err != nil {
				return err
			}
		}
	}
	return err
}

func (g *groupDeletion) offsets() string {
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

func (g *groupDeletion) deleteOffsets(ctx context.Context, cl *client.Cluster) error {
	set := kadm.TopicsSet{}
	for _, t := range g.Offsets {
		set.Add(t.Topic, t.Partitions...)
	}
	if len(set) == 0 {
		return nil
	}
	if g.share {
		response, err := cl.DeleteShareGroupOffsets(ctx, g.Name, set.Topics()...)
		return cmp.Or(err, response.Error())
	}
	response, err := cl.DeleteOffsets(ctx, g.Name, set)
	return cmp.Or(err, response.Error())
}

func (p *groupDeletions) apply(ctx context.Context, cl *client.Cluster, found []string, onlyOffsets bool) error {
	p.Applied = true
	errs := map[string]error{}
	if onlyOffsets {
		for _, g := range p.Groups {
			errs[g.Name] = g.deleteOffsets(ctx, cl)
		}
	} else {
		response, err := cl.DeleteGroups(ctx, found...)
		if err != nil && !client.IsPartial(err) {
			return err
		}
		for _, name := range found {
			one, ok := response[name]
			if !ok {
				one.Err = errors.New("the response of the broker does not contain it")
			}
			errs[name] = one.Err
		}
	}
	var failed []string
	for i, g := range p.Groups {
		if err := errs[g.Name]; err != nil {
			p.Groups[i].Error = client.KafkaError(err, "")
			if errors.Is(err, kerr.NonEmptyGroup) {
				p.Groups[i].Error = client.KafkaError(err, "a member has joined meanwhile")
			}
			failed = append(failed, cli.Printable(g.Name)+": "+p.Groups[i].Error)
		}
	}
	return cli.AllFailures(failed)
}
