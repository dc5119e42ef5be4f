package broker

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"
)

// Opening and creating logs does not wait for the addresses of hosts in
// max.connections.per.ip.overrides, however often the settings change.
func TestLogsDoNotWaitForAddressesOfHosts(t *testing.T) {
	system := net.DefaultResolver
	defer func() { net.DefaultResolver = system }()
	asked := make(chan struct{}, 1000)
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		asked <- struct{}{}
		<-ctx.Done()
		return nil, errors.New("the name server does not respond")
	}}
	n := startNode(t, "max.connections.per.ip.overrides=client.test:7")
	for range n.workers.Files.Load().Limit {
		n.copySettings()
	}
	<-asked
	done := make(chan struct{})
	n.workers.Files.Go(func() { close(done) })
	select {
	case <-done:
	case <-time.After(2 * time.Second):
		t.Error("file work waits for a name server")
	}
}
