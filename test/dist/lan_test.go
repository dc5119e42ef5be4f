//go:build dist

package dist

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/testing/binary"
)

// deployFolder has the files that the tests TestDeploy* check.
const deployFolder = "../../deploy"

const hostAddress = "10.77.0.1"

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func readText(t testing.TB, path ...string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(path...))
	must(t, err)
	return string(text)
}

// openDir returns a temporary folder that the user of a container can enter.
func openDir(t testing.TB) string {
	t.Helper()
	dir := t.TempDir()
	must(t, os.Chmod(dir, 0o755))
	must(t, os.Chmod(filepath.Dir(dir), 0o755))
	return dir
}

// lan is a network of containers and their host. It has no route to any other network.
type lan struct {
	t     testing.TB
	host  *machine
	home  *os.File // network namespace of the test
	dir   string
	added int // containers so far; no address is used twice

	mu     sync.Mutex
	names  map[string]string // addresses by name
	routes map[string]string // host:port of a container by that of a service or a published port
}

func newLAN(t testing.TB) *lan {
	home, err := os.Open("/proc/thread-self/ns/net")
	must(t, err)
	l := &lan{t: t, host: newMachine(t), home: home, dir: openDir(t)}
	network(t, l.host)
	l.publish(nil, nil)
	return l
}

// add returns a new machine with its address.
func (l *lan) add() (*machine, string) {
	l.t.Helper()
	l.added++
	m, address := newMachine(l.t), fmt.Sprint("10.77.0.", l.added+1)
	run(l.t, l.host.command("sh", "-ec", fmt.Sprintf("ip link add c%d type veth peer name eth0 netns %s && ip link set c%[1]d master bridge up", l.added, m.pid)))
	run(l.t, m.command("sh", "-ec", "ip addr add "+address+"/24 dev eth0 && ip link set eth0 up"))
	return m, address
}

// unplug takes a machine off the network. Packets to its address get no answer from then on.
func (l *lan) unplug(m *machine) { run(l.t, m.command("ip", "link", "delete", "eth0")) }

// publish replaces the names and the routes. Go programs see new names up to 5 s later, which is
// like the cache of a DNS server.
func (l *lan) publish(names, routes map[string]string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.names, l.routes = names, routes
	text := "127.0.0.1 localhost\n"
	for name, address := range names {
		text += address + " " + name + "\n"
	}
	// The file is mounted, so it is changed in place. With a fixed size it is never seen empty.
	f, err := os.OpenFile(filepath.Join(l.dir, "hosts"), os.O_WRONLY|os.O_CREATE, 0o644)
	must(l.t, err)
	defer f.Close()
	_, err = f.WriteString(text + strings.Repeat("\n", 4096-len(text)))
	must(l.t, err)
}

// dial connects from the host.
func (l *lan) dial(ctx context.Context, _, address string) (net.Conn, error) {
	l.mu.Lock()
	if to, ok := l.routes[address]; ok {
		address = to
	} else if name, port, _ := net.SplitHostPort(address); l.names[name] != "" {
		address = net.JoinHostPort(l.names[name], port)
	}
	l.mu.Unlock()
	if _, err := netip.ParseAddrPort(address); err != nil { // a lookup would leave the namespace
		return nil, &net.OpError{Op: "dial", Err: &net.DNSError{Name: address, Err: "no such host", IsTemporary: true}}
	}
	// The thread must return to its namespace and live on, because its end would kill its children.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := enterNetwork(l.host.pid); err != nil {
		return nil, err
	}
	defer func() {
		if err := unix.Setns(int(l.home.Fd()), unix.CLONE_NEWNET); err != nil {
			panic(err)
		}
	}()
	return (&net.Dialer{Timeout: 5 * time.Second}).DialContext(ctx, "tcp", address)
}

// enterNetwork moves this thread to the network namespace of a process.
func enterNetwork(pid string) error {
	namespace, err := os.Open("/proc/" + pid + "/ns/net")
	if err != nil {
		return err
	}
	defer namespace.Close()
	return unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET)
}

// tool returns a command of tools.sh on the host. It gets none of the user's variables and files,
// so it knows no other cluster and no other engine.
func (l *lan) tool(name string, args ...string) *exec.Cmd {
	l.t.Helper()
	tools := os.Getenv("MILLRACE_TEST_TOOLS")
	if tools == "" {
		l.t.Fatal("MILLRACE_TEST_TOOLS is not set; `make check-deploy` installs the tools and sets it")
	}
	return l.host.command(append([]string{"unshare", "--mount", "sh", "-ec", `mount --bind "$0/hosts" /etc/hosts; exec "$@"`, l.dir,
		"env", "-i", "HOME=" + l.dir, "KUBECONFIG=" + filepath.Join(l.dir, "kubeconfig"), "DOCKER_HOST=unix://" + filepath.Join(l.dir, "no-engine"),
		filepath.Join(tools, name)}, args...)...)
}

// serve starts a server, and shows the end of its log if the test fails.
func serve(t testing.TB, name string, cmd *exec.Cmd) *process {
	p := start(t, cmd)
	t.Cleanup(func() {
		text := p.text()
		if t.Failed() {
			t.Logf("the log of %s ends with:\n%s", name, text[max(0, len(text)-2000):])
		}
	})
	return p
}

func (p *process) hasEnded() bool {
	select {
	case <-p.ended:
		return true
	default:
		return false
	}
}

// fetchJSON sends a request, and decodes a successful answer unless into is nil.
func fetchJSON(client *http.Client, request *http.Request, into any) error {
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	var body bytes.Buffer
	if _, err := body.ReadFrom(response.Body); err != nil {
		return err
	}
	if response.StatusCode >= 300 {
		return fmt.Errorf("%s %s: %s: %s", request.Method, request.URL, response.Status, &body)
	}
	if into == nil {
		return nil
	}
	return json.Unmarshal(body.Bytes(), into)
}

// newContainer returns the files and settings that the Dockerfile gives a container, with the
// binary under test. Its user can write only to volumes.
func (l *lan) newContainer() *image {
	l.t.Helper()
	i := &image{root: openDir(l.t)}
	dockerfile := readText(l.t, "../../Dockerfile")
	instruction := func(name string) string {
		all := regexp.MustCompile("(?m)^"+name+" (.*)$").FindAllStringSubmatch(dockerfile, -1)
		return all[len(all)-1][1]
	}
	i.Config.User = instruction("USER")
	i.Config.WorkingDir = instruction("WORKDIR")
	i.Config.Env = strings.Fields(instruction("ENV"))
	must(l.t, json.Unmarshal([]byte(instruction("ENTRYPOINT")), &i.Config.Entrypoint))
	_, check, _ := strings.Cut(instruction("HEALTHCHECK"), "CMD ")
	must(l.t, json.Unmarshal([]byte(check), &i.Config.Healthcheck.Test))
	for _, dir := range []string{"proc", "dev", "etc", "tmp"} {
		must(l.t, os.Mkdir(filepath.Join(i.root, dir), 0o755))
	}
	for path, from := range map[string]string{"millrace": binary.Path(l.t), "etc/hosts": filepath.Join(l.dir, "hosts")} {
		i.write(l.t, path, "")
		i.mounts += fmt.Sprintf("mount --bind '%s' '%s/%s' && ", from, i.root, path)
	}
	return i
}

// mount gives the container a folder of the host.
func (i *image) mount(t testing.TB, from, path string, readOnly bool) {
	t.Helper()
	must(t, os.MkdirAll(i.root+path, 0o755))
	i.mounts += fmt.Sprintf("mount --bind -o %s '%s' '%s' && ", map[bool]string{true: "ro", false: "rw"}[readOnly], from, i.root+path)
}
