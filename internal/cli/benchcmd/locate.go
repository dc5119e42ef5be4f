package benchcmd

import (
	"context"
	"net"
	"slices"
	"strconv"
	"sync"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/host"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
)

// locate checks that the brokers respond. Unless the user has named processes or metrics, it finds
// the process of each broker on this machine, and the metrics of each Millrace on another one.
func locate(ctx context.Context, f *connect.Flags, t *bench.Target) error {
	cl, err := f.Dial(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	for _, url := range t.Metrics {
		if _, err := host.Scrape(ctx, url); err != nil {
			return cli.NewFailure(cli.ExitFailed, "no_metrics", "--"+err.Error(),
				"give the URL of metrics in the format of Prometheus, such as http://HOST:9644/metrics")
		}
	}
	all, err := client.RetryUntilReady(ctx, cl, func(ctx context.Context) (kadm.BrokerDetails, error) { return cl.ListBrokers(ctx) })
	if err != nil {
		return err
	}
	t.Nodes, t.Addresses = len(all), map[string]string{}
	if len(t.Pids)+len(t.Metrics) > 0 {
		return nil
	}
	urls := make([]string, len(all))
	var finding sync.WaitGroup
	for i, b := range all {
		if pid, ok := host.Listening(addressOf(b)); !ok {
			finding.Go(func() { urls[i] = metricsOf(ctx, cl.Client, b, f) })
		} else if !slices.Contains(t.Pids, pid) {
			t.Pids, t.Addresses[strconv.Itoa(pid)] = append(t.Pids, pid), addressOf(b)
		}
	}
	finding.Wait()
	for i, url := range urls {
		if url != "" && t.Addresses[url] == "" {
			t.Metrics, t.Addresses[url] = append(t.Metrics, url), addressOf(all[i])
		}
	}
	switch n := len(t.Addresses); {
	case n == 0:
		cli.Tell("note: found no process of %s on this machine, so the resource usage of the broker is not measured; --metrics URL reads it from its metrics",
			t.Brokers[0])
	case n < len(all):
		cli.Tell("note: the resource usage of %d of %d brokers is measured; --metrics URL for each broker reads it from their metrics", n, len(all))
	}
	return nil
}

func addressOf(b kadm.BrokerDetail) string {
	return net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
}

// metricsOf returns the URL of the metrics of a Millrace if this machine can read them, and else
// "". It connects only to the host of that broker.
func metricsOf(ctx context.Context, admin *kadm.Client, b kadm.BrokerDetail, f *connect.Flags) string {
	ctx, cancel := context.WithTimeout(ctx, f.Timeout)
	defer cancel()
	configs, err := admin.DescribeBrokerConfigs(ctx, b.NodeID)
	if err != nil || len(configs) == 0 {
		return ""
	}
	at := slices.IndexFunc(configs[0].Configs, func(c kadm.Config) bool { return c.Key == "millrace.admin.listener" })
	if at < 0 {
		return ""
	}
	// With a port that is forwarded to this machine, the same port here may be that of another
	// broker.
	local := func(name string) bool { return name == "localhost" || net.ParseIP(name).IsLoopback() }
	bound, port, err := net.SplitHostPort(configs[0].Configs[at].MaybeValue())
	if err != nil || port == "0" || local(bound) || local(b.Host) {
		return ""
	}
	url := "http://" + net.JoinHostPort(b.Host, port) + "/metrics"
	if _, err := host.Scrape(ctx, url); err != nil {
		return ""
	}
	return url
}
