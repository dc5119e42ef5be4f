package broker

import (
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/quorum"
)

// ControllerStats has one node of the cluster with only the controller role.
type ControllerStats struct {
	ID      int32
	Address string // address of the node's controller listener
	Votes   bool
}

// IsBroker reports whether the node has the broker role.
func (s *NodeStats) IsBroker() bool { return s.Roles != "controller" }

func (v View) roles() string {
	switch {
	case config.ControllerOnly(v.n.config):
		return "controller"
	case slices.Contains(v.n.config.List("process.roles"), "controller"):
		return "broker,controller"
	}
	return "broker"
}

func controllersIn(im *meta.Image) (all []ControllerStats) {
	im.EachNode(func(m *meta.Node) bool {
		if im.Controller(m.ID) != nil {
			all = append(all, ControllerStats{m.ID, net.JoinHostPort(m.Host, strconv.Itoa(m.Port)), m.Votes})
		}
		return true
	})
	return all
}

// ControllerAddress returns the address on which the controller listener listens. It returns "" for a
// node that runs alone.
func (v View) ControllerAddress() string { return v.n.member.ListenAddress() }

const (
	controllerSilenceMs = 3000 // time without a message after which a controller counts as down
	// quorumPatience limits the wait for the goroutine of the quorum, which may wait for the disk.
	quorumPatience = time.Second
)

// SilentControllers returns the nodes with only the controller role from which this node has not heard
// for three seconds. known is false unless it is the active controller of a cluster with such nodes.
func (v View) SilentControllers() (ids []int32, known bool) {
	n, im := v.n, v.n.image()
	if im.ControllerCount() == 0 || n.quorum.Leader() != n.id {
		return nil, false
	}
	result := make(chan []quorum.Replica, 1)
	n.quorum.Replicas(func(list []quorum.Replica, _ error) { result <- list }) // nil after a loss of the leadership
	select {
	case list := <-result:
		for _, r := range list {
			if im.Controller(r.Node) != nil && r.Heard < n.wall()-controllerSilenceMs {
				ids = append(ids, r.Node)
			}
		}
		return ids, list != nil
	case <-time.After(quorumPatience):
		return nil, false
	}
}

// leaderlessIn returns the number of partitions without a leader.
func leaderlessIn(im *meta.Image) (count int) {
	im.EachTopic(func(t *meta.Topic) bool {
		for i := range t.Partitions {
			count += oneIf(t.Partitions[i].Leader == meta.NoLeader)
		}
		return true
	})
	return count
}
