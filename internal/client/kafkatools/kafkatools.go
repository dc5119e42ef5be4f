// Package kafkatools has those programs of Apache Kafka that the health checks and init containers
// of Compose files call. They take the flags of Kafka 4.4, and give its output and exit codes. The
// queries are those of the package client, which the commands of millrace use, too.
package kafkatools

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/config"
)

// Connection says to which cluster a program connects.
type Connection struct {
	Brokers []string
	File    string // value of --command-config; may be empty
	Waits   bool   // the program waits for a broker that does not listen yet
}

// Options connect a program to its process.
type Options struct {
	Dial           func(context.Context, Connection) (*client.Cluster, error)
	Version        string // version of Millrace
	Stdout, Stderr io.Writer
}

// program is one of Kafka's programs.
type program struct {
	command string // the command of millrace that has all that the program lacks
	usage   string
	flags   map[string]bool   // true if the flag takes a value
	hints   map[string]string // remedies for flags that only Kafka's program has
	failure string            // precedes an error on the standard output; "": errors go to stderr
	waits   bool              // see Connection
	// plan checks the arguments, and returns the work for the cluster.
	plan func(a *arguments) (work, error)
}

type work func(ctx context.Context, cl *client.Cluster, out io.Writer) error

func programOf(name string) *program {
	switch name {
	case "kafka-topics":
		return topicsProgram()
	case "kafka-broker-api-versions":
		return versionsProgram()
	case "kafka-cluster":
		return clusterProgram()
	}
	return nil
}

// Has reports whether Run knows a program. The name is without .sh.
func Has(name string) bool { return programOf(name) != nil }

// Run runs a program for which Has is true, and returns its exit code. As in Kafka, each failure
// has the code 1.
func Run(ctx context.Context, name string, args []string, o Options) int {
	p, out := programOf(name), bufio.NewWriter(o.Stdout)
	err := p.run(ctx, name, args, o, out)
	_, wrongUsage := errors.AsType[usageError](err)
	switch {
	case err == nil:
	case wrongUsage:
		fmt.Fprintf(o.Stderr, "%v\n%s", err, p.help(name))
	case p.failure != "":
		fmt.Fprintf(out, "%s%v\n", p.failure, err)
	default:
		fmt.Fprintln(o.Stderr, err)
	}
	if out.Flush() != nil || err != nil {
		return 1
	}
	return 0
}

func (p *program) run(ctx context.Context, name string, args []string, o Options, out io.Writer) error {
	a, err := p.parse(args)
	switch {
	case err != nil:
		return err
	case a.has("help"):
		return usageError("This tool has these flags of Kafka's " + name + ".")
	case a.has("version"):
		_, err := fmt.Fprintf(out, "4.4.0 (Millrace %s)\n", o.Version)
		return err
	}
	do, err := p.plan(a)
	if err != nil {
		return err
	}
	to := Connection{Brokers: addresses(a.value("bootstrap-server")), File: a.value("command-config"), Waits: p.waits}
	if len(to.Brokers) == 0 {
		return usageError("--bootstrap-server must be specified")
	}
	for _, word := range a.words { // Kafka ignores them, too; most come from a backslash in YAML
		fmt.Fprintf(o.Stderr, "warning: the argument %q is ignored\n", word)
	}
	cl, err := o.Dial(ctx, to)
	if err != nil {
		return err
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	if err = do(ctx, cl, out); errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("no response within %s; check that this machine reaches the addresses in advertised.listeners", cl.Timeout)
	}
	return err
}

func (p *program) help(name string) string {
	return fmt.Sprintf("usage: %s %s\nThis is Millrace's version of the program. For everything else use: %s --help\n", name, p.usage, p.command)
}

// addresses splits a list of brokers. Kafka's clients take :9092 for a port of this machine.
func addresses(list string) []string {
	all := config.BootstrapServers(map[string]string{"bootstrap.servers": list})
	for i, address := range all {
		if strings.HasPrefix(address, ":") {
			all[i] = "localhost" + address
		}
	}
	return all
}

// brokerError returns the error of a response with the words of the broker alone, as Kafka prints it.
func brokerError(err error, message string) error {
	if err == nil || message == "" {
		return err
	}
	return errors.New(message)
}

// describeCluster asks the first bootstrap server that responds. A health check inside a container
// often cannot reach the advertised addresses, which are those of published ports.
func describeCluster(ctx context.Context, cl *client.Cluster) (response *kmsg.MetadataResponse, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		response *kmsg.MetadataResponse
		err      error
	}
	seeds := cl.Raw.SeedBrokers()
	results := make(chan result, len(seeds))
	for _, seed := range seeds {
		go func() {
			request := kmsg.NewPtrMetadataRequest()
			request.Topics = []kmsg.MetadataRequestTopic{} // nil would ask for all
			response, err := request.RequestWith(ctx, seed)
			if err == nil && len(response.Brokers) == 0 {
				err = kerr.BrokerNotAvailable
			}
			results <- result{response, err}
		}()
	}
	for range seeds {
		r := <-results
		if response == nil && r.err == nil {
			response = r.response
			cancel()
		}
		err = errors.Join(err, r.err)
	}
	if response == nil {
		return nil, err
	}
	return response, nil
}
