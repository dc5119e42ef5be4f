//go:build dist

package dist

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// folder has the files that make has built.
const folder = "../../dist"

// built returns the path of a file that make has built for the architecture of this machine.
func built(t testing.TB, pattern string) string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(folder, pattern))
	if err != nil || len(files) != 1 {
		t.Fatalf("%s: found %q, want one file; `make dist image` builds it", pattern, files)
	}
	path, err := filepath.Abs(files[0])
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// run runs a command to its end and returns its output.
func run(t testing.TB, cmd *exec.Cmd) string {
	t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", strings.Join(cmd.Args, " "), err, out)
	}
	return string(out)
}

// try runs a command to its end. An error has its output.
func try(cmd *exec.Cmd) error {
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

// machine is a network namespace with its own loopback interface and ports.
type machine struct{ pid string }

func newMachine(t testing.TB) *machine {
	t.Helper()
	cmd := exec.Command("unshare", "--net", "sh", "-c", "ip link set lo up && echo up && exec sleep 3600")
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	if line, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		t.Fatalf("a network namespace needs root: %q, %v", line, err)
	}
	return &machine{fmt.Sprint(cmd.Process.Pid)}
}

// command returns a command that runs on the machine, with its network only.
func (m *machine) command(args ...string) *exec.Cmd {
	return exec.Command("nsenter", append([]string{"--target", m.pid, "--net", "--"}, args...)...)
}

// network connects containers to their host, as the bridge of a container engine does. The host has
// the address 10.77.0.1, and the containers have the next ones.
func network(t testing.TB, host *machine, containers ...*machine) {
	t.Helper()
	script := "ip link add bridge type bridge && ip addr add 10.77.0.1/24 dev bridge && ip link set bridge up\n"
	for i, c := range containers {
		script += fmt.Sprintf("ip link add c%d type veth peer name eth0 netns %s && ip link set c%d master bridge up\n", i, c.pid, i)
	}
	run(t, host.command("sh", "-ec", script))
	for i, c := range containers {
		run(t, c.command("sh", "-ec", fmt.Sprintf("ip addr add 10.77.0.%d/24 dev eth0 && ip link set eth0 up", i+2)))
	}
}

// image is an unpacked container image.
type image struct {
	root   string
	mounts string // further mount commands for a shell, each followed by &&
	Config struct {
		User, WorkingDir     string
		Env, Entrypoint, Cmd []string
		Volumes              map[string]struct{}
		Healthcheck          struct{ Test []string }
	} `json:"config"`
}

// load unpacks an image as `docker load` and `docker create` do.
func load(t testing.TB, name string) *image {
	t.Helper()
	dir := t.TempDir()
	run(t, exec.Command("tar", "-C", dir, "-xf", built(t, name)))
	var manifest []struct {
		Config string
		Layers []string
	}
	decode := func(name string, into any) {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err == nil {
			err = json.Unmarshal(text, into)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	i := &image{root: filepath.Join(dir, "root")}
	decode("manifest.json", &manifest)
	decode(manifest[0].Config, i)
	for _, sub := range []string{"proc", "dev", "etc"} {
		if err := os.MkdirAll(filepath.Join(i.root, sub), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for _, layer := range manifest[0].Layers {
		run(t, exec.Command("tar", "-C", i.root, "-xzf", filepath.Join(dir, layer)))
	}
	for parent := i.root; parent != os.TempDir() && parent != "/"; parent = filepath.Dir(parent) {
		if err := os.Chmod(parent, 0o755); err != nil { // the user of the image is not root
			t.Fatal(err)
		}
	}
	return i
}

// write puts a file into the container, as `docker cp` does.
func (i *image) write(t testing.TB, path, text string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(i.root, path), []byte(text), 0o755); err != nil {
		t.Fatal(err)
	}
}

// command returns a command in the container, as `docker run` and `docker exec` do: with its files,
// network, user, environment and working directory.
func (i *image) command(m *machine, env []string, args ...string) *exec.Cmd {
	enter := i.mounts + fmt.Sprintf("mount --bind /proc %s/proc && mount --bind /dev %s/dev && exec \"$@\"", i.root, i.root)
	all := []string{"unshare", "--mount", "sh", "-c", enter, "sh", "env", "-i"}
	if !strings.Contains(strings.Join(i.Config.Env, " "), "PATH=") {
		all = append(all, "PATH=/bin")
	}
	all = append(append(all, i.Config.Env...), env...)
	user, group, _ := strings.Cut(i.Config.User, ":")
	return m.command(append(append(all, "/usr/bin/unshare", "--root="+i.root, "--wd="+i.Config.WorkingDir, "--setgid="+group, "--setuid="+user, "--"), args...)...)
}

// process is a running command with the log that it prints.
type process struct {
	t     testing.TB
	cmd   *exec.Cmd
	ended chan struct{}
	mu    sync.Mutex
	log   bytes.Buffer
}

func (p *process) Write(text []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.log.Write(text)
}

func (p *process) text() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.log.String()
}

func start(t testing.TB, cmd *exec.Cmd) *process {
	t.Helper()
	p := &process{t: t, cmd: cmd, ended: make(chan struct{})}
	cmd.Stdout, cmd.Stderr = p, p
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() { _ = cmd.Wait(); close(p.ended) }()
	t.Cleanup(func() { p.signal(syscall.SIGKILL); <-p.ended })
	return p
}

// signal signals the process and its children.
func (p *process) signal(s syscall.Signal) { _ = syscall.Kill(-p.cmd.Process.Pid, s) }

// stop stops the process as `docker stop` does.
func (p *process) stop() {
	p.t.Helper()
	_ = p.cmd.Process.Signal(syscall.SIGTERM)
	select {
	case <-p.ended:
	case <-time.After(time.Minute):
		p.t.Fatalf("it does not stop:\n%s", p.text())
	}
}

// await waits until the log has a line that matches.
func (p *process) await(expression string) {
	p.t.Helper()
	line := regexp.MustCompile(expression)
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(2 * time.Minute); !line.MatchString(p.text()); <-tick.C {
		select {
		case <-p.ended:
			p.t.Fatalf("it ended before it printed %s:\n%s", expression, p.text())
		default:
		}
		if time.Now().After(deadline) {
			p.t.Fatalf("it has not printed %s:\n%s", expression, p.text())
		}
	}
}

// tool is the binary for this machine.
var tool = filepath.Join(folder, "linux-"+runtime.GOARCH, "millrace")

// sendsAndReceives writes records to a broker and reads them, as a client on this machine.
func (m *machine) sendsAndReceives(t testing.TB, brokers, topic string) {
	t.Helper()
	produce := m.command(tool, "produce", topic, "-b", brokers)
	produce.Stdin = strings.NewReader("one\ntwo\n")
	run(t, produce)
	m.receives(t, brokers, topic)
}

func (m *machine) receives(t testing.TB, brokers, topic string) {
	t.Helper()
	var out, problems bytes.Buffer
	consume := m.command(tool, "consume", topic, "-o", "start", "-n", "2", "-b", brokers)
	consume.Stdout, consume.Stderr = &out, &problems
	if err := consume.Run(); err != nil || out.String() != "one\ntwo\n" {
		t.Fatalf("consumed %q from %s: %v\n%s", out.String(), brokers, err, problems.String())
	}
}
