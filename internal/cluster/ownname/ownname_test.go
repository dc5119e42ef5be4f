package ownname

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/millrace/millrace/internal/vfs"
)

var (
	oldAddress = []netip.Addr{netip.MustParseAddr("10.0.0.1")}
	newAddress = []netip.Addr{netip.MustParseAddr("10.0.0.2")}
)

// answers gives the result of a lookup at a time since the start.
type answers func(since time.Duration) ([]netip.Addr, error)

func newFrom(when time.Duration, before []netip.Addr) answers {
	return func(since time.Duration) ([]netip.Addr, error) {
		if since < when {
			return before, nil
		}
		return newAddress, nil
	}
}

// start waits as one start of a node does. It returns the time in whole seconds, and the log.
func start(ctx context.Context, disk vfs.FS, own []netip.Addr, hurry bool, answer answers) (seconds int, log string) {
	began := time.Now()
	var text bytes.Buffer
	Wait(ctx, Options{
		Name: "pod-0.pods", Addresses: own, Cache: 30 * time.Second,
		Lookup: func(context.Context, string) ([]netip.Addr, error) { return answer(time.Since(began)) },
		Hurry:  func() bool { return hurry },
		FS:     disk, Path: "/" + FileName, Log: slog.New(slog.NewTextHandler(&text, nil)),
	})
	return int(time.Since(began).Round(time.Second) / time.Second), text.String()
}

func TestLengthOfTheWait(t *testing.T) {
	twoServers := func(since time.Duration) ([]netip.Addr, error) {
		if since < 20*time.Second && since%time.Second == 0 {
			return oldAddress, nil
		}
		return newAddress, nil
	}
	down := func(time.Duration) ([]netip.Addr, error) { return nil, errors.New("no response") }
	for name, test := range map[string]struct {
		answer  answers
		hurry   bool
		seconds int
		warning string
	}{
		"another cache may be outdated": {newFrom(0, nil), false, 35, ""},
		"the own cache is outdated":     {newFrom(33*time.Second, oldAddress), false, 38, ""},
		"the node is needed":            {newFrom(10*time.Second, nil), true, 15, ""},
		"one of two servers is late":    {twoServers, true, 24, ""},
		"both addresses are published":  {newFrom(10*time.Second, slices.Concat(newAddress, oldAddress)), true, 15, ""},
		"the name never changes":        {newFrom(time.Hour, oldAddress), true, 60, "10.0.0.1"},
		"the name servers are down":     {down, false, 60, "no response"},
	} {
		synctest.Test(t, func(t *testing.T) {
			seconds, log := start(t.Context(), vfs.NewMem(), newAddress, test.hurry, test.answer)
			if seconds != test.seconds || strings.Contains(log, "WARN") != (test.warning != "") || !strings.Contains(log, test.warning) {
				t.Errorf("%s: %d s, want %d s\n%s", name, seconds, test.seconds, log)
			}
		})
	}
}

func TestOnlyANewAddressWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMem()
		expect := func(what string, limit time.Duration, own []netip.Addr, want int) {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			if seconds, _ := start(ctx, disk, own, false, newFrom(time.Hour, own)); seconds != want {
				t.Errorf("%s: %d s, want %d s", what, seconds, want)
			}
		}
		expect("the first start", time.Hour, oldAddress, 35)
		expect("a restart of the container", time.Hour, oldAddress, 0)
		expect("a new pod that is stopped", 3*time.Second, newAddress, 3)
		expect("a pod with the first address", time.Hour, oldAddress, 35)
	})
}

func TestTheSameAddressWaitsAfterAWrongAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMem()
		expect := func(what string, answer answers, want int) {
			if seconds, _ := start(t.Context(), disk, newAddress, true, answer); seconds != want {
				t.Errorf("%s: %d s, want %d s", what, seconds, want)
			}
		}
		right := newFrom(0, nil)
		unknown := newFrom(10*time.Second, nil)
		behindNAT := newFrom(time.Hour, oldAddress)
		expect("the first start", right, 5)
		expect("the name is cached as unknown", unknown, 15)
		expect("the name is right", right, 0)
		expect("the name servers are down", func(time.Duration) ([]netip.Addr, error) { return nil, errors.New("no response") }, 0)
		expect("the first start behind NAT", behindNAT, 60)
		expect("the second start behind NAT", behindNAT, 0)
		expect("the third start behind NAT", behindNAT, 0)
		expect("the name is right again", right, 0)
		expect("the name is cached as unknown again", unknown, 15)
	})
}

// serveDNS runs a name server on loopback that gives each name these addresses, or the error code.
func serveDNS(t *testing.T, code dnsmessage.RCode, addresses ...netip.Addr) string {
	return serveZone(t, func(string) (dnsmessage.RCode, []netip.Addr) { return code, addresses })
}

// serveZone runs a name server on loopback with an answer for each name.
func serveZone(t *testing.T, answer func(name string) (dnsmessage.RCode, []netip.Addr)) string {
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	t.Cleanup(func() { conn.Close() })
	running.Go(func() {
		packet := make([]byte, 512)
		for {
			n, from, err := conn.ReadFrom(packet)
			var m dnsmessage.Message
			if err != nil || m.Unpack(packet[:n]) != nil {
				return
			}
			question := m.Questions[0]
			code, addresses := answer(question.Name.String())
			m.Response, m.RCode = true, code
			header := dnsmessage.ResourceHeader{Name: question.Name, Class: question.Class}
			for _, a := range addresses {
				if a.Is4() && question.Type == dnsmessage.TypeA {
					m.Answers = append(m.Answers, dnsmessage.Resource{Header: header, Body: &dnsmessage.AResource{A: a.As4()}})
				} else if a.Is6() && question.Type == dnsmessage.TypeAAAA {
					m.Answers = append(m.Answers, dnsmessage.Resource{Header: header, Body: &dnsmessage.AAAAResource{AAAA: a.As16()}})
				}
			}
			response, _ := m.Pack()
			_, _ = conn.WriteTo(response, from)
		}
	})
	return conn.LocalAddr().String()
}

func TestLookupAsksTheServersAndNotTheHostsFile(t *testing.T) {
	want := []netip.Addr{newAddress[0], netip.MustParseAddr("fd00::2")}
	failing := serveDNS(t, dnsmessage.RCodeServerFailure)
	working := serveDNS(t, dnsmessage.RCodeSuccess, want...)
	if found, err := lookupAt(t.Context(), []string{failing, working}, "localhost"); err != nil || !slices.Equal(found, want) {
		t.Errorf("the second server: %v, %v", found, err)
	}
	if found, err := lookupAt(t.Context(), []string{serveDNS(t, dnsmessage.RCodeNameError), working}, "localhost."); err != nil || found != nil {
		t.Errorf("a name that does not exist: %v, %v", found, err)
	}
	for _, servers := range [][]string{{failing}, nil} {
		if found, err := lookupAt(t.Context(), servers, "localhost"); err == nil {
			t.Errorf("%v: %v", servers, found)
		}
	}
}

func TestNameServers(t *testing.T) {
	got := nameServers("search a.b\r\n#nameserver 10.0.0.9\nnameserver\t10.0.0.10 # first\r\nnameserver\nnameserver fd00::a")
	if !slices.Equal(got, []string{"10.0.0.10:53", "[fd00::a]:53"}) {
		t.Error(got)
	}
}

func TestFullNames(t *testing.T) {
	const pod = "search ns.svc.local svc.local\noptions timeout:1 ndots:3\n"
	for _, test := range []struct{ text, host, name, want string }{
		{pod, "h", "a.b", "a.b.ns.svc.local a.b.svc.local a.b"},
		{pod, "h", "a.b.c.d", "a.b.c.d a.b.c.d.ns.svc.local a.b.c.d.svc.local"},
		{pod, "h", "a.b.", "a.b."},
		{"search x y\r\ndomain z # the last line counts\r\n;search w", "h", "a", "a.z a"},
		{"search\tx.", "h.own", "a.b", "a.b a.b.x."},
		{"search .", "h.own", "a", "a"},
		{"", "h.own", "a", "a.own a"},
		{"", "h", "a", "a"},
	} {
		if got := strings.Join(fullNames(test.text, test.host, test.name), " "); got != test.want {
			t.Errorf("%q with %q: %s, want %s", test.name, test.text, got, test.want)
		}
	}
}

func TestAnUnfinishedSearchDoesNotProveANameUnknown(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	servers := []string{serveZone(t, func(name string) (dnsmessage.RCode, []netip.Addr) {
		if name == "pod.slow." {
			cancel()
		}
		return dnsmessage.RCodeNameError, nil
	})}
	if found, err := lookupFirst(ctx, servers, []string{"pod.first", "pod.slow", "pod.last"}); err == nil {
		t.Errorf("the lookup gives %v without an error", found)
	}
}

func TestLookupUsesTheSearchList(t *testing.T) {
	servers := []string{serveZone(t, func(name string) (dnsmessage.RCode, []netip.Addr) {
		switch {
		case name == "pod.pods.svc.":
			return dnsmessage.RCodeSuccess, newAddress
		case name == "pod.pods.":
			return dnsmessage.RCodeSuccess, oldAddress
		case strings.HasSuffix(name, ".outside."):
			return dnsmessage.RCodeServerFailure, nil
		}
		return dnsmessage.RCodeNameError, nil
	})}
	const text = "search ns.svc outside svc\noptions ndots:5"
	if found, err := lookupFirst(t.Context(), servers, fullNames(text, "", "pod.pods")); err != nil || !slices.Equal(found, newAddress) {
		t.Errorf("a name in the third domain: %v, %v", found, err)
	}
	if found, err := lookupFirst(t.Context(), servers, []string{"other.svc", "other.outside"}); err != nil || found != nil {
		t.Errorf("an unknown name: %v, %v", found, err)
	}
	if found, err := lookupFirst(t.Context(), servers, []string{"other.outside"}); err == nil {
		t.Errorf("no answer: %v", found)
	}
}

// A node with its old address waits if its name is unknown, but not during an outage of DNS.
func TestTheFirstNameDecidesIfNothingIsFound(t *testing.T) {
	servers := []string{serveZone(t, func(name string) (dnsmessage.RCode, []netip.Addr) {
		if strings.HasSuffix(name, ".down.") {
			return dnsmessage.RCodeServerFailure, nil
		}
		return dnsmessage.RCodeNameError, nil
	})}
	for names, isUnknown := range map[string]bool{
		"pod.down pod.up":          false,
		"pod.down pod.up pod.down": false,
		"pod.up pod.down":          true,
		"pod.up pod.down pod.up":   true,
	} {
		if found, err := lookupFirst(t.Context(), servers, strings.Fields(names)); found != nil || (err == nil) != isUnknown {
			t.Errorf("%s: %v, %v", names, found, err)
		}
	}
}

func TestAnEmptyAnswerForIPv6DoesNotProveANameUnknown(t *testing.T) {
	for _, addresses := range [][]netip.Addr{nil, {netip.MustParseAddr("fd00::2")}} {
		var queries atomic.Int32
		server := serveZone(t, func(string) (dnsmessage.RCode, []netip.Addr) {
			if queries.Add(1) == 1 { // the query for IPv4
				return dnsmessage.RCodeServerFailure, nil
			}
			return dnsmessage.RCodeSuccess, addresses
		})
		if found, err := lookupAt(t.Context(), []string{server}, "pod"); !slices.Equal(found, addresses) || (err == nil) != (addresses != nil) {
			t.Errorf("with %v: %v, %v", addresses, found, err)
		}
	}
}
