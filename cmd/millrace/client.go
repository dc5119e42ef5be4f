package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/config"
)

// clientFlags are the flags of every command that connects to a broker.
type clientFlags struct {
	brokers []string
	// brokersFlag is the flag -b. If the user has not set it, bootstrap.servers of --command-config
	// applies. It is nil if the command itself has chosen the brokers.
	brokersFlag *pflag.Flag
	timeout     time.Duration
	security    securityFlags
	// secured is the result of security.read. It is kept, because the user may have typed the
	// password.
	secured *security
}

func addClientFlags(c *cobra.Command, timeout time.Duration) *clientFlags {
	f := &clientFlags{}
	f.brokersFlag = addBrokers(c, &f.brokers, []string{"127.0.0.1:9092"}, "bootstrap servers, HOST:PORT,HOST:PORT; also --bootstrap-server")
	addSecurityFlags(c, &f.security)
	addSpan(c, &f.timeout, "timeout", timeout, "longest wait for an answer")
	completeFlag(c, "timeout", nothing)
	return f
}

// addBrokers adds the flag -b. Its other name is --bootstrap-server, as in other tools.
func addBrokers(c *cobra.Command, brokers *[]string, usual []string, help string) *pflag.Flag {
	c.Flags().StringSliceVarP(brokers, "brokers", "b", usual, help)
	c.Flags().SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		if name == "bootstrap-server" {
			name = "brokers"
		}
		return pflag.NormalizedName(name)
	})
	completeFlag(c, "brokers", nothing)
	return c.Flags().Lookup("brokers")
}

// readBrokers takes the brokers from the file of --command-config, unless -b or its variable names
// them.
func (f *clientFlags) readBrokers() error {
	if f.brokersFlag == nil || f.brokersFlag.Changed {
		return nil
	}
	set, err := f.security.readFile()
	if addresses := config.BootstrapServers(set); len(addresses) > 0 {
		f.brokers = addresses
	}
	return err
}

// connect returns a client after a broker has answered, so that a wrong address is reported at
// once.
func (f *clientFlags) connect(ctx context.Context, options ...kgo.Opt) (*kgo.Client, error) {
	if f.timeout <= 0 {
		return nil, &failure{exitUsage, "usage", fmt.Sprintf("--timeout %s: must be more than 0", f.timeout), "for example --timeout 15s"}
	}
	if err := f.readBrokers(); err != nil {
		return nil, err
	}
	if err := f.checkBrokers(); err != nil {
		return nil, err
	}
	if f.secured == nil {
		var err error
		if f.secured, err = f.security.read(); err != nil {
			return nil, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, f.timeout)
	defer cancel()
	client, err := f.open(ctx, options)
	if err != nil && f.secured.chooseMechanism(ctx, f.brokers, err) {
		client, err = f.open(ctx, options)
	}
	if err == nil {
		return client, nil
	}
	if known := f.secured.explainHandshake(ctx, f.brokers, err); known != nil {
		return nil, known
	}
	return nil, unreachable(f.brokers, err)
}

// open returns a client that has got an answer.
func (f *clientFlags) open(ctx context.Context, options []kgo.Opt) (*kgo.Client, error) {
	all := append([]kgo.Opt{
		kgo.SeedBrokers(f.brokers...),
		kgo.ClientID("millrace-cli"),
		kgo.WithDecompressor(newDecompressor()),
		kgo.DialTimeout(f.timeout),
		kgo.RetryTimeout(f.timeout),
		// Is added to the time limit of the request itself.
		kgo.RequestTimeoutOverhead(max(f.timeout, 100*time.Millisecond)),
	}, f.secured.options()...)
	client, err := kgo.NewClient(append(all, options...)...)
	if err != nil {
		return nil, &failure{exitUsage, "usage", err.Error(), "use -b HOST:PORT, or -b HOST:PORT,HOST:PORT"}
	}
	if err := client.Ping(ctx); err != nil {
		client.Close()
		return nil, err
	}
	return client, nil
}

func (f *clientFlags) checkBrokers() error {
	wrong := func(message string) error {
		return &failure{exitUsage, "usage", message, "use -b HOST:PORT, or -b HOST:PORT,HOST:PORT"}
	}
	if len(f.brokers) == 0 {
		return wrong("--brokers is empty")
	}
	origin := "--brokers"
	if f.brokersFlag != nil && !f.brokersFlag.Changed {
		origin = f.security.file + ": bootstrap.servers"
	}
	for _, address := range f.brokers {
		host, text, err := net.SplitHostPort(address)
		if err != nil { // without a port the client uses port 9092
			host, text = address, "9092"
		}
		if port, err := strconv.Atoi(text); err != nil || port < 1 || port > 65535 {
			return wrong(fmt.Sprintf("%s %s: the port is not a number from 1 to 65535", origin, address))
		}
		if host == "" || strings.ContainsAny(host, " /\t\n") {
			return wrong(fmt.Sprintf("%s %s: the host is missing or not valid", origin, address))
		}
	}
	return nil
}

// cluster is a connection with the requests of the commands.
type cluster struct {
	*kadm.Client
	raw     *kgo.Client
	timeout time.Duration
}

// dial connects for commands that show or change a cluster.
func (f *clientFlags) dial(ctx context.Context, options ...kgo.Opt) (*cluster, error) {
	client, err := f.connect(ctx, options...)
	if err != nil {
		return nil, err
	}
	admin := kadm.NewClient(client)
	admin.SetTimeoutMillis(int32(min(f.timeout, time.Hour).Milliseconds()))
	return &cluster{admin, client, f.timeout}, nil
}

// retryUntilReady repeats a request while the error is retriable, as for a moment after the start
// of a broker.
func retryUntilReady[T any](ctx context.Context, cl *cluster, ask func() (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, cl.timeout)
	defer cancel()
	for pause := 10 * time.Millisecond; ; pause *= 2 {
		answer, err := ask()
		var kafka *kerr.Error
		if err == nil || !errors.As(err, &kafka) || !kafka.Retriable || kafka == kerr.UnknownTopicOrPartition {
			return answer, err
		}
		select {
		case <-ctx.Done():
			return answer, err
		case <-time.After(min(pause, 500*time.Millisecond)):
		}
	}
}
