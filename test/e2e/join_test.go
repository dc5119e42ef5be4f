package e2e

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/wire"
)

// recorder is a relay in front of the controller listener of a node. It keeps what passes.
type recorder struct {
	address string
	mu      sync.Mutex
	seen    bytes.Buffer
}

// newRecorder starts a recorder. It ends with the test.
func newRecorder(t *testing.T, target string) *recorder {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	r := &recorder{address: l.Addr().String()}
	pass := func(to, from net.Conn) {
		defer to.Close()
		defer from.Close()
		b := make([]byte, 64<<10)
		for {
			n, err := from.Read(b)
			r.mu.Lock()
			r.seen.Write(b[:n])
			r.mu.Unlock()
			if _, failed := to.Write(b[:n]); err != nil || failed != nil {
				return
			}
		}
	}
	go func() {
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("tcp", target)
			if err != nil {
				_ = near.Close()
				continue
			}
			go pass(far, near)
			go pass(near, far)
		}
	}()
	return r
}

// command runs millrace and returns its exit code and its output.
func command(t *testing.T, stdin string, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	var out, failed strings.Builder
	c := exec.CommandContext(bounded(t), millrace, args...)
	c.Stdin, c.Stdout, c.Stderr = strings.NewReader(stdin), &out, &failed
	_ = c.Run() // the exit code says the same
	return c.ProcessState.ExitCode(), out.String(), failed.String()
}

// Three nodes form a secure cluster with one token: the first prints it with the commands for the
// others. No record can be read between the nodes. Without a login or a certificate, nothing but the
// APIs of a login answers. A joined node starts again without the token.
func TestNodesJoinASecureClusterWithAToken(t *testing.T) {
	t.Parallel()
	c := &three{t: t, at: freeCluster(t)}
	var voters []string
	var between [3]*recorder
	for i, address := range c.at.Controllers {
		between[i] = newRecorder(t, address)
		voters = append(voters, fmt.Sprintf("%d@%s", i+1, between[i].address))
		c.dirs[i] = filepath.Join(t.TempDir(), "data")
	}
	own := func(i int) []string {
		return []string{"listeners=SASL_SSL://" + c.at.Clients[i] + ",CONTROLLER://" + c.at.Controllers[i], "millrace.admin.listener=off"}
	}
	c.nodes[0] = newBroker(t, "--secure", "--data-dir", c.dirs[0])
	c.nodes[0].set("node.id=1", "controller.quorum.voters="+strings.Join(voters, ","), "min.insync.replicas=3")
	c.nodes[0].set(own(0)...)
	c.nodes[0].launch()

	// The first node waits for the others, and admits them meanwhile.
	var code int
	var text, said string
	wait.ForNoError(t, "a token", func() error {
		code, text, said = command(t, "", "cluster", "join-token", "--data-dir", c.dirs[0])
		return errorUnless(code == 0 && said == "", "exit code %d, %s", code, said)
	})
	token, node := "", 1
	for line := range strings.Lines(text) {
		words := strings.Fields(line)
		if words[0] == "#" {
			continue
		}
		token, _ = strings.CutPrefix(words[0], "MILLRACE_JOIN=")
		if token == "" || words[1] != "millrace" || words[2] != "server" || node > 2 {
			t.Fatalf("not the command of a node: %q", line)
		}
		b := newBroker(t, append(words[3:], "--data-dir", c.dirs[node])...)
		b.set("min.insync.replicas=3")
		b.set(own(node)...)
		b.Env = append(os.Environ(), words[0])
		c.nodes[node] = b
		node++
	}
	if node != 3 {
		t.Fatalf("the token is for %d other nodes:\n%s", node-1, text)
	}
	for _, b := range c.nodes[1:] {
		b.launch()
	}
	for _, b := range c.nodes {
		b.await()
	}

	file := func(i int, name string) string {
		t.Helper()
		b, err := os.ReadFile(filepath.Join(c.dirs[i], name))
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	_, password, _ := strings.Cut(strings.TrimSpace(file(2, "millrace-secure-users")), ":")
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(file(2, "millrace-secure-ca.pem")))
	const marker = "this record must not be readable between the nodes;"
	value := bytes.Repeat([]byte(marker), 2000)
	if err := secureProduce(t, roots, "admin", password, &kgo.Record{Topic: "t", Value: value}, c.at.Clients...); err != nil {
		t.Fatalf("with the files of a joined node: %v", err)
	}
	passed := 0
	for i, r := range between {
		r.mu.Lock()
		passed += r.seen.Len()
		if bytes.Contains(r.seen.Bytes(), []byte(marker)) || bytes.Contains(r.seen.Bytes(), []byte(password)) {
			t.Errorf("the record or the password can be read on the way to node %d", i+1)
		}
		r.mu.Unlock()
	}
	if passed < 2*len(value) {
		t.Errorf("only %d bytes passed between the nodes, so the record has fewer than three replicas or took another way", passed)
	}
	strangersGetNoAnswer(t, c.at.Clients[1], c.at.Controllers[0])
	for i := range c.nodes {
		if _, err := os.Stat(filepath.Join(c.dirs[i], "millrace-secure-authority.pem")); (err == nil) != (i == 0) {
			t.Errorf("node %d: the key of the authority: %v", i+1, err)
		}
		if log := c.nodes[i].Log(); strings.Contains(log, token) || strings.Contains(log, password) {
			t.Errorf("the log of node %d has a secret", i+1)
		}
	}

	// The token is used up. The joined node needs it no more, whether the command names it or not.
	code, _, said = command(t, token, "server", "--join", "-", "--data-dir", filepath.Join(t.TempDir(), "late"), "-o", "node.id=4")
	if code != 6 || !strings.Contains(said, "has been used") || !strings.Contains(said, "join-token") {
		t.Errorf("a used token: exit code %d, %s", code, said)
	}
	c.nodes[1].stop()
	c.nodes[1].Env = append(os.Environ(), "MILLRACE_JOIN=/no/such/file")
	c.nodes[1].launch()
	c.nodes[1].await()
	for _, b := range c.nodes {
		b.stop()
	}
}

// strangersGetNoAnswer sends each API without a login, and without a certificate.
func strangersGetNoAnswer(t *testing.T, clients, nodes string) {
	t.Helper()
	answered := func(address string, frame []byte, protocols ...string) bool {
		t.Helper()
		conn, err := tls.Dial("tcp", address, &tls.Config{InsecureSkipVerify: true, NextProtos: protocols})
		if err != nil {
			return false
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(wait.Limit))
		_, _ = conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(frame))), frame...))
		_ = conn.CloseWrite()
		b, _ := io.ReadAll(conn)
		return len(b) > 0
	}
	for key := range int16(100) {
		frame := binary.BigEndian.AppendUint16(nil, uint16(key))
		frame = append(frame, 0, 0, 0, 0, 0, 1, 255, 255, 0, 0, 0, 0) // version 0, correlation id 1, no client id; a body of zeros
		if answered(clients, frame) && key != wire.KeyApiVersions && key != wire.KeySaslHandshake && key != wire.KeySaslAuthenticate {
			t.Errorf("%s: API %d answers without a login", clients, key)
		}
	}
	if !answered(clients, []byte{0, byte(wire.KeyApiVersions), 0, 0, 0, 0, 0, 1, 255, 255}) {
		t.Errorf("%s: ApiVersions does not answer, so the test proves nothing", clients)
	}
	for _, protocols := range [][]string{nil, {"millrace-join/1"}} {
		if answered(nodes, []byte("\x72\x62"+`{"Who":true}`), protocols...) { // a question of nodes
			t.Errorf("%s answers without a certificate (protocols %q)", nodes, protocols)
		}
	}
}

// Each mistake with a token gets its cause and the remedy, and leaves no directory behind.
func TestMistakesWithJoinTokens(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	alone := newBroker(t, "--secure", "--port", "0", "--data-dir", dir)
	alone.launch()
	alone.await()
	code, _, said := command(t, "", "cluster", "join-token", "--data-dir", dir)
	if code != 1 || !strings.Contains(said, "runs alone") || !strings.Contains(said, "controller.quorum.bootstrap.servers=") {
		t.Errorf("a server that runs alone: exit code %d, %s", code, said)
	}
	alone.stop()

	// It starts again as the first node of a cluster, and keeps its data.
	at := freeCluster(t)
	alone = newBroker(t, "--data-dir", dir)
	alone.set("controller.quorum.bootstrap.servers="+at.Controllers[0], "listeners=SASL_SSL://"+at.Clients[0]+",CONTROLLER://"+at.Controllers[0], "millrace.admin.listener=off")
	alone.launch()
	alone.await()
	code, token, said := command(t, "", "cluster", "join-token", "--data-dir", dir, "-o", "token")
	if code != 0 {
		t.Fatal(said)
	}
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte(token[:60]), 0o600); err != nil {
		t.Fatal(err)
	}
	other := filepath.Join(t.TempDir(), "other")
	late := filepath.Join(t.TempDir(), "late")
	secured := newBroker(t, "--secure", "--port", "0", "--data-dir", other)
	secured.launch()
	secured.await()
	secured.stop()
	for _, test := range []struct{ name, stdin, join, dir, want string }{
		{"cut", "", token[:60], late, "not complete"},
		{"cut at the front", "", token[9:], late, "neither a complete join token nor the name of a file"},
		{"a cut file", "", file, late, "not complete"},
		{"no file", "", "/no/such/file", late, "/no/such/file"},
		{"empty input", "", "-", late, "not a join token"},
		{"another cluster", "", token, other, "another secure cluster"},
	} {
		code, _, said := command(t, test.stdin, "server", "--join", strings.TrimSpace(test.join), "--data-dir", test.dir)
		if code != 2 || !strings.Contains(said, test.want) || !strings.Contains(said, "hint:") || strings.Contains(said, token[30:50]) {
			t.Errorf("%s: exit code %d, %s", test.name, code, said)
		}
	}
	alone.stop()
	code, _, said = command(t, token, "server", "--join", "-", "--data-dir", late)
	if code != 1 || !strings.Contains(said, at.Controllers[0]) || !strings.Contains(said, "refused") {
		t.Errorf("the first node is stopped: exit code %d, %s", code, said)
	}
	if _, err := os.Stat(late); err == nil {
		t.Error("a node that has not joined leaves a directory behind")
	}
}
