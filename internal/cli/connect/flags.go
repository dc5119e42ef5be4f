// Package connect connects a command to a running cluster. It has the flags for addresses, TLS and
// SASL, the advice after a failed connection, and the completions that ask a cluster.
package connect

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/stall"
	"github.com/millrace/millrace/internal/config"
)

// Flags are the flags of every command that connects to a broker.
type Flags struct {
	Brokers []string
	// BrokersFlag is the flag -b. If the user has not set it, bootstrap.servers of --command-config
	// applies. It is nil if the command itself has chosen the brokers.
	BrokersFlag *pflag.Flag
	Timeout     time.Duration
	Security    SecurityFlags
	// Secured is the result of Security.Read. It is kept, because the user may have typed the
	// password.
	Secured *client.Security
	// Failover is set by commands that only read or produce, for a long time. Their clients repeat
	// the requests to a silent broker within the timeout.
	Failover bool
}

// AddFlags adds the flags for brokers, TLS and SASL to a command. timeout is the default of
// --timeout.
func AddFlags(c *cobra.Command, timeout time.Duration) *Flags {
	f := &Flags{}
	f.BrokersFlag = AddBrokers(c, &f.Brokers, []string{"127.0.0.1:9092"}, "bootstrap servers, HOST:PORT,HOST:PORT; also --bootstrap-server")
	AddSecurityFlags(c, &f.Security)
	cli.AddDuration(c, &f.Timeout, "timeout", timeout, "longest wait without progress")
	cli.CompleteNoFiles(c, "timeout")
	return f
}

// AddBrokers adds the flag -b. Its other name is --bootstrap-server, as in other tools.
func AddBrokers(c *cobra.Command, brokers *[]string, usual []string, help string) *pflag.Flag {
	c.Flags().StringSliceVarP(brokers, "brokers", "b", usual, help)
	c.Flags().SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		if name == "bootstrap-server" {
			name = "brokers"
		}
		return pflag.NormalizedName(name)
	})
	cli.CompleteNoFiles(c, "brokers")
	return c.Flags().Lookup("brokers")
}

// ReadBrokers takes the brokers from the file of --command-config, unless -b or its variable names
// them.
func (f *Flags) ReadBrokers() error {
	if f.BrokersFlag == nil || f.BrokersFlag.Changed {
		return nil
	}
	set, err := f.Security.readFile()
	if addresses := config.BootstrapServers(set); len(addresses) > 0 {
		f.Brokers = addresses
	}
	return err
}

// Connect returns a client after a broker has responded, so that a wrong address is reported at
// once.
func (f *Flags) Connect(ctx context.Context, options ...kgo.Opt) (*kgo.Client, error) {
	return f.ConnectWith(ctx, f.NewMonitor(), options...)
}

// NewMonitor returns a monitor for one call of ConnectWith.
func (f *Flags) NewMonitor() *stall.Monitor { return stall.NewMonitor(f.Timeout, f.Failover) }

// ConnectWith is Connect for a command that asks the monitor about the progress of the brokers.
func (f *Flags) ConnectWith(ctx context.Context, monitor *stall.Monitor, options ...kgo.Opt) (*kgo.Client, error) {
	if err := f.check(); err != nil {
		return nil, err
	}
	if err := f.readSecurity(); err != nil {
		return nil, err
	}
	target := client.Target{Brokers: f.Brokers, Timeout: f.Timeout, Security: f.Secured, Monitor: monitor}
	raw, err := target.Connect(ctx, append([]kgo.Opt{kgo.ClientID("millrace-cli")}, options...)...)
	if err == nil {
		if err := f.checkNotControllers(ctx, raw); err != nil {
			raw.Close()
			return nil, err
		}
		return raw, nil
	}
	if known := explainHandshake(ctx, f.Secured, f.Brokers, err); known != nil {
		return nil, known
	}
	return nil, Unreachable(f.Brokers, err)
}

// check finds the brokers, and the mistakes in them and in the time limit.
func (f *Flags) check() error {
	if f.Timeout <= 0 {
		return cli.NewFailure(cli.ExitUsage, "usage", fmt.Sprintf("--timeout %s: must be more than 0", f.Timeout), "for example --timeout 15s")
	}
	if err := f.ReadBrokers(); err != nil {
		return err
	}
	return f.checkBrokers()
}

// readSecurity sets f.Secured, unless it is set.
func (f *Flags) readSecurity() (err error) {
	if f.Secured == nil {
		f.Secured, err = f.Security.Read()
	}
	return err
}

func (f *Flags) checkBrokers() error {
	wrong := func(message string) error {
		return cli.NewFailure(cli.ExitUsage, "usage", message, "use -b HOST:PORT, or -b HOST:PORT,HOST:PORT")
	}
	if len(f.Brokers) == 0 {
		return wrong("--brokers is empty")
	}
	origin := "--brokers"
	if f.BrokersFlag != nil && !f.BrokersFlag.Changed {
		origin = f.Security.File + ": bootstrap.servers"
	}
	for _, address := range f.Brokers {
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

// Dial connects for commands that show or change a cluster.
func (f *Flags) Dial(ctx context.Context, options ...kgo.Opt) (*client.Cluster, error) {
	raw, err := f.Connect(ctx, options...)
	if err != nil {
		return nil, err
	}
	admin := kadm.NewClient(raw)
	admin.SetTimeoutMillis(int32(min(f.Timeout, time.Hour).Milliseconds()))
	note := func(sentence string) { cli.Tell("note: %s", sentence) }
	return &client.Cluster{Client: admin, Raw: raw, Timeout: f.Timeout, Security: f.Secured, Note: note}, nil
}

// WithCluster returns the RunE of a command that has nothing to check before it connects.
func (f *Flags) WithCluster(run func(*cobra.Command, []string, *client.Cluster) error) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, args []string) error {
		cl, err := f.Dial(c.Context())
		if err != nil {
			return err
		}
		defer cl.Close()
		return run(c, args, cl)
	}
}
