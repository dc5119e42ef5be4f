package configcmd

import (
	"context"
	"strings"

	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
)

// resourceThenSettings completes a resource, and then the settings of that resource with a suffix.
func resourceThenSettings(suffix string) connect.WordSource {
	return func(ctx context.Context, cl *client.Cluster, args []string, word string) []string {
		if len(args) == 0 {
			return everyResource(ctx, cl, args, word)
		}
		if strings.Contains(word, "=") {
			return nil
		}
		r, err := client.ParseResource(args[0])
		if err != nil {
			return nil
		}
		settings, err := cl.Settings(ctx, r)
		if err != nil {
			return nil
		}
		var words []string
		for _, s := range settings {
			if suffix == "" || !s.ReadOnly {
				words = append(words, s.Name+suffix)
			}
		}
		return words
	}
}

func everyResource(ctx context.Context, cl *client.Cluster, args []string, word string) []string {
	kind, _, slash := strings.Cut(word, "/")
	if !slash {
		return []string{"topic/", "broker/", "brokers", "group/"}
	}
	var names, words []string
	switch kind {
	case "topic":
		names = connect.EveryTopic(ctx, cl, args, word)
	case "group":
		names = connect.EveryGroup(ctx, cl, args, word)
	case "broker", "broker-logger":
		names = connect.EveryBroker(ctx, cl, args, word)
	}
	for _, name := range names {
		words = append(words, kind+"/"+name)
	}
	return words
}
