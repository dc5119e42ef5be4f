package identity

import (
	"crypto/x509/pkix"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/security/certs"
	"github.com/millrace/millrace/internal/security/join"
)

// issuerOf returns the issuer of certificates for the directory of a secure server.
func issuerOf(dir string) *join.Issuer {
	return &join.Issuer{Authority: filepath.Join(dir, AuthorityFile), Users: filepath.Join(dir, UsersFile),
		Invitations: filepath.Join(dir, inviteFiles), Node: pkix.Name{CommonName: nodeName}}
}

// ClusterSettings say how other nodes reach the cluster. Each start of a secure server writes them
// for `millrace cluster join-token`, because other nodes need them before the cluster exists.
type ClusterSettings struct {
	Node      int32    `json:"node"`
	Addresses []string `json:"addresses"`          // controller listeners, one of which is this node's; none if it runs alone
	Nodes     []string `json:"nodes"`              // controller.quorum.voters or controller.quorum.bootstrap.servers
	Separate  bool     `json:"separate,omitempty"` // this node has only the controller role
}

// fixed reports whether the setting has the ids of the voters.
func (s *ClusterSettings) fixed() bool { return len(s.Nodes) > 0 && strings.Contains(s.Nodes[0], "@") }

// options returns the settings that a new node needs.
func (s *ClusterSettings) options(n *Newcomer) []string {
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
func (s *ClusterSettings) roleOf(named bool) string {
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
func (s *ClusterSettings) newcomers(known, invited []int32) (list []Newcomer) {
	known = append(slices.Clip(known), s.Node)
	if s.fixed() {
		for _, text := range s.Nodes {
			id, address, _ := strings.Cut(text, "@")
			if n, err := strconv.ParseInt(id, 10, 32); err == nil && !slices.Contains(known, int32(n)) {
				list = append(list, Newcomer{Node: int32(n), Address: address, Role: s.roleOf(true)})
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
		list = append(list, Newcomer{Node: next, Role: s.roleOf(named)})
	}
	return list
}

// AdmitsNodes returns broker.Options.Join for a secure server that has the key of the CA,
// and nil for others. dir is the directory with the files of --secure.
func AdmitsNodes(dir string, cluster ClusterSettings, log *slog.Logger, fresh bool) (func([]byte, netip.Addr) ([]byte, error), error) {
	if dir == "" {
		return nil, nil
	}
	if _, err := os.Stat(filepath.Join(dir, AuthorityFile)); err != nil {
		return nil, nil
	}
	text, err := json.Marshal(cluster)
	// A write would change the log directory, so that the start had to sync its volume.
	if path := filepath.Join(dir, clusterFile); err == nil && !isPrivateFileWith(path, text) {
		err = certs.WriteSecret(path, text, 0o600)
	}
	if err != nil {
		return nil, err
	}
	if cluster.Nodes != nil && fresh {
		log.Info("other nodes join this cluster with a token", "command", "millrace cluster join-token --data-dir "+ShellWord(dir))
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

func isPrivateFileWith(path string, text []byte) bool {
	if info, err := os.Lstat(path); err != nil || info.Mode() != 0o600 {
		return false
	}
	stored, err := os.ReadFile(path)
	return err == nil && slices.Equal(stored, text)
}

// Newcomer is a node that an Invitation admits.
type Newcomer struct {
	Node    int32  `json:"node"`
	Address string `json:"address,omitempty"` // address of the node's controller listener, if the settings name it
	Role    string `json:"role,omitempty"`    // broker or controller; empty for both
	Command string `json:"command"`
}

// Invitation is a join token with the command for each node that may use it.
type Invitation struct {
	Token   string     `json:"token"`
	Expires time.Time  `json:"expires"`
	Nodes   []Newcomer `json:"nodes"` // the token admits as many nodes
}

// Invite creates a token in the directory of the node that has the key of the CA. members returns
// the ids of the nodes in the cluster, which it asks for at the addresses of controller listeners.
func Invite(dir string, members func(dir string, addresses []string) []int32) (*Invitation, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	if _, err := os.Stat(filepath.Join(dir, AuthorityFile)); errors.Is(err, fs.ErrNotExist) {
		if _, err := os.Stat(filepath.Join(dir, NodeFile)); err == nil {
			return nil, refuse(Failed, "no_authority", dir+" does not have the private key of the cluster's certificate authority",
				"run this command on the node that was the first one of the cluster")
		}
		return nil, refuse(WrongInput, "not_secure", dir+" is not the directory of a secure server",
			"name the directory with --data-dir; the server needs --secure")
	}
	text, err := os.ReadFile(filepath.Join(dir, clusterFile))
	s := new(ClusterSettings)
	if err == nil {
		err = json.Unmarshal(text, s)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil, refuse(Failed, "not_started", "this release has not started the server of "+dir+" yet",
			"start it with millrace server --secure, and call this command again")
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", filepath.Join(dir, clusterFile), err)
	}
	if len(s.Nodes) == 0 {
		host, _ := os.Hostname() // the user may have to write another name, anyway
		return nil, refuse(Failed, "runs_alone", "the server runs alone, so it has no port for other nodes",
			fmt.Sprintf("start it again with -o controller.quorum.bootstrap.servers=%s:9093, "+
				"where %[1]s is the name or address at which the other machines reach this one; its data stays", host))
	}
	known := members(dir, s.Addresses)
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
	t := &Invitation{token.String(), now.Add(join.Valid).UTC().Truncate(time.Second), list}
	for i := range list {
		command := "MILLRACE_JOIN=" + t.Token + " millrace server --secure"
		for _, option := range s.options(&list[i]) {
			command += " -o " + option
		}
		list[i].Command = command
	}
	return t, nil
}
