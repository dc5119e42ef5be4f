//go:build linux && !386 && !arm

package servercmd

import (
	"context"
	"crypto/x509/pkix"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/base/textfile"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cluster/member"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/internal/security/certs"
	"github.com/millrace/millrace/internal/security/join"
	"github.com/millrace/millrace/quorum"
)

// issuerOf returns the issuer of certificates for the directory of a secure server.
func issuerOf(dir string) *join.Issuer {
	return &join.Issuer{Authority: filepath.Join(dir, authorityFile), Users: filepath.Join(dir, usersFile),
		Invitations: filepath.Join(dir, inviteFiles), Node: pkix.Name{CommonName: nodeName}}
}

// clusterSettings say how other nodes reach the cluster. Each start of a secure server writes them
// for `millrace cluster join-token`, because other nodes need them before the cluster exists.
type clusterSettings struct {
	Node      int32    `json:"node"`
	Addresses []string `json:"addresses"`          // controller listeners, one of which is this node's; none if it runs alone
	Nodes     []string `json:"nodes"`              // of controller.quorum.voters or controller.quorum.bootstrap.servers
	Separate  bool     `json:"separate,omitempty"` // this node has only the controller role
}

func clusterSettingsOf(cfg *config.Config) clusterSettings {
	s := clusterSettings{Node: int32(cfg.Int("node.id")), Separate: config.ControllerOnly(cfg)}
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

// fixed reports whether the setting has the ids of the voters.
func (s *clusterSettings) fixed() bool { return len(s.Nodes) > 0 && strings.Contains(s.Nodes[0], "@") }

// options returns the settings that a new node needs.
func (s *clusterSettings) options(n *newcomer) []string {
	all, list := []string{fmt.Sprintf("node.id=%d", n.Node)}, strings.Join(s.Nodes, ",")
	if n.Role != "" {
		all = append(all, "process.roles="+n.Role)
	}
	switch {
	case s.fixed():
		return append(all, "controller.quorum.voters="+list)
	case n.Role == "broker":
		return append(all, "controller.quorum.bootstrap.servers="+list)
	}
	// Without a vote for the new nodes, the cluster would stop with its first node.
	return append(all, "controller.quorum.bootstrap.servers="+list, "controller.quorum.auto.join.enable=true")
}

// roleOf returns the role of a new node, or "" for both. Beside separate controllers, the nodes that the
// settings name are controllers, and all others are brokers.
func (s *clusterSettings) roleOf(named bool) string {
	switch {
	case !s.Separate:
		return ""
	case named:
		return "controller"
	}
	return "broker"
}

// newcomers returns the ids and places of the nodes that may join next. known are the members of
// the cluster. It is nil before the cluster exists. invited are the nodes with other tokens, whose
// ids are not given to a second node: it would take the place of the first one.
func (s *clusterSettings) newcomers(known, invited []int32) (list []newcomer) {
	known = append(slices.Clip(known), s.Node)
	if s.fixed() {
		for _, text := range s.Nodes {
			id, address, _ := strings.Cut(text, "@")
			if n, err := strconv.ParseInt(id, 10, 32); err == nil && !slices.Contains(known, int32(n)) {
				list = append(list, newcomer{Node: int32(n), Address: address, Role: s.roleOf(true)})
			}
		}
	}
	if list != nil {
		return list
	}
	missing, named := 1, len(known) == 1 && !s.fixed() && len(s.Nodes) > 1
	if named {
		missing = len(s.Nodes) - 1 // all named nodes create the cluster together
	}
	for next := slices.Max(slices.Concat(known, invited)) + 1; len(list) < missing; next++ {
		list = append(list, newcomer{Node: next, Role: s.roleOf(named)})
	}
	return list
}

// admitsNodes returns broker.Options.Join for a secure server that has the key of the CA,
// and nil for others. dir is the directory with the files of --secure.
func admitsNodes(dir string, cfg *config.Config, log *slog.Logger, fresh bool) (func([]byte, netip.Addr) ([]byte, error), error) {
	if dir == "" {
		return nil, nil
	}
	if _, err := os.Stat(filepath.Join(dir, authorityFile)); err != nil {
		return nil, nil
	}
	text, err := json.Marshal(clusterSettingsOf(cfg))
	if err == nil {
		err = certs.WriteSecret(filepath.Join(dir, clusterFile), text, 0o600)
	}
	if err != nil {
		return nil, err
	}
	if cfg.Voters() != nil && fresh {
		log.Info("other nodes join this cluster with a token", "command", "millrace cluster join-token --data-dir "+shellWord(dir))
	}
	issuer := issuerOf(dir)
	return func(request []byte, from netip.Addr) ([]byte, error) {
		response, refused, err := issuer.Respond(request, from, time.Now())
		switch {
		case refused != "":
			log.Warn("a node may not join the cluster", "from", from, "reason", refused)
		case err == nil:
			log.Info("a new node has got a certificate", "from", from)
		}
		return response, err
	}, nil
}

// joinCluster gets the certificate of this node with a token, unless it has one. text is the value
// of --join.
func joinCluster(ctx context.Context, text, dir string, dirs []string, cfg *config.Config) error {
	_, err := os.Stat(filepath.Join(dir, nodeFile))
	joined := err == nil
	token, err := readToken(text, joined)
	if err != nil {
		if joined { // a repeated start needs no token
			return nil
		}
		return cli.NewFailure(cli.ExitUsage, "join_token", "--join: "+err.Error(),
			"millrace cluster join-token on the first node prints a token, and the command for this node")
	}
	for _, name := range []string{trustedFile, authorityFile} {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		own, err := certs.FingerprintOf(text)
		if err != nil {
			return fmt.Errorf("%s: %w", filepath.Join(dir, name), err)
		}
		if own != token.Authority {
			return cli.NewFailure(cli.ExitUsage, "join_other_cluster", "--join: "+dir+" belongs to another secure cluster than the join token",
				"use an empty directory with --data-dir, or start without --join")
		}
		if joined || name == authorityFile {
			return nil // createIdentity does the rest
		}
	}
	// A token is used up by the response. So everything that can fail here comes before the
	// request.
	var created []string
	for _, one := range dirs {
		if _, err := os.Stat(one); errors.Is(err, fs.ErrNotExist) {
			created = append(created, one)
		}
		if err := createPrivate(one); err != nil {
			return err
		}
	}
	if err := cli.Writable(dir); err != nil {
		return startFailure(cfg, &fs.PathError{Op: "write", Path: dir, Err: err})
	}
	one, err := join.Ask(ctx, token, ownHosts(cfg))
	if err != nil {
		for _, one := range created {
			_ = os.Remove(one) // an empty directory does no harm
		}
	}
	var refused *join.RefusedError
	switch {
	case errors.As(err, &refused):
		return cli.NewFailure(cli.ExitDenied, "join_refused", "the cluster does not admit this node: "+refused.Reason, "")
	case err != nil:
		return cli.NewFailure(cli.ExitFailed, "join", "cannot join the cluster: "+err.Error(),
			"the first node must run, and this machine must reach the port of its controller listener; compare the clocks, too")
	}
	if len(one.Users) > 0 {
		if err := certs.WriteSecret(filepath.Join(dir, usersFile), one.Users, 0o600); err != nil {
			return err
		}
	}
	if err := certs.WriteSecret(filepath.Join(dir, trustedFile), one.Trusted, 0o644); err != nil {
		return err
	}
	return certs.WriteSecret(filepath.Join(dir, nodeFile), one.Node, 0o600)
}

// maxToken is the size of the largest file with a token in bytes.
const maxToken = 64 << 10

// readToken returns the token in the value of --join, or in the file that it names. No error
// contains a part of a token. The standard input is not read if skipInput is set.
func readToken(text string, skipInput bool) (*join.Token, error) {
	in := os.Stdin
	if text != "-" {
		token, wrong := join.Parse(text)
		if wrong == nil {
			return token, nil
		}
		file, err := os.Open(text)
		switch {
		case err == nil:
		case strings.ContainsAny(text, "/."): // no token has such characters
			return nil, err
		case strings.Contains(text, join.Prefix):
			return nil, wrong
		default:
			return nil, errors.New("the value is neither a complete join token nor the name of a file")
		}
		defer file.Close()
		in = file
	} else if skipInput {
		return nil, errors.New("the standard input is not read")
	}
	b, err := io.ReadAll(io.LimitReader(in, maxToken))
	if err != nil {
		return nil, err
	}
	return join.Parse(textfile.Decode(string(b)))
}

type (
	newcomer struct {
		Node    int32  `json:"node"`
		Address string `json:"address,omitempty"` // of its controller listener, if the settings name it
		Role    string `json:"role,omitempty"`    // broker or controller; empty for both
		Command string `json:"command"`
	}
	joinToken struct {
		Schema  string     `json:"schema"`
		Token   string     `json:"token"`
		Expires time.Time  `json:"expires"`
		Nodes   []newcomer `json:"nodes"` // the token admits as many nodes
	}
)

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
		t, err := createJoinToken(c.Context(), *dir)
		if err != nil {
			return err
		}
		return t.print(*output)
	}
	return c
}

func createJoinToken(ctx context.Context, dir string) (*joinToken, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	if _, err := os.Stat(filepath.Join(dir, authorityFile)); errors.Is(err, fs.ErrNotExist) {
		if _, err := os.Stat(filepath.Join(dir, nodeFile)); err == nil {
			return nil, cli.NewFailure(cli.ExitFailed, "no_authority", dir+" does not have the private key of the cluster's certificate authority",
				"run this command on the node that was the first one of the cluster")
		}
		return nil, cli.NewFailure(cli.ExitUsage, "not_secure", dir+" is not the directory of a secure server",
			"name the directory with --data-dir; the server needs --secure")
	}
	text, err := os.ReadFile(filepath.Join(dir, clusterFile))
	s := new(clusterSettings)
	if err == nil {
		err = json.Unmarshal(text, s)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil, cli.NewFailure(cli.ExitFailed, "not_started", "this release has not started the server of "+dir+" yet",
			"start it with millrace server --secure, and call this command again")
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", filepath.Join(dir, clusterFile), err)
	}
	if len(s.Nodes) == 0 {
		host, _ := os.Hostname() // the user may have to write another name, anyway
		return nil, cli.NewFailure(cli.ExitFailed, "runs_alone", "the server runs alone, so it has no port for other nodes",
			fmt.Sprintf("start it again with -o controller.quorum.bootstrap.servers=%s:9093, "+
				"where %[1]s is the name or address at which the other machines reach this one; its data stays", host))
	}
	known, err := membersOf(ctx, dir, s)
	if err != nil {
		cli.Tell("note: the server must run when the next node starts, but it does not respond: %v", err)
	}
	issuer, now := issuerOf(dir), time.Now()
	list := s.newcomers(known, issuer.Invited(now))
	ids := make([]int32, len(list))
	for i, n := range list {
		ids[i] = n.Node
	}
	token, err := issuer.Invite(s.Addresses, ids, now)
	if err != nil {
		return nil, err
	}
	t := &joinToken{"millrace.cluster.join-token/v1", token.String(), now.Add(join.Valid).UTC().Truncate(time.Second), list}
	for i := range list {
		command := "MILLRACE_JOIN=" + t.Token + " millrace server --secure"
		for _, option := range s.options(&list[i]) {
			command += " -o " + option
		}
		list[i].Command = command
	}
	return t, nil
}

// membersOf asks the running server for the ids of the nodes in its cluster. There are none before
// the cluster exists.
func membersOf(ctx context.Context, dir string, s *clusterSettings) (ids []int32, err error) {
	set := map[string]string{"ssl.keystore.location": filepath.Join(dir, nodeFile), "ssl.truststore.location": filepath.Join(dir, trustedFile)}
	outgoing, err := certs.ReadOutgoing(func(key string) string { return set[key] })
	if err != nil {
		return nil, err
	}
	var who *quorum.Introduction
	for _, address := range s.Addresses {
		if who, err = member.Introduce(ctx, &peer.Dialer{TLS: outgoing.To}, address, 2*time.Second); err == nil {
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
