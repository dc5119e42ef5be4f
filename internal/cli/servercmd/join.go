//go:build linux && !386 && !arm

package servercmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cluster/member"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/internal/security/certs"
	"github.com/millrace/millrace/internal/security/identity"
	"github.com/millrace/millrace/quorum"
)

func clusterSettingsOf(cfg *config.Config) identity.ClusterSettings {
	s := identity.ClusterSettings{Node: int32(cfg.Int("node.id")), Separate: config.ControllerOnly(cfg)}
	own := ""
	for _, v := range cfg.Voters() {
		s.Nodes, s.Addresses = append(s.Nodes, v.String()), append(s.Addresses, v.Address())
		if v.ID == s.Node {
			own = v.Address()
		}
	}
	if l := cfg.AdvertisedController(); l.Name != "" && s.Nodes != nil {
		own = l.Address()
	}
	if own != "" {
		s.Addresses = []string{own}
	}
	return s
}

type joinToken struct {
	Schema string `json:"schema"`
	*identity.Invitation
}

// NewJoinToken returns the command cluster join-token.
func NewJoinToken() *cobra.Command {
	c := &cobra.Command{
		Use:   "join-token [--data-dir DIR]",
		Short: "Create a token with which the next node joins this secure cluster",
		Long: `Run this on the first node of a cluster of millrace server --secure. It prints the command for each node that is missing. Whoever has
the token can join the cluster as a node, and then do everything. It ends after one hour, or when that many nodes have used it.

If the first node has only the controller role, the commands start the other controllers that its settings name, and then brokers.`,
		Example: `  millrace cluster join-token
  millrace cluster join-token --data-dir /var/lib/millrace
  millrace cluster join-token -o token | ssh node2 'umask 077; cat > join-token'   # then: millrace server --join join-token ...`,
		Args: cli.Needs(),
	}
	dir := c.Flags().String("data-dir", "./millrace-data", "data directory of the server on this machine")
	output := cli.AddOutput(c, "text", "json", "token")
	c.RunE = func(c *cobra.Command, _ []string) error {
		invitation, err := identity.Invite(*dir, func(dir string, addresses []string) []int32 {
			known, err := membersOf(c.Context(), dir, addresses)
			if err != nil {
				cli.Tell("note: the server must run when the next node starts, but it does not respond: %v", err)
			}
			return known
		})
		if err != nil {
			return refusalFailure(err)
		}
		t := &joinToken{"millrace.cluster.join-token/v1", invitation}
		return t.print(*output)
	}
	return c
}

// membersOf asks the running server for the ids of the nodes in its cluster. There are none before
// the cluster exists.
func membersOf(ctx context.Context, dir string, addresses []string) (ids []int32, err error) {
	set := map[string]string{
		"ssl.keystore.location":   filepath.Join(dir, identity.NodeFile),
		"ssl.truststore.location": filepath.Join(dir, identity.TrustedFile),
	}
	outgoing, err := certs.ReadOutgoing(func(key string) string { return set[key] })
	if err != nil {
		return nil, err
	}
	var who *quorum.Introduction
	for _, address := range addresses {
		if who, err = introduce(ctx, &peer.Dialer{TLS: outgoing.To}, address); err == nil {
			break
		}
	}
	if err != nil {
		return nil, err
	}
	list := who.Nodes
	if list == nil {
		list = who.Founders
	}
	for _, n := range list {
		ids = append(ids, n.ID)
	}
	return ids, nil
}

// introduce asks a node for its cluster. A single voter closes the connection instead, and starts
// again as a cluster, so the question is then repeated.
func introduce(ctx context.Context, d *peer.Dialer, address string) (*quorum.Introduction, error) {
	const timeout, restart = 2 * time.Second, 30 * time.Second
	who, err := member.Introduce(ctx, d, address, timeout)
	if !errors.Is(err, io.EOF) && !errors.Is(err, syscall.ECONNRESET) {
		return who, err
	}
	ctx, cancel := context.WithTimeout(ctx, restart)
	defer cancel()
	pause := clock.Backoff{First: 50 * time.Millisecond, Longest: time.Second}
	for err != nil && pause.Sleep(ctx) == nil {
		who, err = member.Introduce(ctx, d, address, timeout)
	}
	return who, err
}

func (t *joinToken) print(output string) error {
	switch output {
	case "json":
		return cli.PrintJSON(os.Stdout, t)
	case "token":
		return cli.PrintLine(t.Token)
	}
	where := "Run on its machine:"
	if len(t.Nodes) > 1 {
		where = "Run on each machine its command:"
	}
	lines := []string{fmt.Sprintf("# The token admits %s until %s, and is secret. %s",
		cli.Counted(len(t.Nodes), "node"), t.Expires.Local().Format("15:04"), where)}
	for _, n := range t.Nodes {
		if n.Address != "" {
			lines = append(lines, fmt.Sprintf("# node %d, %s", n.Node, n.Address))
		}
		lines = append(lines, n.Command)
	}
	for _, line := range lines {
		if err := cli.PrintLine(line); err != nil {
			return err
		}
	}
	return nil
}
