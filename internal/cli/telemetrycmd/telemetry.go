// Package telemetrycmd has the command telemetry, which switches client telemetry on and off, and
// shows its results.
package telemetrycmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/javaregexp"
	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/node/diagnosis"
	"github.com/millrace/millrace/internal/node/observe"
)

// New returns the command telemetry.
func New() *cobra.Command {
	return cli.Family(&cobra.Command{
		Use:   "telemetry",
		Short: "Find out whether a client, the network or a broker is slow",
		Example: `  millrace telemetry on
  millrace telemetry status
  millrace telemetry off`,
	}, newOn(), newOff(), newStatus())
}

func newOn() *cobra.Command {
	c := &cobra.Command{
		Use:   "on [--interval 10s] [--match NAME=EXPRESSION...]",
		Short: "Ask clients to push their latency, queue time, batch size, retries and polls",
		Long: `The command creates the subscription "` + diagnosis.SubscriptionName +
			`" (KIP-714), or replaces it. The results are in millrace telemetry status,
millrace top, the console and /metrics.

Brokers offer telemetry only while a subscription exists. So restart Java and franz-go clients that ran before the first one.
librdkafka begins at its next connection.

--match limits the clients. NAME is client_id, client_instance_id, client_software_name, client_software_version,
client_source_address or client_source_port. The regular expression must match the whole value, and a client must meet all conditions.`,
		Example: `  millrace telemetry on
  millrace telemetry on --interval 30s --match 'client_id=billing-.*'`,
		Args: cli.Needs(),
	}
	flags, output := connect.AddFlags(c, 15*time.Second), cli.AddOutput(c, "text", "json")
	var interval time.Duration
	cli.AddDuration(c, &interval, "interval", 10*time.Second, "time between two pushes of a client, from 100ms to 1h")
	match := c.Flags().StringArray("match", nil, "only clients with this property, as NAME=EXPRESSION; repeatable")
	cli.CompleteNoFiles(c, "match")
	c.RunE = func(c *cobra.Command, _ []string) error {
		values, err := settingsOf(interval, *match)
		if err != nil {
			return cli.Usage(c, err)
		}
		cl, err := flags.Dial(c.Context())
		if err != nil {
			return err
		}
		defer cl.Close()
		if err := change(c.Context(), cl, values); err != nil {
			return err
		}
		observer := cl.Observer()
		defer observer.Close()
		if _, err := observer.Ask(c.Context(), observe.Query{}); errors.Is(err, client.ErrNoReports) {
			cli.Tell("note: the brokers do not run Millrace; Kafka takes pushes only with a plug-in, which decides where they go")
		}
		cli.Tell("note: if no subscription existed before, restart running Java and franz-go clients; librdkafka begins at its next connection")
		if *output == "json" {
			return cli.PrintJSON(os.Stdout, changeDocument{"millrace.telemetry.on/v1", diagnosis.SubscriptionName, true})
		}
		clients := "clients"
		if len(*match) > 0 {
			clients += " with " + cli.Printable(strings.Join(*match, " and "))
		}
		return cli.PrintLine(fmt.Sprintf("telemetry is on: %s push every %s; millrace telemetry status shows the results", clients, text.Duration(interval)))
	}
	return c
}

// settingsOf returns the settings of the ready-made subscription.
func settingsOf(interval time.Duration, match []string) (map[string]*string, error) {
	if interval < config.LeastPushInterval || interval > config.MostPushInterval {
		return nil, fmt.Errorf("--interval %s: it must be from 100ms to 1h", interval)
	}
	var names []string
	for _, condition := range match {
		name, _, _ := strings.Cut(condition, "=")
		_, err := config.ParseSubscription(map[string]string{"match": condition})
		switch name = strings.TrimSpace(name); {
		case strings.Contains(condition, ","):
			return nil, fmt.Errorf(`--match %q: a condition cannot contain a comma; write \x2c for one, and --match for each condition`, condition)
		case err != nil:
			return nil, fmt.Errorf("--match %q: %s; expected NAME=EXPRESSION, such as client_id=billing-.*", condition, whyRefused(condition, err))
		case name == "":
			return nil, errors.New("--match is empty; expected NAME=EXPRESSION, such as client_id=billing-.*")
		case slices.Contains(names, name):
			return nil, fmt.Errorf("--match names %s twice, and only the last one would count; write %[1]s=A|B", name)
		}
		names = append(names, name)
	}
	intervalMs := strconv.FormatInt(interval.Milliseconds(), 10)
	values := map[string]*string{"metrics": new(diagnosis.SubscriptionMetrics), "interval.ms": &intervalMs, "match": nil}
	if len(match) > 0 {
		values["match"] = new(strings.Join(match, ","))
	}
	return values, nil
}

// whyRefused explains why config.ParseSubscription has refused a condition. Its error has Kafka's
// wording, which names no cause.
func whyRefused(condition string, refusal error) string {
	name, expression, hasName := strings.Cut(condition, "=")
	_, nameErr := config.ParseSubscription(map[string]string{"match": name + "=x"})
	_, expressionErr := javaregexp.Translate(strings.TrimSpace(expression))
	switch {
	case !hasName:
		return "the = is missing"
	case nameErr != nil:
		return fmt.Sprintf("%q is not a property of a client", name)
	case expression == "":
		return "the expression is empty"
	case expressionErr != nil:
		return expressionErr.Error() + " (the syntax is that of Java, without look-around and back references)"
	case strings.Contains(expression, "="):
		return `an expression cannot contain =; write \x3d for it`
	}
	return refusal.Error()
}

type changeDocument struct {
	Schema       string `json:"schema"`
	Subscription string `json:"subscription"`
	On           bool   `json:"on"`
}

func newOff() *cobra.Command {
	c := &cobra.Command{
		Use:   "off",
		Short: "Delete the subscription that telemetry on has created",
		Long: `Other subscriptions stay; kafka-client-metrics.sh --delete deletes them. With the last subscription the brokers forget all values.
After the next millrace telemetry on, clients that have pushed before begin again within five minutes. A Java client that has
reconnected in between needs a restart.`,
		Example: `  millrace telemetry off
  millrace telemetry off -b broker1:9092 -o json`,
		Args: cli.Needs(),
	}
	flags, output := connect.AddFlags(c, 15*time.Second), cli.AddOutput(c, "text", "json")
	c.RunE = func(c *cobra.Command, _ []string) error {
		cl, err := flags.Dial(c.Context())
		if err != nil {
			return err
		}
		defer cl.Close()
		if err := change(c.Context(), cl, map[string]*string{"metrics": nil, "interval.ms": nil, "match": nil}); err != nil {
			return err
		}
		if *output == "json" {
			return cli.PrintJSON(os.Stdout, changeDocument{"millrace.telemetry.off/v1", diagnosis.SubscriptionName, false})
		}
		line := fmt.Sprintf("the subscription %s is off", diagnosis.SubscriptionName)
		// The list only adds to the result, and may need a right that the user lacks.
		others, _ := subscriptionNames(c.Context(), cl.Raw)
		if others = slices.DeleteFunc(others, func(name string) bool { return name == diagnosis.SubscriptionName }); len(others) > 0 {
			line += "; clients still push for " + cli.Printable(strings.Join(others, ", "))
		}
		return cli.PrintLine(line)
	}
	return c
}

func subscriptionResource(name string) client.Resource {
	return client.Resource{Kind: kmsg.ConfigResourceTypeClientMetrics, Name: name}
}

// change sets the settings of the ready-made subscription, and deletes those that are nil.
func change(ctx context.Context, cl *client.Cluster, values map[string]*string) error {
	r, request := subscriptionResource(diagnosis.SubscriptionName), kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources = append(request.Resources, client.SettingsChange(r, values))
	response, err := request.RequestWith(ctx, cl.Raw)
	if err != nil {
		return err
	}
	if len(response.Resources) != 1 {
		return fmt.Errorf("%s: the response of the broker does not contain it", r)
	}
	result := response.Resources[0]
	if err = kerr.ErrorForCode(result.ErrorCode); err == nil {
		return nil
	}
	if err == kerr.UnsupportedVersion || strings.HasPrefix(client.OrEmpty(result.ErrorMessage), "Unknown resource type") {
		return cli.NewFailure(cli.ExitFailed, "unsupported", "the cluster has nodes without client telemetry", "upgrade all nodes to Millrace 0.4.0 or later")
	}
	return cl.ResourceError(ctx, r, err, result.ErrorMessage)
}
