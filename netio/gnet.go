package netio

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"reflect"
	"runtime/debug"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/panjf2000/gnet/v2"
	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/base/sleep"
)

// engine is gnet's event loops. Only this file and gnet_pool.go name gnet.
//
// It uses gnet.Client, which is gnet's engine without listeners. A gnet server would end without an
// error when accept fails for lack of a descriptor, and close all its connections. So accept.go
// accepts connections and assigns each to a loop.
//
// Each loop keeps one connection of its own, a sentinel. The sentinel gives access to the loop's
// handle. If it closes while the server runs, the loop has ended. That is fatal, because its
// connections are gone and new ones would wait forever.
type engine struct {
	server *Server
	client *gnet.Client
	loops  []*gnetLoop
	ends   []net.Conn // other ends of the sentinels
}

const (
	readBuffer  = 256 << 10 // largest result of budget.readSize
	gnetModule  = "github.com/panjf2000/gnet/v2"
	gnetVersion = "v2.9.8"
)

// gnetLoop is one of gnet's loops.
type gnetLoop struct {
	handle gnet.EventLoop
	epoll  int // epoll instance of the loop
	loop   *loop
	input  *sleep.Input // waits until epoll is readable
	// hasTasks is a field of gnet. While it is 1, a new task causes no event.
	hasTasks   *int32
	tasksEvent int       // gnet's eventfd, which reports the tasks
	sentinel   net.Conn  // the other end
	poked      bool      // the sentinel has an unread byte; owned by the loop's goroutine
	continues  bool      // the event of the sentinel runs a pass; owned by the loop's goroutine
	ranAt      time.Time // time of the last call of Run
	guestLoop
}

// rareTasks is the interval from which tasks count as rare.
const rareTasks = 10 * time.Millisecond

type sentinel struct{ loop *loop }

func startEngine(s *Server) (*engine, error) {
	e := &engine{server: s}
	client, err := gnet.NewClient(&events{server: s}, gnet.WithOptions(gnet.Options{
		NumEventLoop:  len(s.loops),
		ReadBufferCap: s.budget.readSize(),
		Logger:        gnetLog{s.log},
	}))
	if err != nil {
		return nil, fmt.Errorf("gnet: %w", err)
	}
	if err := client.Start(); err != nil {
		return nil, fmt.Errorf("gnet: %w", err)
	}
	e.client = client
	withGnetPool(func() {}) // gnet has opened the pool, and no connection may ever come
	for _, l := range s.loops {
		if err := e.attachLoop(l); err != nil {
			s.stopping.Store(true)
			e.stop()
			return nil, err
		}
	}
	return e, nil
}

// attachLoop puts a sentinel on the next of gnet's loops, and connects that loop with l.
func (e *engine) attachLoop(l *loop) error {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return fmt.Errorf("socketpair: %w", err)
	}
	var ends [2]net.Conn
	for i, fd := range fds {
		f := os.NewFile(uintptr(fd), "sentinel")
		ends[i], err = net.FileConn(f)
		_ = f.Close() // FileConn has made a duplicate
		if err != nil {
			return fmt.Errorf("sentinel: %w", err)
		}
	}
	e.ends = append(e.ends, ends[1])
	// gnet chooses the loop with the fewest connections.
	conn, err := e.client.EnrollContext(ends[0], sentinel{l})
	if err != nil {
		return fmt.Errorf("gnet: %w", err)
	}
	g := &gnetLoop{handle: conn.EventLoop(), loop: l, sentinel: ends[1]}
	for _, other := range e.loops {
		if other.handle == g.handle {
			return fmt.Errorf("gnet %s gives out its loops in another way than %s, for which netio is written", loadedGnet(), gnetVersion)
		}
	}
	if g.epoll, g.tasksEvent, g.hasTasks, err = pollerOf(g.handle); err != nil {
		return err
	}
	if err := g.watch(conn.Fd(), unix.EPOLLIN|unix.EPOLLPRI); err != nil {
		return fmt.Errorf("gnet %s does not keep its sockets where %s does, for which netio is written: %w", loadedGnet(), gnetVersion, err)
	}
	if g.input, err = sleep.NewInput(g.epoll); err != nil {
		return err
	}
	g.guest = e.server.solo.NewGuest(g.epoll, g.serve)
	g.sockets = map[int32]*Conn{}
	e.loops = append(e.loops, g)
	l.waker, l.transport = g, g
	// A new loop waits in gnet's system call and keeps its processor. If all loops did so, the
	// start would stand still for up to 10 ms. An event leads the loop to await, where it parks.
	return g.handle.Execute(context.Background(), gnet.RunnableFunc(func(context.Context) error {
		g.poke() // After an error gnet waits by itself.
		return nil
	}))
}

// pollerOf finds three private fields of gnet. netio needs them to pause reading, to wait for
// events, and to repeat the event of the tasks.
func pollerOf(handle gnet.EventLoop) (fd, tasksEvent int, hasTasks *int32, err error) {
	defer func() {
		if p := recover(); p != nil {
			fd, err = -1, fmt.Errorf("gnet %s is built in another way than %s, for which netio is written: eventloop.poller.fd, efd and wakeupCall: %v",
				loadedGnet(), gnetVersion, p)
		}
	}()
	poller := reflect.Indirect(reflect.ValueOf(handle)).FieldByName("poller").Elem()
	flag := poller.FieldByName("wakeupCall").Addr().Convert(reflect.TypeFor[*int32]())
	return int(poller.FieldByName("fd").Int()), int(poller.FieldByName("efd").Int()), (*int32)(flag.UnsafePointer()), nil
}

// loadedGnet returns the version of gnet in this program.
func loadedGnet() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, m := range info.Deps {
			if m.Path == gnetModule {
				return m.Version
			}
		}
	}
	return "of unknown version"
}

// enrolled is the result of assigning a connection to a loop.
type enrolled = gnet.RegisteredResult

// follow waits until the loop has taken the connection over.
func (e enrolment) follow() {
	var r enrolled
	select {
	case r = <-e.result:
	case <-e.c.loop.ended:
		// The state of the connection now says whether the loop has taken it over.
	}
	e.c.loop.server.refusal.forget(e.c)
	if r.Err == nil && e.c.state.Load() == accepted {
		// gnet closes it without an error
		r.Err = errors.New("the event loop could not watch the socket, or has ended")
	}
	if r.Err != nil {
		e.c.lost(r.Err)
	}
}

// nowhereIP replaces the addresses in gnet's copy of a connection.
var nowhereIP = net.IPv4zero.To4()

// enroll gives an accepted connection to a loop. The result comes on the channel. On success the
// loop owns a duplicate, and nc is closed.
func (e *engine) enroll(c *Conn, nc *net.TCPConn) (result <-chan enrolled, err error) {
	for _, a := range []net.Addr{nc.LocalAddr(), nc.RemoteAddr()} {
		if tcp, ok := a.(*net.TCPAddr); ok {
			// Conn has the address. gnet's copy would keep the buffer of accept alive.
			tcp.IP = nowhereIP
			// When the connection closes, gnet puts the bytes of the zone's name into a pool of
			// buffers, although they are not its own.
			tcp.Zone = ""
		}
	}
	withGnetPool(func() {
		result, err = e.loops[c.loop.index].handle.Enroll(gnet.NewContext(context.Background(), c), nc)
	})
	return result, err
}

// stop ends the loops and waits for them. Their connections close.
func (e *engine) stop() {
	if err := e.client.Stop(); err != nil {
		e.server.log.Debug("gnet has stopped", "err", err)
	}
	for _, g := range e.loops {
		g.guest.Close()
		g.input.Close()
	}
	for _, c := range e.ends {
		_ = c.Close()
	}
}

// wake implements waker.
func (g *gnetLoop) wake() {
	g.woken.Store(true)
	if !g.guest.Poke() {
		g.execute()
	}
}

// execute makes gnet call Run.
func (g *gnetLoop) execute() {
	if err := g.handle.Execute(context.Background(), g); err != nil {
		// The engine has stopped. Remaining items are handled when the loop is stopped.
		g.loop.server.log.Debug("wake of a stopped loop", "err", err)
	}
}

// Run implements gnet.Runnable. It runs after execute.
func (g *gnetLoop) Run(context.Context) error {
	g.woken.Store(false)
	g.loop.pass()
	// A task cannot call await. The way through the sentinel pays only if a long wait may follow.
	now := time.Now()
	if now.Sub(g.ranAt) >= rareTasks {
		g.poke() // after an error gnet waits by itself
	}
	g.ranAt = now
	return nil
}

// poke causes an event of the sentinel, unless one is waiting. It returns false after an error.
func (g *gnetLoop) poke() bool {
	if !g.poked {
		_, err := g.sentinel.Write(oneByte[:])
		g.poked = err == nil
	}
	return g.poked
}

var oneByte [1]byte

// await returns when gnet has an event to handle. So gnet does not wait by itself: it would yield
// before each wait, which wakes another thread, and keep its processor however long it waits.
//
// gnet may have read more events than it has handled. Those of sockets are reported again. That of
// its tasks is reported only once, so await looks at hasTasks.
func (g *gnetLoop) await() {
	if atomic.LoadInt32(g.hasTasks) == 0 {
		g.stay()
	}
	if atomic.LoadInt32(g.hasTasks) == 0 {
		_ = g.input.Wait(0) // after an error gnet waits by itself
	}
}

// watch sets the events that gnet's loop gets for a socket. This agrees with gnet's own state as
// long as gnet's outbound buffer stays empty.
func (g *gnetLoop) watch(fd int, events uint32) error {
	if err := unix.EpollCtl(g.epoll, unix.EPOLL_CTL_MOD, fd, &unix.EpollEvent{Events: events, Fd: int32(fd)}); err != nil {
		return fmt.Errorf("epoll_ctl: %w", err)
	}
	return nil
}

// runLateAfterEvents implements transport, as do the next four. It calls poll, because
// epoll_wait would take the event of gnet's tasks away. epoll reports sockets in the order in which
// they became ready, so the sentinel comes last.
func (g *gnetLoop) runLateAfterEvents() bool {
	fds, now := [1]unix.PollFd{{Fd: int32(g.epoll), Events: unix.POLLIN}}, unix.Timespec{}
	n, _, errno := unix.RawSyscall6(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&fds)), 1, uintptr(unsafe.Pointer(&now)), 0, 0, 0)
	return errno == 0 && n > 0 && g.poke()
}

// continueAfterEvents uses the sentinel, too. A task would not help, because gnet runs its tasks before
// it looks at the sockets again.
func (g *gnetLoop) continueAfterEvents() bool {
	g.continues = true
	return g.poke()
}

func (g *gnetLoop) pause(c *Conn) error { return g.watch(c.fd, 0) }

func (g *gnetLoop) resume(c *Conn) error { return g.watch(c.fd, unix.EPOLLIN|unix.EPOLLPRI) }

func (g *gnetLoop) close(c *Conn) {
	if err := g.handle.Close(c.sock.(gnet.Conn)); err != nil { // calls OnClose
		g.loop.server.log.Error("close of a connection", "err", err)
	}
}

// events receives gnet's calls.
type events struct {
	gnet.BuiltinEventEngine
	server *Server
}

func (e *events) OnOpen(conn gnet.Conn) ([]byte, gnet.Action) {
	if c, ok := conn.Context().(*Conn); ok {
		c.loop.beginEvent(c)
		c.loop.transport.(*gnetLoop).sockets[int32(conn.Fd())] = c
		c.opened(conn.Fd(), conn)
		c.loop.end()
	}
	return nil, gnet.None
}

func (e *events) OnTraffic(conn gnet.Conn) gnet.Action {
	// Taking all bytes returns gnet's read buffer itself and not a copy.
	p, _ := conn.Next(-1)
	switch c := conn.Context().(type) {
	case *Conn:
		c.loop.beginEvent(c)
		c.feed(p, len(p) == c.loop.server.budget.readSize())
		c.loop.end()
		c.loop.transport.(*gnetLoop).await()
	case sentinel:
		g := c.loop.transport.(*gnetLoop)
		g.poked = false
		if g.continues { // first, so that a request that needs two turns still gets one flush
			g.continues = false
			g.loop.continuePass()
		}
		g.loop.runLate()
		g.await()
	}
	return gnet.None
}

func (e *events) OnClose(conn gnet.Conn, err error) gnet.Action {
	switch c := conn.Context().(type) {
	case *Conn:
		c.loop.beginEvent(c)
		delete(c.loop.transport.(*gnetLoop).sockets, int32(conn.Fd()))
		c.detached(err)
		c.loop.end()
	case sentinel:
		if !e.server.stopping.Load() {
			if err == nil {
				err = errors.New("an event loop has stopped")
			}
			close(c.loop.ended)
			e.server.died(err)
		}
	}
	return gnet.None
}

// gnetLog passes gnet's warnings and errors to the server's log, and drops the rest.
type gnetLog struct{ log *slog.Logger }

func (l gnetLog) Debugf(string, ...any)         {}
func (l gnetLog) Infof(string, ...any)          {}
func (l gnetLog) Warnf(format string, a ...any) { l.log.Warn("gnet", "err", fmt.Sprintf(format, a...)) }
func (l gnetLog) Errorf(format string, a ...any) {
	l.log.Error("gnet", "err", fmt.Sprintf(format, a...))
}
func (l gnetLog) Fatalf(format string, a ...any) {
	l.log.Error("gnet", "err", fmt.Sprintf(format, a...))
}
