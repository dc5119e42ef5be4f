package connect

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/groupinfo"
	"github.com/millrace/millrace/internal/config"
)

// patience is the time limit of a completion. The user waits for it after pressing Tab.
const patience = time.Second

// WordSource returns the words for a completion from a cluster. args are the arguments before the
// word.
type WordSource func(ctx context.Context, cl *client.Cluster, args []string, word string) []string

// Complete completes words that are not among the arguments yet.
func Complete(from WordSource) cobra.CompletionFunc {
	return func(c *cobra.Command, args []string, word string) ([]string, cobra.ShellCompDirective) {
		words := ask(c, from, args, word)
		words = slices.DeleteFunc(words, func(w string) bool { return slices.Contains(args, w) })
		directive := cobra.ShellCompDirectiveNoFileComp
		if len(words) > 0 && !slices.ContainsFunc(words, func(w string) bool { return !strings.HasSuffix(w, "=") && !strings.HasSuffix(w, "/") }) {
			directive |= cobra.ShellCompDirectiveNoSpace
		}
		return words, directive
	}
}

// CompleteFirst completes only the first argument.
func CompleteFirst(from WordSource) cobra.CompletionFunc {
	return func(c *cobra.Command, args []string, word string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return Complete(from)(c, args, word)
	}
}

// ask returns the completions from the cluster. It returns none after an error, because a
// completion cannot print messages.
func ask(c *cobra.Command, from WordSource, args []string, word string) []string {
	if cli.FlagsFromEnvironment(c) != nil {
		return nil
	}
	brokers, err := c.Flags().GetStringSlice("brokers")
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	flags := Flags{Brokers: brokers, BrokersFlag: c.Flags().Lookup("brokers"), Timeout: patience, Security: securityOf(c)}
	cl, err := flags.Dial(ctx)
	if err != nil {
		return nil
	}
	defer cl.Close()
	return slices.DeleteFunc(from(ctx, cl, args, word), func(w string) bool { return !strings.HasPrefix(w, word) })
}

// EveryTopic is the WordSource for the names of topics.
func EveryTopic(ctx context.Context, cl *client.Cluster, _ []string, _ string) []string {
	topics, err := cl.ListTopics(ctx)
	if err != nil {
		return nil
	}
	return topics.Names()
}

// EveryBroker is the WordSource for the ids of brokers.
func EveryBroker(ctx context.Context, cl *client.Cluster, _ []string, _ string) []string {
	ids, _ := cl.BrokerIDs(ctx) // after an error the list is empty
	return ids
}

// EveryNode is the WordSource for the ids of the running brokers and of the members of the quorum.
func EveryNode(ctx context.Context, cl *client.Cluster, args []string, word string) []string {
	ids := EveryBroker(ctx, cl, args, word)
	if q, _ := cl.Quorum(ctx); q != nil { // without it the list has only brokers
		for _, m := range slices.Concat(q.Voters, q.Observers) {
			if id := fmt.Sprint(m.ID); m.ID >= 0 && !slices.Contains(ids, id) {
				ids = append(ids, id)
			}
		}
	}
	return ids
}

// TopicSettings completes the names of topic settings with a suffix. It uses the settings that
// Millrace knows, because the topic may not exist yet.
func TopicSettings(suffix string) cobra.CompletionFunc {
	return func(_ *cobra.Command, _ []string, word string) (words []string, _ cobra.ShellCompDirective) {
		for _, s := range config.Topic {
			if strings.HasPrefix(s.Name, word) {
				words = append(words, s.Name+suffix+"\t"+s.Doc)
			}
		}
		if suffix == "" {
			return words, cobra.ShellCompDirectiveNoFileComp
		}
		return words, cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
	}
}

// EveryGroup is the WordSource for the names of groups.
func EveryGroup(ctx context.Context, cl *client.Cluster, _ []string, _ string) []string {
	groups, err := groupinfo.List(ctx, cl)
	if err != nil {
		return nil
	}
	var names []string
	for _, g := range groups {
		names = append(names, g.Name)
	}
	return names
}
