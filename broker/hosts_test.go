package broker

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
)

// Opening and creating logs does not wait for the addresses of hosts in
// max.connections.per.ip.overrides, however often the settings change.
func TestLogsDoNotWaitForAddressesOfHosts(t *testing.T) {
	system := net.DefaultResolver
	defer func() { net.DefaultResolver = system }()
	asked, answer := make(chan struct{}, 1000), make(chan struct{})
	var expired atomic.Bool
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		asked <- struct{}{}
		select {
		case <-answer:
		case <-ctx.Done():
			expired.Store(true)
		}
		return nil, errors.New("the name server does not respond")
	}}
	n := startNode(t, "max.connections.per.ip.overrides=client.test:7")
	defer stopNode(t, n) // before the resolver is put back
	defer close(answer)
	for range n.workers.Files.Load().Limit {
		n.broker.copySettings()
	}
	<-asked
	done := make(chan struct{})
	n.workers.Files.Go(func() { close(done) })
	<-done
	if expired.Load() {
		t.Error("file work waits for a name server")
	}
}
