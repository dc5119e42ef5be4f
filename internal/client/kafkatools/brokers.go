package kafkatools

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/wire"
)

func clusterProgram() *program {
	const usage = "cluster-id --bootstrap-server HOST:PORT [--command-config FILE]"
	plan := func(a *arguments) (work, error) {
		if !slices.Equal(a.words, []string{"cluster-id"}) {
			return nil, usageError("the only command is cluster-id")
		}
		a.words = nil
		for short, long := range map[string]string{"b": "bootstrap-server", "c": "command-config", "config": "command-config"} {
			if a.has(short) {
				a.values[long] = a.values[short]
			}
		}
		return printClusterID, nil
	}
	return &program{command: "millrace cluster", usage: usage, flags: map[string]bool{"b": true, "c": true, "config": true}, waits: true, plan: plan}
}

func printClusterID(ctx context.Context, cl *client.Cluster, out io.Writer) error {
	cluster, err := describeCluster(ctx, cl)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(out, "Cluster ID: %s\n", client.OrEmpty(cluster.ClusterID))
	return err
}

func versionsProgram() *program {
	return &program{
		command: "millrace healthcheck",
		usage:   "--bootstrap-server HOST:PORT [--command-config FILE]",
		plan:    func(*arguments) (work, error) { return printVersions, nil },
	}
}

// versionsTimeout limits the wait for one broker. Kafka's program waits as long.
const versionsTimeout = 5 * time.Second

// printVersions prints the APIs of each broker. As in Kafka, a broker that does not respond gets a
// line with the error, and the program succeeds.
func printVersions(ctx context.Context, cl *client.Cluster, out io.Writer) error {
	cluster, err := describeCluster(ctx, cl)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, versionsTimeout)
	defer cancel()
	slices.SortFunc(cluster.Brokers, func(a, b kmsg.MetadataResponseBroker) int { return cmp.Compare(a.NodeID, b.NodeID) })
	texts := make([]string, len(cluster.Brokers))
	var requests sync.WaitGroup
	for i, b := range cluster.Brokers {
		requests.Go(func() {
			texts[i] = fmt.Sprintf("%s:%d (id: %d rack: %s isFenced: false) -> %s\n",
				b.Host, b.Port, b.NodeID, cmp.Or(client.OrEmpty(b.Rack), "null"), versionsOf(ctx, cl.Raw.Broker(int(b.NodeID))))
		})
	}
	requests.Wait()
	_, err = io.WriteString(out, strings.Join(texts, ""))
	return err
}

func versionsOf(ctx context.Context, broker kmsg.Requestor) string {
	request := kmsg.NewPtrApiVersionsRequest()
	request.ClientSoftwareName, request.ClientSoftwareVersion = "millrace-cli", "1"
	response, err := request.RequestWith(ctx, broker)
	if err == nil {
		err = kerr.ErrorForCode(response.ErrorCode)
	}
	if err != nil {
		return "ERROR: " + err.Error()
	}
	var lines []string
	for _, api := range wire.APIs {
		text := "UNSUPPORTED"
		if at := slices.IndexFunc(response.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey == api.Key }); at >= 0 {
			text = versionRange(api, response.ApiKeys[at])
		}
		lines = append(lines, fmt.Sprintf("\t%s(%d): %s", api.Name, api.Key, text))
	}
	return "(\n" + strings.Join(lines, ",\n") + "\n)"
}

// versionRange shows the versions of a broker, and the newest one that a client of Kafka 4.4 has, too.
func versionRange(api wire.API, offered kmsg.ApiVersionsResponseApiKey) string {
	text := fmt.Sprint(offered.MinVersion)
	if offered.MaxVersion != offered.MinVersion {
		text += fmt.Sprint(" to ", offered.MaxVersion)
	}
	switch {
	case offered.MinVersion > api.Max:
		return text + " [unusable: node too new]"
	case offered.MaxVersion < api.Served:
		return text + " [unusable: node too old]"
	}
	return fmt.Sprintf("%s [usable: %d]", text, min(offered.MaxVersion, api.Max))
}
