package e2e

import (
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// pathProxy is the network between the commands and one broker.
type pathProxy struct {
	listener *net.TCPListener
	ended    <-chan struct{}

	rate       atomic.Int64 // bytes per second of all connections together; 0: no limit
	delay      atomic.Int64 // nanoseconds for which each piece is held, in each direction
	resetAfter atomic.Int64 // a connection is closed after so many bytes in one direction; 0: never
	dropAfter  atomic.Int64 // the path vanishes after so many further bytes; 0: never
	generation atomic.Int64 // connections of earlier generations pass nothing
	vanished   atomic.Bool

	mu       sync.Mutex
	idleFrom time.Time // the end of the transfers so far
}

func startPathProxy(t *testing.T, broker string) *pathProxy {
	t.Helper()
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	p := &pathProxy{listener: listener, ended: t.Context().Done()}
	go func() {
		for !p.vanished.Load() {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("tcp", broker)
			if err != nil {
				near.Close()
				continue
			}
			go p.forward(far, near, p.generation.Load())
			go p.forward(near, far, p.generation.Load())
		}
	}()
	return p
}

func (p *pathProxy) address() string { return p.listener.Addr().String() }

// forgetConnections drops the bytes of the present connections, as a firewall does after its
// restart.
func (p *pathProxy) forgetConnections() { p.generation.Add(1) }

// vanish also drops the attempts to connect, as soon as the shortest queue of the listener is full.
func (p *pathProxy) vanish() {
	p.vanished.Store(true)
	if raw, err := p.listener.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _ = syscall.Listen(int(fd), 0) }) // otherwise they connect and get no response
	}
}

func (p *pathProxy) forward(to, from net.Conn, generation int64) {
	defer to.Close()
	buffer := make([]byte, 16<<10)
	for passed := int64(0); p.resetAfter.Load() == 0 || passed < p.resetAfter.Load(); {
		n, err := from.Read(buffer)
		if p.dropAfter.Load() > 0 && p.dropAfter.Add(-int64(n)) <= 0 {
			p.vanish()
		}
		if p.vanished.Load() || p.generation.Load() != generation {
			<-p.ended
			return
		}
		if err != nil {
			return
		}
		<-time.After(p.reserve(n) + time.Duration(p.delay.Load()))
		if _, err := to.Write(buffer[:n]); err != nil {
			return
		}
		passed += int64(n)
	}
}

// reserve returns the time after which n bytes have passed.
func (p *pathProxy) reserve(n int) time.Duration {
	rate := p.rate.Load()
	if rate == 0 {
		return 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.idleFrom) > 50*time.Millisecond { // a late timer must not lower the rate
		p.idleFrom = time.Now()
	}
	p.idleFrom = p.idleFrom.Add(time.Duration(n) * time.Second / time.Duration(rate))
	return time.Until(p.idleFrom)
}
