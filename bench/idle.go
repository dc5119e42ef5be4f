package bench

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	idleOpening = 64                     // connections opened concurrently
	idlePace    = 500 * time.Microsecond // pause between two connections: 2,000 a second
)

// idleConns are connections that send one request and then stay idle. No goroutine waits on them,
// so they cost the generator nothing. closed finds the connections that the broker has closed.
type idleConns struct{ conns []net.Conn }

// openIdle opens n connections, spread over the brokers. It returns when each one got a response
// once.
func openIdle(ctx context.Context, connect connector, brokers []string, n int) (*idleConns, error) {
	all := &idleConns{conns: make([]net.Conn, n)}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var next atomic.Int64
	var opening sync.WaitGroup
	pace := time.NewTicker(idlePace)
	defer pace.Stop()
	for range min(idleOpening, n) {
		opening.Go(func() {
			for {
				select {
				case <-pace.C:
				case <-ctx.Done():
					return
				}
				i := int(next.Add(1)) - 1
				if i >= n {
					return
				}
				conn, err := dialAndAsk(connect, brokers[i%len(brokers)])
				if err != nil {
					cancel(fmt.Errorf("idle connection %d of %d: %w", i+1, n, withRemedy(err)))
					return
				}
				all.conns[i] = conn
			}
		})
	}
	opening.Wait()
	if err := context.Cause(ctx); err != nil {
		all.close()
		return nil, err
	}
	return all, nil
}

// withRemedy adds a remedy to errors that are caused by a limit of this machine.
func withRemedy(err error) error {
	switch {
	case errors.Is(err, syscall.EMFILE):
		return fmt.Errorf("%w: this process may open %d files; raise the limit (ulimit -n) or use fewer connections", err, mostFiles())
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return fmt.Errorf("%w: no local port is free; widen net.ipv4.ip_local_port_range or use fewer connections", err)
	}
	return err
}

// closed returns the number of connections that the broker has closed.
func (i *idleConns) closed() (n int) {
	if i == nil {
		return 0
	}
	for _, conn := range i.conns {
		if isClosed(conn) {
			n++
		}
	}
	return n
}

// close closes all connections. The receiver may be nil.
func (i *idleConns) close() {
	if i == nil {
		return
	}
	for _, conn := range i.conns {
		if conn != nil {
			conn.Close()
		}
	}
}
