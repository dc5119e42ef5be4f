package config

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// Listener is one element of the setting listeners.
type Listener struct {
	Name     string // upper case
	Host     string // empty for all interfaces
	Port     int
	Protocol string // PLAINTEXT, SSL, SASL_PLAINTEXT, SASL_SSL
}

func (l Listener) String() string { return fmt.Sprintf("%s://%s", l.Name, l.Address()) }

// TLS reports whether the connections of the listener are encrypted.
func (l Listener) TLS() bool { return strings.HasSuffix(l.Protocol, "SSL") }

// SASL reports whether clients log in on the listener.
func (l Listener) SASL() bool { return strings.HasPrefix(l.Protocol, "SASL_") }

// Address returns host:port.
func (l Listener) Address() string { return net.JoinHostPort(l.Host, strconv.Itoa(l.Port)) }

// Loopback reports whether only this machine can reach the listener.
func (l Listener) Loopback() bool {
	if strings.EqualFold(l.Host, "localhost") {
		return true
	}
	addr, err := netip.ParseAddr(l.Host)
	return err == nil && addr.Unmap().IsLoopback()
}

// Everywhere reports whether the listener is open on all interfaces.
func (l Listener) Everywhere() bool {
	addr, err := netip.ParseAddr(l.Host)
	return l.Host == "" || (err == nil && addr.IsUnspecified())
}

// listenerLimits are settings that also exist for a single listener, as listener.name.NAME.SETTING.
var listenerLimits = []string{"max.connections", "max.connection.creation.rate"}

// ofListener reports whether a setting can also be set for a single listener.
func ofListener(name string) bool {
	return slices.Contains(listenerLimits, name) || strings.HasPrefix(name, "ssl.") || strings.HasPrefix(name, "sasl.") || name == "connections.max.reauth.ms"
}

// ListenerLimit returns the value of one of the listenerLimits for a single listener. It returns
// the largest number if the listener has no limit of its own.
func (c *Config) ListenerLimit(listener, name string) int {
	st := c.state.Load()
	key := listenerPrefix(listener) + name
	text := st.set[key].text
	if own, ok := st.dynamic[0].set[key]; ok && setting(name).refusal(own) == "" {
		text = strings.TrimSpace(own)
	}
	n, err := strconv.Atoi(text)
	if err != nil {
		return maxInt
	}
	return n
}

// sameHost reports whether the two listeners have the same host, so that they need different ports.
func (l Listener) sameHost(o Listener) bool {
	plain := func(host string) string {
		if strings.EqualFold(host, "localhost") {
			return "127.0.0.1"
		}
		return host
	}
	return plain(l.Host) == plain(o.Host)
}

// notHost reports whether the text has characters that are not allowed in a host name.
func notHost(text string) bool { return strings.ContainsAny(text, "/[] ${}()<>@\"'") }

var (
	protocols = []string{"PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"}
	protected = protocols[1:]
)

func (l *loader) listeners(st *state, get func(string) string) {
	controllers := splitList(strings.ToUpper(get("controller.listener.names")))
	security := map[string]string{}
	for _, pair := range splitList(get("listener.security.protocol.map")) {
		name, protocol, ok := strings.Cut(strings.ToUpper(pair), ":")
		name, protocol = strings.TrimSpace(name), strings.TrimSpace(protocol)
		if !ok || !slices.Contains(protocols, protocol) {
			l.fail("listener.security.protocol.map", "expected NAME:PROTOCOL (got %q, allowed protocols %s)", pair, strings.Join(protocols, ", "))
			continue
		}
		security[name] = protocol
	}
	if _, custom := l.set["listener.security.protocol.map"]; !custom && !hasListener(get("listeners"), protected) &&
		!slices.ContainsFunc(controllers, func(name string) bool { return slices.Contains(protected, name) }) {
		for _, name := range controllers { // Kafka does the same in this case
			if _, ok := security[name]; !ok {
				security[name] = "PLAINTEXT"
			}
		}
	}

	// -1 if this node is not a voter, or the voters' ids are unknown
	own := slices.IndexFunc(st.voters, func(v Voter) bool { return strconv.Itoa(int(v.ID)) == get("node.id") })
	if st.controllerOnly && len(controllers) > 0 && l.set["listeners"].source == Default {
		l.set["listeners"] = value{defaultControllerListener(get("listeners"), controllers, st.voters, own), "", Default}
	}
	if own >= 0 && len(controllers) > 0 && l.set["listeners"].source == Default && !hasListener(get("listeners"), controllers) {
		// listeners is not configured, so the node listens where the other voters expect it.
		l.set["listeners"] = value{fmt.Sprintf("%s,%s://%s", get("listeners"), controllers[0], st.voters[own].Address()), "", Default}
	}
	if own < 0 && st.controls && len(st.voters) > 0 && st.voters[0].ID == AnyNode && len(controllers) > 0 &&
		l.set["listeners"].source == Default && !hasListener(get("listeners"), controllers) {
		// The same is only possible if the node listens on all addresses, because it does not know
		// which of the named nodes it is. They usually have the same port.
		if first, err := parseListener(splitList(get("listeners"))[0]); err == nil && first.Everywhere() {
			l.set["listeners"] = value{fmt.Sprintf("%s,%s://:%d", get("listeners"), controllers[0], st.voters[0].Port), "", Default}
		}
	}

	insecure := strings.EqualFold(get("millrace.allow.insecure"), "true")
	all := l.parseListeners("listeners", get("listeners"), security)
	st.advertised = l.parseListeners("advertised.listeners", get("advertised.listeners"), security)
	for i, one := range all {
		if slices.ContainsFunc(all[:i], func(o Listener) bool { return o.Name == one.Name }) {
			l.fail("listeners", "the name %s is used twice", one.Name)
		}
		if slices.ContainsFunc(all[:i], func(o Listener) bool { return o.Port == one.Port && o.Port != 0 && o.sameHost(one) }) {
			l.fail("listeners", "the port %d is used twice", one.Port)
		}
		controller := slices.Contains(controllers, one.Name)
		if controller && st.voters == nil {
			l.warnings = append(l.warnings, fmt.Sprintf("%s is not opened for requests while this node runs alone: a single node is its own controller", one))
			continue
		}
		onLoopback := slices.ContainsFunc(st.advertised, func(o Listener) bool { return o.Name == one.Name && o.Loopback() })
		if controller && own >= 0 && l.set[grownKey].text != "" {
			onLoopback = onLoopback || Listener{Host: st.voters[own].Host}.Loopback()
		}
		if !insecure && one.Protocol == "PLAINTEXT" && one.Everywhere() && onLoopback {
			// This is the case in the file that Kafka ships: clients on other machines cannot use
			// the advertised address.
			l.warnings = append(l.warnings,
				fmt.Sprintf("%s is advertised on a loopback address, so it listens on 127.0.0.1 only; "+
					"to open it to other machines, set millrace.allow.insecure=true", one))
			one.Host = "127.0.0.1"
		}
		if one.Protocol == "PLAINTEXT" && !one.Loopback() && !insecure {
			l.fail("listeners", "%s can be reached from other machines without TLS and SASL; listen on 127.0.0.1, or set millrace.allow.insecure=true", one)
		}
		if controller {
			if st.controller.Name == "" {
				st.controller = one
			} else {
				l.warnings = append(l.warnings, fmt.Sprintf("%s is not opened: a node has one controller listener, which is %s", one, st.controller))
			}
			continue
		}
		if st.controllerOnly {
			l.fail("listeners", "%s is a listener for clients, which a node without the broker role does not have; "+
				"remove it, or add its name to controller.listener.names", one)
			continue
		}
		st.listeners = append(st.listeners, one)
	}
	if len(st.listeners) == 0 && len(l.errs) == 0 && !st.controllerOnly {
		l.fail("listeners", "there is no listener for clients, only for controllers (got %q); add PLAINTEXT://host:port", get("listeners"))
	}

	switch needsOwnListener := own >= 0 || st.controllerOnly || (st.controls && len(st.voters) > 0 && st.voters[0].ID == AnyNode); {
	case st.voters == nil || len(l.errs) > 0:
	case !needsOwnListener && st.controller.Name == "": // the node sends its address to the others
		st.controller = Listener{Name: "CONTROLLER", Host: st.listeners[0].Host, Protocol: "PLAINTEXT"}
		if len(controllers) > 0 {
			st.controller.Name = controllers[0]
			if st.controller.Protocol = security[controllers[0]]; st.controller.Protocol == "" {
				l.fail("listener.security.protocol.map", "it has no protocol for %s, over which the nodes talk", controllers[0])
			}
		}
		if one := st.controller; one.Protocol == "PLAINTEXT" && !one.Loopback() && !insecure {
			l.fail("listener.security.protocol.map", "this node opens a listener for the other nodes beside %s, "+
				"and other machines could reach it without TLS; write %s:SSL, or set millrace.allow.insecure=true", st.listeners[0], one.Name)
		}
	case len(controllers) == 0:
		l.fail("controller.listener.names", "a node of a cluster needs a controller listener; set its name, such as CONTROLLER")
	case st.controller.Name == "" && own < 0:
		l.fail("listeners", "a controller of a cluster needs a controller listener (got %q, none of controller.listener.names=%s); "+
			"add %s://host:port, the address in controller.quorum.bootstrap.servers of the other nodes, or set process.roles=broker",
			get("listeners"), get("controller.listener.names"), controllers[0])
	case st.controller.Name == "":
		l.fail("listeners", "a voter needs a controller listener (got %q, none of controller.listener.names=%s); "+
			"add %s://%s, the address of node %d in controller.quorum.voters",
			get("listeners"), get("controller.listener.names"), controllers[0], st.voters[own].Address(), st.voters[own].ID)
	case own >= 0 && st.controller.Port != st.voters[own].Port:
		l.warnings = append(l.warnings, fmt.Sprintf("the other nodes connect to this one at %s (controller.quorum.voters), but its controller listener is %s",
			st.voters[own].Address(), st.controller.Address()))
	}

	for _, one := range st.advertised {
		addr, err := netip.ParseAddr(one.Host)
		switch {
		case !slices.ContainsFunc(all, func(o Listener) bool { return o.Name == one.Name }):
			l.fail("advertised.listeners", "%s is not one of the listeners (allowed %s)", one.Name, get("listeners"))
		case err == nil && addr.IsUnspecified():
			l.fail("advertised.listeners", "%s: clients cannot connect to this address; use a host name or an address of this machine", one)
		}
	}
	st.advertised = slices.DeleteFunc(st.advertised, func(o Listener) bool {
		if o.Name == st.controller.Name && o.Host != "" { // without a host the node finds its address
			st.advertisedController = o
		}
		return slices.Contains(controllers, o.Name)
	})
}

// defaultControllerListener returns the setting listeners of a node with only the controller role that
// does not configure it. text is the default for brokers, and own is the node's index in voters, or -1.
func defaultControllerListener(text string, controllers []string, voters []Voter, own int) string {
	items := splitList(text)
	for _, item := range items {
		if hasListener(item, controllers) {
			return item
		}
	}
	if own >= 0 {
		return controllers[0] + "://" + voters[own].Address()
	}
	if first, err := parseListener(items[0]); err == nil && first.Everywhere() && len(voters) > 0 {
		return fmt.Sprintf("%s://:%d", controllers[0], voters[0].Port) // the controllers usually have the same port
	}
	if len(voters) == 1 && voters[0].ID == AnyNode {
		return controllers[0] + "://" + voters[0].Address()
	}
	return controllers[0] + "://127.0.0.1:9093"
}

// hasListener reports whether the list of listeners contains one of the names.
func hasListener(text string, names []string) bool {
	return slices.ContainsFunc(splitList(text), func(item string) bool {
		name, _, _ := strings.Cut(strings.ToUpper(item), "://")
		return slices.Contains(names, name)
	})
}

func (l *loader) parseListeners(setting, text string, security map[string]string) []Listener {
	var list []Listener
	for _, item := range splitList(text) {
		one, err := parseListener(item)
		if err != nil {
			l.fail(setting, "%v (got %q, allowed NAME://host:port)", err, item)
			continue
		}
		protocol, ok := security[one.Name]
		if !ok {
			l.fail(setting, "%s: listener.security.protocol.map has no protocol for %s", one, one.Name)
			continue
		}
		one.Protocol = protocol
		list = append(list, one)
	}
	return list
}

func parseListener(text string) (Listener, error) {
	if strings.Contains(text, `"`) {
		return Listener{}, fmt.Errorf("values have no quotes")
	}
	name, address, ok := strings.Cut(text, "://")
	if !ok || name == "" {
		return Listener{}, fmt.Errorf("no listener name")
	}
	colon := strings.LastIndexByte(address, ':')
	if colon < 0 {
		return Listener{}, fmt.Errorf("no port")
	}
	host := address[:colon]
	port, err := strconv.ParseUint(address[colon+1:], 10, 16)
	if err != nil {
		return Listener{}, fmt.Errorf("not a port")
	}
	if strings.HasPrefix(host, "[") && strings.HasSuffix(host, "]") {
		host = host[1 : len(host)-1]
		if _, err := netip.ParseAddr(host); err != nil {
			return Listener{}, fmt.Errorf("not an address")
		}
	} else if addr, err := netip.ParseAddr(host); strings.Contains(host, ":") && (err != nil || !addr.Is6()) {
		return Listener{}, fmt.Errorf("not a host (an IPv6 address goes into brackets)")
	} else if notHost(host) {
		return Listener{}, fmt.Errorf("not a host")
	}
	return Listener{Name: strings.ToUpper(name), Host: host, Port: int(port)}, nil
}
