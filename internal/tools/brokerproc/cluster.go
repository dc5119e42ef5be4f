package brokerproc

import (
	"fmt"
	"net"
	"strings"
)

// Cluster has the addresses of the nodes of a cluster. The node with the id i+1 has index i.
type Cluster struct {
	Clients, Controllers []string // HOST:PORT
}

// NewCluster finds free addresses for n nodes. Every node has its own loopback address. No
// connection starts there, so none can take the port of a stopped node.
func NewCluster(n int) (Cluster, error) {
	var hosts []string
	for i := range 2 * n {
		hosts = append(hosts, fmt.Sprint("127.0.0.", 2+i%n))
	}
	all, err := FreeAddresses(hosts...)
	if err != nil {
		return Cluster{}, err
	}
	return Cluster{Clients: all[:n], Controllers: all[n:]}, nil
}

// Settings returns the settings that make a broker node i of the cluster. A single node needs no
// controller listener.
func (c Cluster) Settings(i int) []string {
	id, listeners := fmt.Sprint("node.id=", i+1), "listeners=PLAINTEXT://"+c.Clients[i]
	if len(c.Clients) == 1 {
		return []string{id, listeners}
	}
	var voters []string
	for j, address := range c.Controllers {
		voters = append(voters, fmt.Sprintf("%d@%s", j+1, address))
	}
	return []string{id, listeners + ",CONTROLLER://" + c.Controllers[i], "controller.quorum.voters=" + strings.Join(voters, ",")}
}

// Options returns the flags for some settings of the form key=value.
func Options(settings ...string) (flags []string) {
	for _, setting := range settings {
		flags = append(flags, "-o", setting)
	}
	return flags
}

// FreeAddresses returns a free address on each of the hosts. The addresses differ.
func FreeAddresses(hosts ...string) (addresses []string, err error) {
	for _, host := range hosts {
		l, err := net.Listen("tcp", host+":0")
		if err != nil {
			return nil, err
		}
		defer l.Close() // keeps the port until all are found
		addresses = append(addresses, l.Addr().String())
	}
	return addresses, nil
}
