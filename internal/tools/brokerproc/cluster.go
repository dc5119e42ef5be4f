package brokerproc

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/base/tcpport"
)

// Cluster has the addresses of the nodes of a cluster. The node with the id i+1 has index i. Nodes
// with only the controller role follow the brokers, and have no address for clients.
type Cluster struct {
	Clients, Controllers []string // HOST:PORT
}

// Separate returns the cluster in which the last n nodes have only the controller role. They are its
// voters, and the others have only the broker role.
func (c Cluster) Separate(n int) Cluster {
	c.Clients = slices.Clip(c.Clients[:len(c.Controllers)-n])
	return c
}

// IsSeparate reports whether each node of the cluster has one role.
func (c Cluster) IsSeparate() bool { return len(c.Clients) < len(c.Controllers) }

// NewCluster finds free addresses for n nodes. Every node has its own loopback address. No
// connection starts there, so none can take the port of a stopped node.
func NewCluster(n int) (Cluster, error) {
	return newCluster(n, func(i int) string { return fmt.Sprint("127.0.0.", 2+i) })
}

// NewIsolatedCluster is like NewCluster for clusters that run at the same time. Each node has an
// address of IsolatedHost, so another cluster cannot take its ports either.
func NewIsolatedCluster(n int) (Cluster, error) {
	return newCluster(n, func(int) string { return IsolatedHost() })
}

func newCluster(n int, host func(i int) string) (Cluster, error) {
	var hosts []string
	for i := range n {
		hosts = append(hosts, host(i))
	}
	all, err := FreeAddresses(append(hosts, hosts...)...)
	if err != nil {
		return Cluster{}, err
	}
	return Cluster{Clients: all[:n], Controllers: all[n:]}, nil
}

var isolatedHosts atomic.Uint32

// IsolatedHost returns a loopback address that is made of the process id and a counter. A port that
// was found there stays free until its server starts. The addresses repeat after 254 calls.
func IsolatedHost() string {
	pid := os.Getpid()
	return fmt.Sprintf("127.%d.%d.%d", 1+pid/256%254, pid%256, 1+isolatedHosts.Add(1)%254)
}

// Settings returns the settings that make a broker node i of the cluster. A single node needs no
// controller listener. The brokers of separate controllers replicate over their listener for clients.
func (c Cluster) Settings(i int) []string {
	id, voters := fmt.Sprint("node.id=", i+1), "controller.quorum.voters="+c.Voters()
	if i >= len(c.Clients) {
		return []string{id, "listeners=CONTROLLER://" + c.Controllers[i], voters, "process.roles=controller"}
	}
	listeners := "listeners=PLAINTEXT://" + c.Clients[i]
	if len(c.Controllers) <= 1 {
		return []string{id, listeners}
	}
	settings := []string{id, listeners + ",CONTROLLER://" + c.Controllers[i], voters}
	if c.IsSeparate() {
		settings = append(settings, "process.roles=broker", "inter.broker.listener.name=PLAINTEXT")
	}
	return settings
}

// KafkaSettings is like Settings for a node of a cluster of Apache Kafka, which has fewer defaults.
// The node has both roles.
func (c Cluster) KafkaSettings(i int) []string {
	return append(c.Settings(i), "process.roles=broker,controller", "advertised.listeners=PLAINTEXT://"+c.Clients[i],
		"controller.listener.names=CONTROLLER", "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT")
}

// Voters returns the value of controller.quorum.voters: the separate controllers, or else all nodes.
func (c Cluster) Voters() string {
	var voters []string
	for i, address := range c.Controllers {
		if !c.IsSeparate() || i >= len(c.Clients) {
			voters = append(voters, fmt.Sprintf("%d@%s", i+1, address))
		}
	}
	return strings.Join(voters, ",")
}

// Options returns the flags for some settings of the form key=value.
func Options(settings ...string) (flags []string) {
	for _, setting := range settings {
		flags = append(flags, "-o", setting)
	}
	return flags
}

// recent has the last addresses that FreeAddresses has returned. Their servers may not have started
// yet, so the kernel can offer them again.
var recent struct {
	sync.Mutex
	addresses [1024]string
	next      int
}

// claim reports whether an address is not among the recent ones, and then adds it.
func claim(address string) bool {
	recent.Lock()
	defer recent.Unlock()
	if slices.Contains(recent.addresses[:], address) {
		return false
	}
	recent.addresses[recent.next] = address
	recent.next = (recent.next + 1) % len(recent.addresses)
	return true
}

// FreeAddresses returns a free address on each of the hosts. The addresses differ from each other,
// and from those of recent calls.
func FreeAddresses(hosts ...string) (addresses []string, err error) {
	for len(addresses) < len(hosts) {
		l, err := tcpport.Listen(hosts[len(addresses)] + ":0")
		if err != nil {
			return nil, err
		}
		defer l.Close() // keeps the port until all are found
		if address := l.Addr().String(); claim(address) {
			addresses = append(addresses, address)
		}
	}
	return addresses, nil
}
