package config

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Voter is one element of controller.quorum.voters or controller.quorum.bootstrap.servers: a node
// with the address of its controller listener. The node is a voter of a new cluster, or it knows
// the voters.
type Voter struct {
	ID   int32 // AnyNode if only the address is known
	Host string
	Port int
}

// AnyNode is the id of a node if only its address is known.
const AnyNode int32 = -1

// Address returns host:port.
func (v Voter) Address() string { return Listener{Host: v.Host, Port: v.Port}.Address() }

func (v Voter) String() string {
	if v.ID == AnyNode {
		return v.Address()
	}
	return fmt.Sprintf("%d@%s", v.ID, v.Address())
}

// grownKey is a default that no user can set. See Grown.
const grownKey = "(grown)"

// GrownFile is the empty file in the log directories of a single voter that must start with Grown.
const GrownFile = "millrace-grown"

// Grown returns the defaults for a load, with one more: a broker that names only itself in
// controller.quorum.voters is a cluster of one, and does not run alone.
func Grown(defaults map[string]string) map[string]string {
	all := map[string]string{grownKey: "true"}
	maps.Copy(all, defaults)
	return all
}

// MayGrow reports whether the node runs alone, and would be a cluster of one with Grown.
func MayGrow(c *Config) bool {
	return c.Voters() == nil && len(c.List("controller.quorum.voters")) == 1
}

// voters returns the nodes through which this one finds the metadata quorum. It returns nil if this
// node is the only voter and a broker, unless it has grown.
func (l *loader) voters(get func(string) string, controllerOnly bool) []Voter {
	const fixed, servers = "controller.quorum.voters", "controller.quorum.bootstrap.servers"
	voters := l.named(fixed, get(fixed), "id@host:port", parseVoter)
	if len(voters) == 0 {
		return l.named(servers, get(servers), "host:port", func(text string) (Voter, error) { return parseVoterAddress(AnyNode, text) })
	}
	slices.SortFunc(voters, func(a, b Voter) int { return cmp.Compare(a.ID, b.ID) })
	if len(voters) == 1 && strconv.Itoa(int(voters[0].ID)) == get("node.id") && !controllerOnly && l.set[grownKey].text == "" {
		return nil
	}
	return voters
}

func (l *loader) named(name, text, form string, parse func(string) (Voter, error)) (voters []Voter) {
	for _, item := range splitList(text) {
		v, err := parse(item)
		if err != nil {
			l.fail(name, "%v (got %q, allowed %s)", err, item, form)
			continue
		}
		for _, other := range voters {
			switch {
			case other.ID == v.ID && v.ID != AnyNode:
				l.fail(name, "the id %d is used twice", v.ID)
			case other.Port == v.Port && other.Host == v.Host:
				l.fail(name, "%s is used twice", v.Address())
			}
		}
		voters = append(voters, v)
	}
	return voters
}

func parseVoter(text string) (Voter, error) {
	id, address, ok := strings.Cut(text, "@")
	if !ok {
		return Voter{}, fmt.Errorf("no node id")
	}
	n, err := strconv.ParseInt(id, 10, 32)
	if err != nil || n < 0 {
		return Voter{}, fmt.Errorf("not a node id")
	}
	return parseVoterAddress(int32(n), address)
}

func parseVoterAddress(id int32, address string) (Voter, error) {
	at, err := parseListener("VOTER://" + address)
	switch {
	case err != nil:
		return Voter{}, err
	case at.Host == "" || at.Port == 0:
		return Voter{}, fmt.Errorf("the host or the port is missing")
	}
	return Voter{ID: id, Host: at.Host, Port: at.Port}, nil
}
