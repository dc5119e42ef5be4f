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
	// A request that never ends, without TLS. This is the control for the next one.
	"parts of requests": func(address string) error { return stayAfter(address, []byte{0, 0, 0x40, 0, 0, 18}) },
	// A handshake that never ends. The broker has answered with its certificate.
	"parts of handshakes": func(address string) error { return stayAfter(address, clientHello()) },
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

// stayAfter connects, sends some bytes, and stays until the broker closes the connection.
func stayAfter(address string, begin []byte) error {
	c, err := net.Dial("tcp", address)
	if err != nil {
		return err
	}
	defer c.Close()
	if _, err := c.Write(begin); err != nil {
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

// startCrowd starts the misbehaving clients. Their process has the lowest priority, so that they leave
// the processors to the broker and the measurement. stop returns the number of their connections.
func startCrowd(t *testing.T, load, address string, size int) (stop func() int) {
	cmd := exec.Command("nice", "-n", "19", os.Args[0], "-test.run=^TestBeACrowd$", "-millrace="+millrace)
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
// wrong passwords as fast as they can. The control is the same number of connections without TLS.
func TestOthersAreServedBesideACrowd(t *testing.T) {
	if *crowdSeconds == 0 {
		t.Skip("not asked for: -crowd-seconds 5")
	}
	g := startGuarded(t)
	var control float64
	for _, tc := range []struct {
		load, address string
		size          int
		control       bool
	}{
		{"", "", 0, false},
		{"parts of requests", g.login, 10_000, true},
		{"parts of handshakes", g.sealed, 10_000, false},
		{"parts of requests", g.login, 1000, true},
		{"wrong passwords", g.login, 1000, false},
		{"wrong passwords with TLS", g.sealed, 1000, false},
	} {
		name, tries := "nobody", 0
		stop := func() int { return 0 }
		if tc.load != "" {
			name = fmt.Sprintf("%d clients with %s", tc.size, tc.load)
			stop = startCrowd(t, tc.load, tc.address, tc.size)
			<-time.After(3 * time.Second) // until they have all connected
		}
		ran, waited := g.scheduled()
		began := time.Now()
		r := g.measure()
		span := time.Since(began).Seconds()
		ranAfter, waitedAfter := g.scheduled()
		tries = stop()
		p99 := r.Latency[bench.LatencyProduce].P99
		t.Logf("%-45s %7d connections; produce p50 %.2f ms, p99 %.2f ms; the broker uses %.2f processors and waits %.2f s a second for one",
			name+":", tries, r.Latency[bench.LatencyProduce].P50, p99, (ranAfter-ran).Seconds()/span, (waitedAfter-waited).Seconds()/span)
		if tc.control {
			control = p99
		} else if tc.load != "" && p99 > 2*control {
			t.Errorf("%s: p99 is %.2f ms, and %.2f ms beside the control", name, p99, control)
		}
	}
}

// measure runs a steady load of small requests on the listener without logins. They do not wait for
// the disk, whose delays would hide those of the crowd.
func (g *guarded) measure() *bench.Result {
	g.t.Helper()
	cmd := exec.Command(millrace, "bench", "run", "-b", g.open, "--rate", "1k/s", "-P", "4", "-p", "4", "--warmup", "1s", "--duration", strconv.Itoa(*crowdSeconds)+"s",
		"-c", "millrace.durability=os", "--live", "off", "--allow-disturbed", "-o", "json")
	var said bytes.Buffer
	cmd.Stderr = &said
	out, err := cmd.Output()
	r := new(bench.Result)
	if e := json.Unmarshal(out, r); e != nil {
		g.t.Fatalf("bench: %v, %v: %s", err, e, said.String())
	}
	return r
}

// scheduled returns how long the threads of the broker have run, and how long they have waited for a
// processor.
func (g *guarded) scheduled() (ran, waited time.Duration) {
	g.t.Helper()
	tasks := fmt.Sprintf("/proc/%d/task/", g.pid())
	list, err := os.ReadDir(tasks)
	if err != nil {
		g.t.Fatal(err)
	}
	for _, e := range list {
		text, err := os.ReadFile(tasks + e.Name() + "/schedstat")
		if err != nil {
			continue // the thread has ended
		}
		var r, w time.Duration
		if _, err := fmt.Sscan(string(text), &r, &w); err != nil {
			g.t.Fatal(err)
		}
		ran, waited = ran+r, waited+w
	}
	return ran, waited
}
