package member

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/internal/peer"
)

// An IP address that one node has freed may belong to another one before DNS shows that. So each new
// connection checks which node responds. At a controller listener it asks for an introduction, which all
// releases give. At a listener between brokers the greeting names the expected broker, and on a stream
// the first frame does.

const (
	// noCluster is the Cluster of a question that must not make a single voter expect further nodes.
	noCluster = "-"
	// wrongNodeLogEvery is the shortest time between two messages about one address.
	wrongNodeLogEvery = time.Minute
)

// briefQuestion returns the request that asks a node for its id and its cluster.
func briefQuestion() []byte {
	return (&controllerRequest{Who: true, details: details{Cluster: noCluster, Brief: true}}).encode()
}

// expectNode returns peer.Dialer.Verify for the controller listener of a node.
func (ls *Links) expectNode(id int32, address string) func(net.Conn) error {
	question := briefQuestion()
	var loggedAt atomic.Pointer[time.Time]
	return func(conn net.Conn) error {
		response, err := nodecall.Exchange(conn, nodecall.Controller, question, maxIntroduction)
		if err != nil {
			return err
		}
		var b controllerResponse
		if err := json.Unmarshal(response, &b); err != nil || b.Who == nil {
			return fmt.Errorf("the process at %s has not introduced itself", address)
		}
		if b.Who.Node == id && mayBeSameCluster(b.Who.ClusterID, ls.image().ClusterID()) {
			return nil
		}
		now, last := time.Now(), loggedAt.Load()
		if (last == nil || now.Sub(*last) >= wrongNodeLogEvery) && loggedAt.CompareAndSwap(last, &now) {
			ls.log.Warn("another node responds at the address of a node", "node", id, "address", address, "ip", conn.RemoteAddr(),
				"found", b.Who.Node, "cluster", b.Who.ClusterID, "remedy", "if this lasts, correct the address or its DNS record")
		}
		return peer.ErrWrongNode
	}
}

// mayBeSameCluster compares two cluster ids. A new node has none yet.
func mayBeSameCluster(a, b string) bool { return a == "" || b == "" || a == b }

// greetingFor returns the body of nodecall.Greeting: the id of the expected broker in four bytes, and
// the id of the cluster. It is empty below meta.StreamLevel.
func (ls *Links) greetingFor(id int32) []byte {
	if !ls.hasStreamLevel() {
		return nil
	}
	return append(binary.BigEndian.AppendUint32(nil, uint32(id)), ls.image().ClusterID()...)
}

// The body of a greeting follows its key.
const greetingBrokerAt, greetingClusterAt = 2, 6

// IsPeerGreeting reports whether a frame is nodecall.Greeting.
func IsPeerGreeting(frame []byte) bool {
	return (len(frame) == greetingBrokerAt || len(frame) >= greetingClusterAt) && nodecall.KeyOf(frame) == nodecall.KeyGreeting
}

// CheckGreeting returns an error if a greeting is meant for another broker than this one.
func CheckGreeting(frame []byte, self int32, cluster string) error {
	if len(frame) < greetingClusterAt {
		return nil
	}
	id, itsCluster := int32(binary.BigEndian.Uint32(frame[greetingBrokerAt:])), frame[greetingClusterAt:]
	if id == self && string(itsCluster) == cluster {
		return nil
	}
	return fmt.Errorf("this is broker %d of the cluster %s, not broker %d of %.64s; if this lasts, correct the address or its DNS record",
		self, cluster, id, itsCluster)
}
