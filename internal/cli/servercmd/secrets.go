//go:build linux && !386 && !arm

package servercmd

import (
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/admin"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/security/identity"
)

// NewSecrets returns the command cluster secrets.
func NewSecrets() *cobra.Command {
	c := &cobra.Command{
		Use:   "secrets DIR",
		Short: "Create the certificate authority and the passwords that the nodes of a secure cluster share",
		Long: `Create the directory for millrace server --secrets DIR. Nodes with this directory form a secure cluster without join tokens, which
suits containers. Files that exist stay as they are, so the command can run before each start.

  ca.crt            the certificate of the CA, which clients need
  ca.key            its private key, with which each node issues its own certificate
  admin-password    the password of the first user, admin
  metrics-user      the user for Prometheus, metrics
  metrics-password  its password, which is valid only for /metrics`,
		Example: `  millrace cluster secrets ./secrets
  millrace cluster secrets ./secrets && kubectl create secret generic millrace-secrets --from-file=./secrets`,
		Args: cli.Needs("DIR"),
	}
	output := cli.AddOutput(c, "text", "json")
	c.RunE = func(_ *cobra.Command, args []string) error {
		created, err := identity.CreateSecrets(args[0], admin.MetricsUser, time.Now())
		switch {
		case err != nil:
			return err
		case *output == "json":
			return cli.PrintJSON(os.Stdout, secretsDocument{"millrace.cluster.secrets/v1", args[0], append([]string{}, created...)})
		case created == nil:
			return cli.PrintLine(args[0] + " has all files already")
		}
		return cli.PrintLine("created " + strings.Join(created, ", ") + " in " + args[0])
	}
	return c
}

type secretsDocument struct {
	Schema    string   `json:"schema"`
	Directory string   `json:"directory"`
	Created   []string `json:"created"` // names of the new files
}
