package servercmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
)

type healthDocument struct {
	Schema     string `json:"schema"`
	Healthy    bool   `json:"healthy"`
	ClusterID  string `json:"cluster_id"`
	Controller int32  `json:"controller"`
	Brokers    int    `json:"brokers"`
}

// NewHealthcheck returns the command healthcheck.
func NewHealthcheck() *cobra.Command {
	c := &cobra.Command{
		Use:   "healthcheck",
		Short: "Check that a broker responds and knows its controller; for container probes",
		Long: `Ask a broker as a client does. The exit code is 0 if the broker responds and knows its controller, else 3. For a user who may not
describe the cluster, the command says that the controller is not checked, and the exit code is 0 if the broker responds.

With --container it needs no login: if the listeners demand TLS or SASL, it asks the admin listener of the container. It does
the same for a node with only the controller role, which is healthy while the quorum has a leader, also before any broker runs.

HTTP probes use the admin listener instead (millrace.admin.listener, default 127.0.0.1:9644). /livez returns 200 while the
process serves requests. /readyz returns 503 with the reason while the broker starts or stops, and while its log directory is
offline.`,
		Example: `  millrace healthcheck
  millrace healthcheck -b 127.0.0.1:9092 --timeout 1s || restart-broker`,
		Args: cli.Needs(),
	}
	flags := connect.AddFlags(c, 3*time.Second)
	container := c.Flags().Bool("container", false, "check the broker of this container, at the port that its variables KAFKA_* set")
	output := cli.AddOutput(c, "text", "json")
	c.RunE = func(c *cobra.Command, _ []string) error {
		var health *healthDocument
		var err error
		if *container && !c.Flags().Changed("brokers") {
			health, err = checkContainer(c.Context(), flags)
		} else {
			health, err = askBroker(c.Context(), flags)
		}
		if err != nil {
			return cli.NewFailure(cli.ExitUnhealthy, "unhealthy", "unhealthy: "+err.Error(), "")
		}
		health.Schema, health.Healthy = "millrace.healthcheck/v1", true
		switch {
		case *output == "json":
			return cli.PrintJSON(os.Stdout, health)
		case health.ClusterID == "" && health.Brokers == 0:
			_, err = fmt.Println("healthy: the listener responds; without the admin listener or a login the controller is not checked")
		case health.Controller < 0:
			_, err = fmt.Printf("healthy: cluster %s, %s; the controller is not checked, because this user may not describe the cluster\n",
				health.ClusterID, cli.Counted(health.Brokers, "broker"))
		default:
			_, err = fmt.Printf("healthy: cluster %s, %s, controller %d\n", health.ClusterID, cli.Counted(health.Brokers, "broker"), health.Controller)
		}
		return err
	}
	return c
}

var errNoController = errors.New("no controller responds")

// connectError says that no broker has accepted the client.
type connectError struct{ error }

// askBroker checks a broker with the requests of a client.
func askBroker(ctx context.Context, flags *connect.Flags, options ...kgo.Opt) (*healthDocument, error) {
	cl, err := flags.Dial(ctx, options...)
	if err != nil {
		return nil, &connectError{err}
	}
	defer cl.Close()
	m, err := cl.BrokerMetadata(ctx)
	switch {
	case err != nil:
		return nil, err
	case len(m.Brokers) == 0:
		return nil, errors.New("the metadata contains no broker")
	}
	controller, err := cl.Controller(ctx, m)
	// A client without permission to see the controller has still reached the broker.
	if (err != nil && cli.Explain(err).Exit != cli.ExitDenied) || (err == nil && controller < 0) {
		return nil, errNoController
	}
	return &healthDocument{ClusterID: m.Cluster, Controller: controller, Brokers: len(m.Brokers)}, nil
}
