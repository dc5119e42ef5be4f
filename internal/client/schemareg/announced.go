package schemareg

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/security/clientlogin"
)

// askedBrokers limits the brokers that Announced asks.
const askedBrokers = 3

// Announced returns HOST:PORT of the registry that a broker runs, or an error of the kind
// NoRegistry. It prefers brokers on the hosts of the bootstrap servers.
func Announced(ctx context.Context, cl *client.Cluster, bootstrap []string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	brokers, err := cl.ListBrokers(ctx)
	if err != nil {
		return "", err
	}
	var named, others kadm.BrokerDetails
	for _, b := range brokers {
		if HasHost(bootstrap, b.Host) {
			named = append(named, b)
		} else {
			others = append(others, b)
		}
	}
	why := "the cluster announces no schema registry"
	for _, b := range append(named, others...)[:min(len(brokers), askedBrokers)] {
		settings, err := cl.Settings(ctx, client.Resource{Kind: kmsg.ConfigResourceTypeBroker, Name: strconv.Itoa(int(b.NodeID))})
		if err != nil {
			why = "the cluster cannot be asked for its schema registry: " + client.Classify(err).Message
			if client.IsDenial(err) {
				why = "the cluster cannot be asked for its schema registry, because this user lacks the right DescribeConfigs on the cluster"
				break // the other brokers have the same ACLs
			}
			continue
		}
		at := slices.IndexFunc(settings, func(s client.Setting) bool { return s.Name == config.SchemasListener })
		if at < 0 {
			break // Kafka, or an older release
		}
		listener := client.OrEmpty(settings[at].Value)
		if address, on := addressOf(listener, b.Host); address != "" {
			return address, nil
		} else if on {
			why = fmt.Sprintf("the schema registry of broker %d listens only on its own machine, at %s", b.NodeID, listener)
		}
	}
	return "", client.NewError(client.NoRegistry, "no_registry", "%s", why)
}

// addressOf returns the address at which this machine reaches the listener of a broker's registry,
// or "". The loopback address of another machine would lead to an unrelated server on this one.
func addressOf(listener, brokerHost string) (address string, on bool) {
	host, port, err := net.SplitHostPort(listener)
	switch ip, _ := netip.ParseAddr(host); {
	case err != nil || port == "0":
		return "", false
	case IsLoopback(host) && !IsLoopback(brokerHost):
		return "", true
	case host == "" || ip.IsUnspecified():
		host = brokerHost
	}
	return net.JoinHostPort(host, port), true
}

// IsLoopback reports whether a host is this machine by its name alone.
func IsLoopback(host string) bool {
	ip, _ := netip.ParseAddr(host) // a name is not on loopback
	return ip.IsLoopback() || strings.EqualFold(host, "localhost")
}

// HasHost reports whether one of the addresses is on a host. All names of loopback are equal.
func HasHost(addresses []string, host string) bool {
	return slices.ContainsFunc(addresses, func(address string) bool {
		named, _, _ := net.SplitHostPort(clientlogin.WithPort(address))
		return strings.EqualFold(named, host) || (IsLoopback(named) && IsLoopback(host))
	})
}
