package member

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/quorum"
)

// maxIntroduction is the size of the largest introduction that Introduce reads, in bytes.
const maxIntroduction = 64 << 20

// Introduce asks the node at the address of its controller listener for its cluster. It is for other
// programs than the nodes, which keep their connections.
func Introduce(ctx context.Context, d *peer.Dialer, address string, timeout time.Duration) (*quorum.Introduction, error) {
	return introduceTo(ctx, "", d, address, timeout)
}

// whoQuestion returns the request for an introduction. It names the cluster of the sender, if there is
// one, so that a single voter of another cluster does not grow for it.
func whoQuestion(cluster string) []byte {
	request := &controllerRequest{Who: true, details: details{Cluster: cluster}}
	return request.encode()
}

// introduceTo is Introduce for a node of that cluster.
func introduceTo(ctx context.Context, cluster string, d *peer.Dialer, address string, timeout time.Duration) (*quorum.Introduction, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	conn, err := d.Dial(ctx, address, timeout, nil)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) }) // ends reads and writes
	defer stop()
	response, err := nodecall.Exchange(conn, nodecall.Controller, whoQuestion(cluster), maxIntroduction)
	if err != nil {
		return nil, err
	}
	a := new(controllerResponse)
	if err := json.Unmarshal(response, a); err != nil {
		return nil, err
	}
	if a.Who == nil {
		return nil, errors.New("it has not introduced itself")
	}
	return a.Who, nil
}

// introduction returns the cluster and the members of the quorum as this node knows them. The
// addresses may be newer than those in the metadata log.
func (l *locator) introduction() *quorum.Introduction {
	im := l.image()
	me := &quorum.Introduction{Node: l.id, Directory: l.o.Metadata.ID(), ClusterID: im.ClusterID(), Founders: l.quorum.Founders()}
	me.Incarnation, me.Replicates = l.o.Incarnation, l.wantsReplicas()
	me.ControllerOnly, me.Level = l.controllerOnly, im.ReachableLevel()
	moved := map[int32]config.Voter{}
	l.addLocations(im, moved)
	if self, ok := l.selfAsMember(0); ok {
		moved[l.id] = addressOf(&self)
	}
	im.EachNode(func(other *meta.Node) bool {
		n := *other
		if at, ok := moved[n.ID]; ok {
			n.Host, n.Port = at.Host, at.Port
		}
		me.Nodes = append(me.Nodes, n)
		return true
	})
	if source := l.refetchSource; source != nil && me.Nodes == nil {
		// Another node without its log would take this quorum for a new one, and vote at once.
		me.ClusterID, me.Nodes = source.ClusterID, source.Nodes
		me.Level = source.Level
	}
	return me
}
