package e2e

import (
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/base/tcpport"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/certtest"
	"github.com/millrace/millrace/internal/testing/testfile"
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
	l, err := tcpport.Listen("127.0.0.1:0")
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

// Three nodes form a secure cluster with one token: the first prints it with the commands for the
// others. No record can be read between the nodes. Without a login or a certificate, nothing but the
// APIs of a login answers. A joined node starts again without the token.
func TestNodesJoinASecureClusterWithAToken(t *testing.T) {
	t.Parallel()
	c := prepareThree(t)
	var voters []string
	var between [3]*recorder
	for i, address := range c.At.Controllers {
		between[i] = newRecorder(t, address)
		voters = append(voters, fmt.Sprintf("%d@%s", i+1, between[i].address))
		c.dirs[i] = filepath.Join(t.TempDir(), "data")
	}
	own := func(i int) []string {
		return []string{"listeners=SASL_SSL://" + c.At.Clients[i] + ",CONTROLLER://" + c.At.Controllers[i], "millrace.admin.listener=off"}
	}
	c.Nodes[0] = newBroker(t, "--secure", "--data-dir", c.dirs[0])
	c.Nodes[0].Set("node.id=1", "controller.quorum.voters="+strings.Join(voters, ","), "min.insync.replicas=3")
	c.Nodes[0].Set(own(0)...)
	c.Nodes[0].Start()

	// The first node waits for the others, and admits them meanwhile.
	var code int
	var text, said string
	wait.ForNoError(t, "a token", func() error {
		text, said, code = commands(t).Run("", "cluster", "join-token", "--data-dir", c.dirs[0])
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
		b.Set("min.insync.replicas=3")
		b.Set(own(node)...)
		b.Env = append(os.Environ(), words[0])
		c.Nodes[node] = b
		node++
	}
	if node != 3 {
		t.Fatalf("the token is for %d other nodes:\n%s", node-1, text)
	}
	for _, b := range c.Nodes[1:] {
		b.Start()
	}
	for _, b := range c.Nodes {
		b.AwaitReady()
	}

	_, password, _ := strings.Cut(strings.TrimSpace(testfile.Read(t, c.dirs[2], "millrace-secure-users")), ":")
	roots := certtest.Roots(t, c.dirs[2], "millrace-secure-ca.pem")
	const marker = "this record must not be readable between the nodes;"
	value := bytes.Repeat([]byte(marker), 2000)
	if err := secureProduce(t, roots, "admin", password, &kgo.Record{Topic: "t", Value: value}, c.At.Clients...); err != nil {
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
	strangersGetNoAnswer(t, c.At.Clients[1], c.At.Controllers[0])
	for i := range c.Nodes {
		if _, err := os.Stat(filepath.Join(c.dirs[i], "millrace-secure-authority.pem")); (err == nil) != (i == 0) {
			t.Errorf("node %d: the key of the authority: %v", i+1, err)
		}
		if log := c.Nodes[i].Log(); strings.Contains(log, token) || strings.Contains(log, password) {
			t.Errorf("the log of node %d has a secret", i+1)
		}
	}

	// The token is used up. The joined node needs it no more, whether the command names it or not.
	_, said, code = commands(t).Run(token, "server", "--join", "-", "--data-dir", filepath.Join(t.TempDir(), "late"), "-o", "node.id=4")
	if code != 6 || !strings.Contains(said, "has been used") || !strings.Contains(said, "join-token") {
		t.Errorf("a used token: exit code %d, %s", code, said)
	}
	c.Nodes[1].Stop()
	c.Nodes[1].Env = append(os.Environ(), "MILLRACE_JOIN=/no/such/file")
	c.Nodes[1].StartAndAwait()
	brokertest.StopAll(c.Nodes...)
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
	alone := newBroker(t, "--secure", "--port", "0", "--data-dir", dir).StartAndAwait()
	_, said, code := commands(t).Run("", "cluster", "join-token", "--data-dir", dir)
	if code != 1 || !strings.Contains(said, "runs alone") || !strings.Contains(said, "controller.quorum.bootstrap.servers=") {
		t.Errorf("a server that runs alone: exit code %d, %s", code, said)
	}
	alone.Stop()

	// It starts again as the first node of a cluster, and keeps its data.
	at := brokertest.Addresses(t, 3)
	alone = newBroker(t, "--data-dir", dir)
	alone.Set("controller.quorum.bootstrap.servers="+at.Controllers[0], "listeners=SASL_SSL://"+at.Clients[0]+",CONTROLLER://"+at.Controllers[0],
		"millrace.admin.listener=off")
	alone.StartAndAwait()
	token, said, code := commands(t).Run("", "cluster", "join-token", "--data-dir", dir, "-o", "token")
	if code != 0 {
		t.Fatal(said)
	}
	file := testfile.Temp(t, "token", token[:60])
	other := filepath.Join(t.TempDir(), "other")
	late := filepath.Join(t.TempDir(), "late")
	secured := newBroker(t, "--secure", "--port", "0", "--data-dir", other).StartAndAwait()
	secured.Stop()
	for _, test := range []struct{ name, stdin, join, dir, want string }{
		{"cut", "", token[:60], late, "not complete"},
		{"cut at the front", "", token[9:], late, "neither a complete join token nor the name of a file"},
		{"a cut file", "", file, late, "not complete"},
		{"no file", "", "/no/such/file", late, "/no/such/file"},
		{"empty input", "", "-", late, "not a join token"},
		{"another cluster", "", token, other, "another secure cluster"},
	} {
		_, said, code := commands(t).Run(test.stdin, "server", "--join", strings.TrimSpace(test.join), "--data-dir", test.dir)
		if code != 2 || !strings.Contains(said, test.want) || !strings.Contains(said, "hint:") || strings.Contains(said, token[30:50]) {
			t.Errorf("%s: exit code %d, %s", test.name, code, said)
		}
	}
	alone.Stop()
	_, said, code = commands(t).Run(token, "server", "--join", "-", "--data-dir", late)
	if code != 1 || !strings.Contains(said, at.Controllers[0]) || !strings.Contains(said, "refused") {
		t.Errorf("the first node is stopped: exit code %d, %s", code, said)
	}
	if _, err := os.Stat(late); err == nil {
		t.Error("a node that has not joined leaves a directory behind")
	}
}
