package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/binary"
	"flag"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/certtest"
	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/tools/brokerproc"
)

var newcomers = flag.Int("newcomers", 0, "connections without a login in TestAConnectionBeforeItsLoginCostsLittle; 0: 1,000, and 300 with TLS")

// guarded is a broker with a listener for each way to connect.
type guarded struct {
	*broker
	open, login, sealed string // addresses with PLAINTEXT, SASL_PLAINTEXT and SASL_SSL
	roots               *x509.CertPool
}

// startGuarded starts a broker with the user alice, whose password is "secret".
func startGuarded(t testing.TB, settings ...string) *guarded {
	t.Helper()
	a := certtest.NewAuthority(t)
	host := brokerproc.IsolatedHost()
	at := brokertest.FreeAddresses(t, host, host, host)
	g := &guarded{open: at[0], login: at[1], sealed: at[2], roots: a.Roots}
	g.broker = newBroker(t, "--data-dir", t.TempDir())
	g.Set(append([]string{
		fmt.Sprintf("listeners=PLAINTEXT://%s,SASL_PLAINTEXT://%s,SASL_SSL://%s", g.open, g.login, g.sealed),
		"millrace.admin.listener=127.0.0.1:0",
		"sasl.enabled.mechanisms=SCRAM-SHA-512",
		"ssl.keystore.location=" + a.KeystoreFor("node.pem", pkix.Name{CommonName: "node"}, host),
		"millrace.first.users.file=" + testfile.Temp(t, "users", "alice:secret\n"),
	}, settings...)...)
	g.StartAndAwait()
	return g
}

// dialSealed connects with TLS.
func (g *guarded) dialSealed() (net.Conn, error) {
	return tls.DialWithDialer(&net.Dialer{Timeout: wait.Limit}, "tcp", g.sealed, &tls.Config{RootCAs: g.roots})
}

// ask sends a request and returns the response without its size field.
func ask(c net.Conn, request []byte) ([]byte, error) {
	if _, err := c.Write(request); err != nil {
		return nil, err
	}
	return readFrame(c, nil)
}

// say sends a message of a login and returns the answer.
func say(c net.Conn, message string) (*kmsg.SASLAuthenticateResponse, error) {
	request := kmsg.NewPtrSASLAuthenticateRequest()
	request.Version, request.SASLAuthBytes = 2, []byte(message)
	body, err := ask(c, frame(2, request))
	if err != nil {
		return nil, err
	}
	answer := kmsg.NewPtrSASLAuthenticateResponse()
	answer.Version = request.Version
	return answer, answer.ReadFrom(body[5:]) // after the correlation id and the tagged fields
}

// beginLogin names the mechanism and sends the first message of SCRAM. It returns the answer.
func beginLogin(c net.Conn) (string, error) {
	mechanism := kmsg.NewPtrSASLHandshakeRequest()
	mechanism.Version, mechanism.Mechanism = 1, "SCRAM-SHA-512"
	if _, err := ask(c, frame(1, mechanism)); err != nil {
		return "", err
	}
	answer, err := say(c, "n,,n=alice,r=some-nonce")
	if err != nil {
		return "", err
	}
	return string(answer.SASLAuthBytes), nil
}

// stopHalfway begins a login.
func stopHalfway(c net.Conn) error {
	_, err := beginLogin(c)
	return err
}

// sendPart announces the largest request that is allowed before the login, and sends its first
// bytes.
func sendPart(c net.Conn) error {
	_, err := c.Write([]byte{0, 0, 0x40, 0, 0, 18})
	return err
}

// A connection without a login takes little memory of the broker, wherever its client stops.
// -newcomers chooses the number of connections.
func TestAConnectionBeforeItsLoginCostsLittle(t *testing.T) {
	t.Parallel()
	nothing := func(net.Conn) error { return nil }
	for _, tc := range []struct {
		name   string
		sealed bool
		most   int // connections; 0: any number
		bytes  int // least number of bytes that the broker gets from each client
		begin  func(net.Conn) error
	}{
		{name: "silent", begin: nothing},
		{name: "part of a request", bytes: 6, begin: sendPart},
		{name: "half of a login", begin: stopHalfway},
		{name: "silent with TLS", sealed: true, begin: nothing},
		{name: "part of a request with TLS", sealed: true, bytes: 6, begin: sendPart},
		{name: "half of a login with TLS", sealed: true, begin: stopHalfway},
		{name: "half of a handshake", most: 900, begin: func(c net.Conn) error { // the broker has 1,000 at a time
			_, err := c.Write(clientHello())
			if err == nil {
				_, err = io.ReadFull(c, make([]byte, 500)) // a part of the answer with the certificate
			}
			return err
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			g := startGuarded(t)
			connect := func() (net.Conn, error) {
				address := g.login
				if tc.most > 0 {
					address = g.sealed
				}
				dial := func() (net.Conn, error) { return net.Dial("tcp", address) }
				if tc.sealed {
					dial = g.dialSealed
				}
				c, err := dial()
				if err != nil {
					return nil, err
				}
				return c, tc.begin(c)
			}
			if c, err := connect(); err != nil { // the first one costs more
				t.Fatal(err)
			} else {
				_ = c.Close()
			}
			n, limit := *newcomers, 16 // KiB
			if tc.sealed || tc.most > 0 {
				limit = 64
			}
			switch {
			case n == 0 && limit == 16:
				n = 1000 // the garbage of the heap, up to 4 MiB, counts little then
			case n == 0:
				n = 300
			case tc.most > 0:
				n = min(n, tc.most)
			}
			before := g.Scrape("/metrics")
			was := brokertest.Status(t, g.Pid(), "RssAnon")
			ran, _ := g.scheduled()
			all := make([]net.Conn, n)
			defer func() {
				for _, c := range all {
					if c != nil {
						_ = c.Close()
					}
				}
			}()
			var opening sync.WaitGroup
			const atOnce = 16
			for first := range atOnce {
				opening.Go(func() {
					for i := first; i < n; i += atOnce {
						var err error
						if all[i], err = connect(); err != nil {
							t.Errorf("connection %d: %v", i, err)
							return
						}
					}
				})
			}
			opening.Wait()
			wait.For(t, "all connections to reach the broker", func() bool {
				now := g.Scrape("/metrics")
				more := func(series string) int { return int(now[series] - before[series]) }
				if more(`millrace_connections_accepted_total`) >= n && more(`millrace_network_bytes_total{dir="in"}`) >= n*tc.bytes {
					return true
				}
				time.Sleep(100 * time.Millisecond) // each scrape costs the broker memory, too
				return false
			})
			grown := brokertest.Status(t, g.Pid(), "RssAnon") - was
			after, _ := g.scheduled()
			t.Logf("%d connections: %.1f KiB and %v of the processors each", n, float64(grown)/float64(n), (after-ran)/time.Duration(n))
			if grown > limit*n {
				t.Errorf("a connection takes %.1f KiB, more than %d", float64(grown)/float64(n), limit)
			}
		})
	}
}

// clientHello returns the first bytes of a TLS client.
var clientHello = sync.OnceValue(func() []byte {
	near, far := net.Pipe()
	go func() {
		_ = tls.Client(near, &tls.Config{InsecureSkipVerify: true}).Handshake() // the other side closes
	}()
	defer far.Close()
	header := make([]byte, 5)
	if _, err := io.ReadFull(far, header); err != nil {
		panic(err)
	}
	body := make([]byte, binary.BigEndian.Uint16(header[3:]))
	if _, err := io.ReadFull(far, body); err != nil {
		panic(err)
	}
	return append(header, body...)
})
