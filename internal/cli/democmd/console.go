//go:build linux && !386 && !arm

package democmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/web/console"
)

// visitorPause is the time for which the button Pause stops a broker.
const visitorPause = 600 * time.Millisecond

// consoleDemo serves the console of a running broker at an address of the demo, so the page
// outlives each broker. It adds the route that kills and starts brokers and consumers, which no
// broker has.
type consoleDemo struct {
	*clusterDemo
	transport http.Transport
	// requests go to the goroutine of the demo. It starts all brokers, because the kernel kills a
	// broker when the thread that started it ends.
	requests   chan visitorRequest
	background sync.WaitGroup

	mu     sync.Mutex // the mutex also guards the members of the groups
	admins [3]string  // the admin listener of each broker; "" while it does not run
}

// visitorRequest is a press of a button.
type visitorRequest struct {
	Action string // kill, start or pause
	Broker int32
	Member string // client id of the member; empty for a broker
	done   chan error
}

// serveConsole runs the order system until the context or --duration ends.
func (m *clusterDemo) serveConsole(ctx context.Context) error {
	listener, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", m.flags.port))
	if err != nil {
		return cli.NewFailure(cli.ExitFailed, "port_in_use", "the console cannot listen: "+err.Error(),
			"use another port with --port N; --port 0 chooses a free port")
	}
	defer listener.Close()
	if err := m.begin(ctx); err != nil {
		return err
	}
	defer m.close()
	d := &consoleDemo{clusterDemo: m, requests: make(chan visitorRequest)}
	for i, node := range m.nodes.Nodes {
		d.admins[i] = node.Admin
	}
	ctx, cancel := context.WithCancel(ctx)
	defer d.background.Wait()
	defer cancel()
	d.background.Go(func() { _ = m.stream.run(ctx, nil) }) // ends with the error of the context
	if err := m.groupsStart(ctx); err != nil {
		return err
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /console/api/demo", d.describe)
	mux.HandleFunc("POST /console/api/demo", d.receive)
	mux.HandleFunc("/", d.forward)
	server := &http.Server{Handler: console.Guard(nil, mux), ReadHeaderTimeout: 5 * time.Second, BaseContext: func(net.Listener) context.Context { return ctx }}
	d.background.Go(func() { _ = server.Serve(listener) }) // ends with Close
	defer server.Close()
	m.story.tell("the console is at http://%s/ and has buttons that kill brokers and consumers; Ctrl-C ends the demo", listener.Addr())
	var over <-chan time.Time
	if m.flags.length > 0 {
		over = time.After(m.flags.length)
	}
	for {
		select {
		case r := <-d.requests:
			r.done <- d.carryOut(ctx, r)
		case <-over:
			return nil
		case <-ctx.Done():
			return nil
		}
	}
}

// forward passes a request to the first broker that runs.
func (d *consoleDemo) forward(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 4<<20))
	if err != nil {
		http.Error(w, "the request cannot be read: "+err.Error(), http.StatusBadRequest)
		return
	}
	for i := range d.admins {
		address := d.adminOf(int32(i + 1))
		if address == "" {
			continue
		}
		out := r.Clone(r.Context())
		out.RequestURI = ""
		out.URL.Scheme = "http"
		out.URL.Host = address
		out.Body = http.NoBody
		out.ContentLength = int64(len(body))
		out.TransferEncoding = nil
		if len(body) > 0 {
			out.Body = io.NopCloser(bytes.NewReader(body))
		}
		response, err := d.transport.RoundTrip(out)
		if err == nil {
			defer response.Body.Close()
			maps.Copy(w.Header(), response.Header)
			w.Header().Set("Millrace-Demo", "1") // the page then shows the buttons
			w.WriteHeader(response.StatusCode)
			_, _ = io.Copy(w, response.Body) // the browser may have gone
			return
		}
		if r.Method != http.MethodGet && r.URL.Path != "/console/api/records" {
			break // the broker may have carried out the change
		}
	}
	http.Error(w, "no broker of the demo has responded", http.StatusBadGateway)
}

func (d *consoleDemo) adminOf(broker int32) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.admins[broker-1]
}

// setAdmin records that a broker runs, or with "" that it does not.
func (d *consoleDemo) setAdmin(broker int32, address string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.admins[broker-1] = address
}

// describe tells the page which brokers and members run, and what the ledgers of the groups say.
func (d *consoleDemo) describe(w http.ResponseWriter, _ *http.Request) {
	var brokers, members []map[string]any
	var lost int64
	d.mu.Lock()
	for i, address := range d.admins {
		brokers = append(brokers, map[string]any{"id": i + 1, "running": address != ""})
	}
	for _, g := range d.groups {
		lost += g.ledger.proof(0).Lost
		for _, m := range g.members {
			members = append(members, map[string]any{"name": m.clientID(), "group": g.name, "running": !m.wires.isCut()})
		}
	}
	d.mu.Unlock()
	_, acknowledged, longest := d.stream.counts()
	console.Respond(w, map[string]any{"brokers": brokers, "members": members,
		"sentence": fmt.Sprintf("%s orders are acknowledged, the slowest after %s. The groups check the order numbers of each customer, and miss %s.",
			cli.Thousands(acknowledged), ms(longest), cli.Thousands(lost))}, nil, cli.Hint)
}

func (d *consoleDemo) receive(w http.ResponseWriter, r *http.Request) {
	request := visitorRequest{done: make(chan error, 1)}
	err := console.ReadJSON(w, r, 1<<10, &request)
	if err == nil {
		select {
		case d.requests <- request:
			err = <-request.done
		case <-r.Context().Done():
			err = r.Context().Err()
		}
	}
	console.Respond(w, struct{}{}, err, cli.Hint)
}

func (d *consoleDemo) carryOut(ctx context.Context, r visitorRequest) error {
	if r.Member != "" {
		return d.changeMember(ctx, r)
	}
	if r.Broker < 1 || int(r.Broker) > len(d.admins) {
		return fmt.Errorf("the demo has no broker %d", r.Broker)
	}
	node := d.nodes.Nodes[r.Broker-1]
	switch running := !node.Ended(); {
	case r.Action == "kill" && running:
		if !slices.ContainsFunc([]int32{1, 2, 3}, func(id int32) bool { return id != r.Broker && d.adminOf(id) != "" }) {
			return errors.New("the last broker serves this page; start another one first")
		}
		d.setAdmin(r.Broker, "")
		node.Kill()
		d.story.tell("KILL -9 broker %d", r.Broker)
	case r.Action == "pause" && running:
		d.story.tell("broker %d is paused for %s; the page Latency shows the requests that wait for it", r.Broker, ms(visitorPause))
		return errors.Join(node.Cmd.Process.Signal(syscall.SIGSTOP), clock.Sleep(ctx, visitorPause), node.Cmd.Process.Signal(syscall.SIGCONT))
	case r.Action == "start" && !running:
		if err := d.nodes.Restart(ctx, r.Broker); err != nil {
			return err
		}
		d.setAdmin(r.Broker, node.Admin)
		d.story.tell("broker %d runs again after %s", r.Broker, ms(node.ReadyAfter))
		d.background.Go(func() { d.returnLeaders(ctx) })
	case r.Action == "kill":
		d.setAdmin(r.Broker, "") // it has ended by itself
	default:
		return fmt.Errorf("broker %d cannot %s now", r.Broker, cli.Printable(r.Action))
	}
	return nil
}

// returnLeaders elects the preferred leaders when all replicas are in sync. It gives up if another
// broker stays down, because the start of that one tries again.
func (d *consoleDemo) returnLeaders(ctx context.Context) {
	for limit := time.Now().Add(demoPatience); time.Now().Before(limit) && clock.Sleep(ctx, time.Second) == nil; {
		if _, whole, _ := d.leaders(ctx); whole {
			if _, err := d.admin.ElectLeaders(ctx, kadm.ElectPreferredReplica, nil); err == nil {
				return
			}
		}
	}
}

func (d *consoleDemo) changeMember(ctx context.Context, r visitorRequest) error {
	for _, g := range d.groups {
		i := slices.IndexFunc(g.members, func(m *orderMember) bool { return m.clientID() == r.Member })
		if i < 0 {
			continue
		}
		switch old := g.members[i]; {
		case r.Action == "kill" && !old.wires.isCut():
			old.die()
			d.story.tell("KILL member %s of group %s; its session ends after %s", old.name, g.name, demoSession)
		case r.Action == "start" && old.wires.isCut():
			started, err := g.startMember(ctx, old.name, d.nodes.Addresses(0))
			if err != nil {
				return err
			}
			d.mu.Lock()
			g.members[i] = started
			d.mu.Unlock()
			d.background.Go(old.close)
			d.story.tell("member %s of group %s runs again", old.name, g.name)
		default:
			return fmt.Errorf("%s cannot %s now", r.Member, cli.Printable(r.Action))
		}
		return nil
	}
	return fmt.Errorf("the demo has no member %q", r.Member)
}
