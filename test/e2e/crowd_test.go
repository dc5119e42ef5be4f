package e2e

import (
	"bytes"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/bench"
)

var crowdSeconds = flag.Int("crowd-seconds", 0, "length of each measurement of TestOthersAreServedBesideACrowd; 0: skip it")

// crowdLoads are the ways in which the clients of a crowd misbehave.
var crowdLoads = map[string]func(address string) error{
	// A login that never ends, without TLS. The broker has answered the first message of SCRAM.
	"parts of logins": func(address string) error { return stayAfter(address, stopHalfway) },
	// A handshake that never ends. The broker has answered with its certificate.
	"parts of handshakes": func(address string) error {
		return stayAfter(address, func(c net.Conn) error {
			_, err := c.Write(clientHello())
			return err
		})
	},
	"wrong passwords": func(address string) error {
		c, err := net.Dial("tcp", address)
		if err != nil {
			return err
		}
		defer c.Close()
		return failLogin(c)
	},
	"wrong passwords with TLS": func(address string) error {
		c, err := tls.Dial("tcp", address, &tls.Config{InsecureSkipVerify: true})
		if err != nil {
			return err
		}
		defer c.Close()
		return failLogin(c)
	},
}

// stayAfter connects, calls begin, and stays until the broker closes the connection.
func stayAfter(address string, begin func(net.Conn) error) error {
	c, err := net.Dial("tcp", address)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := begin(c); err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, c)
	return err
}

// failLogin logs in with a wrong password and reads the answer.
func failLogin(c net.Conn) error {
	first, err := beginLogin(c)
	if err != nil {
		return err
	}
	nonce, _, _ := strings.Cut(first, ",")
	answer, err := say(c, "c=biws,"+nonce+",p="+base64.StdEncoding.EncodeToString(make([]byte, 64)))
	if err == nil && answer.ErrorCode != kerr.SaslAuthenticationFailed.Code {
		err = fmt.Errorf("a wrong password is answered with %d", answer.ErrorCode)
	}
	return err
}

// After many failed logins an address gets 20 handshakes a second. A busy machine only makes this
// test slower.
func TestFailedLoginsSlowDownTheHandshakesOfAnAddress(t *testing.T) {
	t.Parallel()
	g := startGuarded(t, "connection.failed.authentication.delay.ms=0")
	fail := func(times int) time.Duration {
		began := time.Now()
		for range times {
			if err := crowdLoads["wrong passwords with TLS"](g.sealed); err != nil {
				t.Fatal(err)
			}
		}
		return time.Since(began)
	}
	fail(33)
	if took := fail(11); took < 10*50*time.Millisecond {
		t.Errorf("11 more logins took only %v", took)
	}
}

// TestBeACrowd is the process of the misbehaving clients. It ends with its standard input, and prints
// how often they have connected.
func TestBeACrowd(t *testing.T) {
	load := crowdLoads[os.Getenv("CROWD_LOAD")]
	if load == nil {
		t.Skip("a part of TestOthersAreServedBesideACrowd")
	}
	n, err := strconv.Atoi(os.Getenv("CROWD_SIZE"))
	if err != nil {
		t.Fatal(err)
	}
	var tries atomic.Int64
	for range n {
		go func() {
			for {
				tries.Add(1)
				if err := load(os.Getenv("CROWD_ADDRESS")); err != nil {
					time.Sleep(time.Millisecond) // such as no free port
				}
			}
		}()
	}
	_, _ = io.Copy(io.Discard, os.Stdin)
	fmt.Println(tries.Load())
	os.Exit(0)
}

// startCrowd starts the misbehaving clients. They stand for other machines, so their process runs
// only on idle processors. stop returns the number of their connections.
func startCrowd(t *testing.T, load, address string, size int) (stop func() int) {
	cmd := exec.Command("chrt", "--idle", "0", os.Args[0], "-test.run=^TestBeACrowd$", "-millrace="+millrace)
	cmd.Env = append(os.Environ(), "CROWD_LOAD="+load, "CROWD_ADDRESS="+address, "CROWD_SIZE="+strconv.Itoa(size))
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	return func() int {
		_ = in.Close()
		_ = cmd.Wait()
		n, err := strconv.Atoi(strings.TrimSpace(out.String()))
		if err != nil {
			t.Errorf("the crowd: %s", out.String())
		}
		return n
	}
}

// Clients that have logged in get their answers in time while others only begin handshakes, or try
// wrong passwords as fast as they can. Each crowd has a broker of its own, which is measured before
// the crowd comes, too.
func TestOthersAreServedBesideACrowd(t *testing.T) {
	if *crowdSeconds == 0 {
		t.Skip("not asked for: -crowd-seconds 5")
	}
	for _, tc := range []struct {
		load string
		size int
		tls  bool
	}{
		{"parts of logins", 10_000, false},
		{"parts of handshakes", 10_000, true},
		{"wrong passwords", 1000, false},
		{"wrong passwords with TLS", 1000, true},
	} {
		t.Run(tc.load, func(t *testing.T) {
			g := startGuarded(t)
			usual := g.measure().Latency[bench.LatencyProduce]
			address := g.login
			if tc.tls {
				address = g.sealed
			}
			stop := startCrowd(t, tc.load, address, tc.size)
			<-time.After(3 * time.Second) // until they have all connected
			ran, waited := g.scheduled()
			began := time.Now()
			got := g.measure().Latency[bench.LatencyProduce]
			span := time.Since(began).Seconds()
			ranAfter, waitedAfter := g.scheduled()
			t.Logf("%d clients, %d connections: p50 %.2f -> %.2f ms, p99 %.2f -> %.2f ms; the broker uses %.2f processors and waits %.2f s a second for one",
				tc.size, stop(), usual.P50, got.P50, usual.P99, got.P99, (ranAfter-ran).Seconds()/span, (waitedAfter-waited).Seconds()/span)
			if got.P99 > 2*usual.P99 {
				t.Error("the p99 has more than doubled")
			}
		})
	}
}

// measure runs a steady load of small requests on the listener without logins. They do not wait for
// the disk, whose delays would hide those of the crowd.
func (g *guarded) measure() *bench.Result {
	g.T.Helper()
	cmd := exec.Command(millrace, "bench", "run", "-b", g.open, "--rate", "1k/s", "-P", "4", "-p", "4", "--warmup", "1s", "--duration", strconv.Itoa(*crowdSeconds)+"s",
		"-c", "millrace.durability=os", "--live", "off", "--allow-disturbed", "-o", "json")
	var said bytes.Buffer
	cmd.Stderr = &said
	out, err := cmd.Output()
	r := new(bench.Result)
	if e := json.Unmarshal(out, r); e != nil {
		g.T.Fatalf("bench: %v, %v: %s", err, e, said.String())
	}
	return r
}

// scheduled returns how long the threads of the broker have run, and how long they have waited for a
// processor.
func (g *guarded) scheduled() (ran, waited time.Duration) {
	g.T.Helper()
	tasks := fmt.Sprintf("/proc/%d/task/", g.Pid())
	list, err := os.ReadDir(tasks)
	if err != nil {
		g.T.Fatal(err)
	}
	for _, e := range list {
		text, err := os.ReadFile(tasks + e.Name() + "/schedstat")
		if err != nil {
			continue // the thread has ended
		}
		var r, w time.Duration
		if _, err := fmt.Sscan(string(text), &r, &w); err != nil {
			g.T.Fatal(err)
		}
		ran, waited = ran+r, waited+w
	}
	return ran, waited
}
