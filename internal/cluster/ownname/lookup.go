package ownname

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/net/dns/dnsmessage"
)

// answerWithin is the time for which one name server is waited for.
const answerWithin = time.Second

// LocalAddresses returns the sorted addresses of this machine, without those that are valid only on
// one link.
func LocalAddresses() (own []netip.Addr) {
	all, _ := net.InterfaceAddrs() // without addresses, the wait ends with a warning that shows that
	for _, one := range all {
		if prefix, err := netip.ParsePrefix(one.String()); err == nil && !prefix.Addr().IsLinkLocalUnicast() {
			own = append(own, prefix.Addr())
		}
	}
	slices.SortFunc(own, netip.Addr.Compare)
	return own
}

// Lookup asks the name servers of the system for a name. Package net cannot do that, because it
// prefers /etc/hosts, where the kubelet has put the name of the pod.
func Lookup(ctx context.Context, name string) ([]netip.Addr, error) {
	text, err := os.ReadFile("/etc/resolv.conf")
	if err != nil {
		return nil, err
	}
	host, _ := os.Hostname() // it only gives the default of the search list
	return lookupFirst(ctx, nameServers(string(text)), fullNames(string(text), host, name))
}

// fullNames returns the names that a resolver tries for a name, in their order (resolv.conf(5)). text is
// that of resolv.conf, and host is the name of this machine.
func fullNames(text, host, name string) (names []string) {
	if strings.HasSuffix(name, ".") {
		return []string{name}
	}
	_, ownDomain, _ := strings.Cut(host, ".")
	domains := strings.Fields(ownDomain)
	ndots := 1
	for line := range strings.Lines(text) {
		if comment := strings.IndexAny(line, "#;"); comment >= 0 {
			line = line[:comment]
		}
		switch words := strings.Fields(line); {
		case len(words) < 2:
		case words[0] == "search" || words[0] == "domain":
			domains = words[1:]
		case words[0] == "options":
			for _, option := range words[1:] {
				_, _ = fmt.Sscanf(option, "ndots:%d", &ndots) // other options do not match
			}
		}
	}
	for _, domain := range domains {
		if domain != "." {
			names = append(names, name+"."+domain)
		}
	}
	if strings.Count(name, ".") >= ndots {
		return slices.Insert(names, 0, name)
	}
	return append(names, name)
}

// lookupFirst returns the addresses of the first name that has some. If none has, the result for
// the first name decides whether that is an error. A search list often has further domains whose
// servers are out of reach, or whose servers deny the name during an outage of the first domain. A
// search that the context has ended is always an error.
func lookupFirst(ctx context.Context, servers, names []string) ([]netip.Addr, error) {
	var firstErr error
	for i, name := range names {
		found, err := lookupAt(ctx, servers, name)
		if len(found) > 0 {
			return found, nil
		}
		if i == 0 {
			firstErr = err
		}
	}
	return nil, cmp.Or(firstErr, ctx.Err())
}

// nameServers returns host:port of the servers in the text of resolv.conf.
func nameServers(text string) (servers []string) {
	for line := range strings.Lines(text) {
		if words := strings.Fields(line); len(words) >= 2 && words[0] == "nameserver" {
			servers = append(servers, net.JoinHostPort(words[1], "53"))
		}
	}
	return servers
}

// lookupAt returns the addresses from the first server that responds.
func lookupAt(ctx context.Context, servers []string, name string) ([]netip.Addr, error) {
	err := errors.New("/etc/resolv.conf has no name server")
	for _, server := range servers {
		v4, err4 := query(ctx, server, name, dnsmessage.TypeA)
		v6, _ := query(ctx, server, name, dnsmessage.TypeAAAA)
		// Some servers ignore the query for IPv6, and an empty answer to it says nothing about
		// IPv4.
		if err4 == nil || len(v6) > 0 {
			return append(v4, v6...), nil
		}
		err = err4
	}
	return nil, err
}

// query sends one question over UDP. A name that does not exist has no addresses.
func query(ctx context.Context, server, name string, kind dnsmessage.Type) (found []netip.Addr, err error) {
	question := dnsmessage.Question{Type: kind, Class: dnsmessage.ClassINET}
	if question.Name, err = dnsmessage.NewName(strings.TrimSuffix(name, ".") + "."); err != nil {
		return nil, err
	}
	request := dnsmessage.Message{
		Header:    dnsmessage.Header{ID: uint16(rand.Uint32()), RecursionDesired: true},
		Questions: []dnsmessage.Question{question},
	}
	packet, err := request.Pack()
	if err != nil {
		return nil, err
	}
	conn, err := new(net.Dialer).DialContext(ctx, "udp", server)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(answerWithin)) // it fails only on a closed connection
	if _, err := conn.Write(packet); err != nil {
		return nil, err
	}
	packet = make([]byte, 512) // the limit without EDNS (RFC 1035)
	n, err := conn.Read(packet)
	if err != nil {
		return nil, err
	}
	var response dnsmessage.Message
	if err := response.Unpack(packet[:n]); err != nil {
		return nil, err
	}
	if response.ID != request.ID || (response.RCode != dnsmessage.RCodeSuccess && response.RCode != dnsmessage.RCodeNameError) {
		return nil, errors.New(server + " has no answer: " + response.RCode.String())
	}
	for _, answer := range response.Answers {
		switch record := answer.Body.(type) {
		case *dnsmessage.AResource:
			found = append(found, netip.AddrFrom4(record.A))
		case *dnsmessage.AAAAResource:
			found = append(found, netip.AddrFrom16(record.AAAA))
		}
	}
	return found, nil
}
