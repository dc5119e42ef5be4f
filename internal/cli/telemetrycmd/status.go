package telemetrycmd

import (
	"cmp"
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

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/node/diagnosis"
	"github.com/millrace/millrace/internal/node/observe"
)

func newStatus() *cobra.Command {
	c := &cobra.Command{
		Use:   "status",
		Short: "Show the subscriptions, and for each client where its time goes",
		Long: `All values are means, and a dash is a value that is missing. The slowest client is first.

  QUEUE    wait of a batch in the producer; Java includes linger.ms, librdkafka does not
  LATENCY  time of a request as the client sees it, for its slowest broker
  BROKER   time of these requests in that broker
  NET      the rest of LATENCY, without the wait of a fetch for records
  BATCH    bytes of a batch
  RETRY    records per second that are sent again
  POLLS    time between two polls of a consumer
  VERDICT  client, network or broker; none if no part takes 10 ms; unknown if missing values leave it open`,
		Example: `  millrace telemetry status
  millrace telemetry status -o json | jq '.clients[] | select(.verdict == "network")'`,
		Args: cli.Needs(),
	}
	flags, output := connect.AddFlags(c, 15*time.Second), cli.AddOutput(c, "table", "json")
	c.RunE = func(c *cobra.Command, _ []string) error {
		cl, err := flags.Dial(c.Context())
		if err != nil {
			return err
		}
		defer cl.Close()
		d, err := readStatus(c.Context(), cl)
		if err != nil {
			return err
		}
		if *output == "json" {
			return cli.PrintJSON(os.Stdout, d)
		}
		return d.print()
	}
	return c
}

type statusDocument struct {
	Schema string `json:"schema"`
	// Subscriptions is null if the user may not list them.
	Subscriptions []subscription  `json:"subscriptions"`
	Clients       []diagnosis.Row `json:"clients"`
	Notes         []string        `json:"notes"`
}

type subscription struct {
	Name       string   `json:"name"`
	IntervalMs int64    `json:"interval_ms"`
	Match      []string `json:"match"`
	Metrics    []string `json:"metrics"`
}

// mistakes returns a note for each setting that the brokers accept, as Kafka does, although it
// selects no metric.
func (s *subscription) mistakes() (notes []string) {
	if len(s.Metrics) == 0 {
		notes = append(notes, fmt.Sprintf("the subscription %q asks for no metric; set its metrics to prefixes of names, or to *", s.Name))
	}
	for _, prefix := range s.Metrics {
		if prefix != "*" && strings.Contains(prefix, "*") {
			notes = append(notes, fmt.Sprintf("%q in the subscription %q matches no metric; write a prefix without *", prefix, s.Name))
		} else if strings.HasPrefix(prefix, "producer.") || strings.HasPrefix(prefix, "consumer.") {
			notes = append(notes, fmt.Sprintf("%q in the subscription %q matches no standard metric; their names begin with org.apache.kafka.", prefix, s.Name))
		}
	}
	return notes
}

func readStatus(ctx context.Context, cl *client.Cluster) (*statusDocument, error) {
	d := &statusDocument{Schema: "millrace.telemetry.status/v1", Clients: []diagnosis.Row{}, Notes: []string{}}
	observer := cl.Observer()
	defer observer.Close()
	report, err := observer.Ask(ctx, observe.Query{Telemetry: true})
	if err != nil && !errors.Is(err, client.ErrNoReports) {
		return nil, err
	}
	var denied error
	if d.Subscriptions, denied = readSubscriptions(ctx, cl, observer.Broker()); denied != nil && !client.Classify(denied).Denied() {
		return nil, denied
	}
	for _, s := range d.Subscriptions {
		d.Notes = append(d.Notes, s.mistakes()...)
	}
	switch {
	case err != nil && denied == nil:
		d.Notes = append(d.Notes, "clients cannot be shown: "+client.ErrNoReports.Error())
		return d, nil
	case err != nil:
		return nil, denied
	case denied != nil:
		d.Notes = append(d.Notes, "you may not describe the settings of the cluster, so the subscriptions are missing")
	}
	d.Clients, d.Notes = append(d.Clients, report.Telemetry...), append(d.Notes, client.ReportGaps(report)...)
	switch {
	case !report.Subscribed && len(d.Subscriptions) == 0:
		d.Notes = append(d.Notes, "telemetry is off; millrace telemetry on switches it on")
	case !slices.ContainsFunc(d.Clients, func(r diagnosis.Row) bool { return r.Push != nil }):
		d.Notes = append(d.Notes, "no client has pushed yet; restart Java and franz-go clients that ran before the first subscription")
		if slices.ContainsFunc(d.Subscriptions, func(s subscription) bool { return len(s.Match) > 0 }) {
			d.Notes = append(d.Notes, "an expression of match must cover the whole value, as client_id=billing-.* does for billing-1")
		}
	}
	return d, nil
}

// subscriptionNames returns the sorted names. Brokers that cannot list subscriptions have none.
func subscriptionNames(ctx context.Context, broker kmsg.Requestor) (names []string, err error) {
	askVersions := kmsg.NewPtrApiVersionsRequest()
	askVersions.ClientSoftwareName, askVersions.ClientSoftwareVersion = "millrace", "0" // brokers refuse empty ones
	versions, err := askVersions.RequestWith(ctx, broker)
	if err == nil {
		err = kerr.ErrorForCode(versions.ErrorCode)
	}
	request := kmsg.NewPtrListConfigResourcesRequest()
	if err != nil || !slices.ContainsFunc(versions.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey == request.Key() }) {
		return nil, err
	}
	request.ResourceTypes = []int8{int8(kmsg.ConfigResourceTypeClientMetrics)}
	response, err := request.RequestWith(ctx, broker)
	if err != nil {
		return nil, err
	}
	for _, r := range response.ConfigResources {
		names = append(names, r.Name)
	}
	slices.Sort(names)
	return names, kerr.ErrorForCode(response.ErrorCode)
}

func readSubscriptions(ctx context.Context, cl *client.Cluster, broker kmsg.Requestor) ([]subscription, error) {
	names, err := subscriptionNames(ctx, broker)
	if err != nil {
		return nil, err
	}
	all := []subscription{}
	for _, name := range names {
		settings, err := cl.SettingsFrom(ctx, broker, subscriptionResource(name))
		if err != nil {
			return nil, err
		}
		values := map[string]string{}
		for _, s := range settings {
			values[s.Name] = client.OrEmpty(s.Value)
		}
		list := func(name string) []string {
			return client.EmptyIfNil(strings.FieldsFunc(values[name], func(r rune) bool { return r == ',' }))
		}
		interval, _ := strconv.ParseInt(values["interval.ms"], 10, 64) // the broker has checked it
		all = append(all, subscription{name, interval, list("match"), list("metrics")})
	}
	return all, nil
}

func (d *statusDocument) print() error {
	subscriptions := [][]string{{"SUBSCRIPTION", "INTERVAL", "CLIENTS", "METRICS"}}
	clients := [][]string{append([]string{"CLIENT", "HOST", "ROLE"}, diagnosis.Headings()...)}
	for _, s := range d.Subscriptions {
		metrics := cmp.Or(strings.Join(s.Metrics, ","), "none")
		if metrics == diagnosis.SubscriptionMetrics {
			metrics = "the ready-made list"
		}
		subscriptions = append(subscriptions,
			[]string{s.Name, text.Duration(time.Duration(s.IntervalMs) * time.Millisecond), cmp.Or(strings.Join(s.Match, ","), "all"), metrics})
	}
	var sentences []string
	for _, r := range d.Clients {
		clients = append(clients, append([]string{cmp.Or(r.ID, "-"), r.Host, r.Role}, diagnosis.Cells(&r)...))
		if r.Cause.Slow() {
			sentences = append(sentences, cli.Printable(cmp.Or(r.ID, r.Host))+": "+cli.Printable(r.Sentence))
		}
	}
	if len(d.Subscriptions) > 0 {
		if err := cli.PrintTable(os.Stdout, subscriptions); err != nil {
			return err
		}
	}
	if len(d.Subscriptions) > 0 && len(d.Clients) > 0 {
		fmt.Println()
	}
	if len(d.Clients) > 0 {
		if err := cli.PrintTable(os.Stdout, clients); err != nil {
			return err
		}
	}
	if len(sentences) > 0 {
		fmt.Println()
	}
	for _, s := range sentences {
		if err := cli.PrintLine(s); err != nil {
			return err
		}
	}
	for _, note := range d.Notes {
		cli.Tell("note: %s", note)
	}
	return nil
}
