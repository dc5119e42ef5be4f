//go:build compat

package compat

import (
	"bytes"
	"crypto/x509/pkix"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/security/kerberos"
	"github.com/millrace/millrace/internal/security/sasl"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/certtest"
	"github.com/millrace/millrace/internal/testing/kerberostest"
	"github.com/millrace/millrace/internal/testing/testfile"
)

// realm is a KDC with a broker. Only the user alice has permissions.
type realm struct {
	kdc           *kerberostest.KDC
	broker        *server
	users         string // keytab of alice, bob and eve/guest
	plain, secure string // addresses of the listeners with SASL_PLAINTEXT and SASL_SSL
	ca            string
}

// startRealm starts Millrace or Kafka with the same file. The rules give eve/guest no user.
func startRealm(t *testing.T, kafka bool) *realm {
	kdc, a := kerberostest.Start(t), certtest.NewAuthority(t)
	line := kdc.JAAS("kafka/localhost", kdc.Keytab("kafka/localhost", "other/localhost"))
	config := kafkaProperties(t, t.TempDir(), "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,KRB:SASL_PLAINTEXT,TLS:SASL_SSL",
		"listener.name.krb.gssapi.sasl.jaas.config="+line, "listener.name.tls.gssapi.sasl.jaas.config="+line, "sasl.kerberos.service.name=kafka",
		`sasl.kerberos.principal.to.local.rules=RULE:[1:$1@$0](.*@EXAMPLE.TEST)s/@.*/-user/U`, "connections.max.reauth.ms=3600000",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS;User:ALICE-USER",
		"ssl.keystore.type=PEM", "ssl.keystore.location="+a.KeystoreFor("broker.pem", pkix.Name{CommonName: "broker"}, "localhost"),
		"group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=1")
	at := openListeners(t, config, "KRB", "TLS")
	named := strings.NewReplacer("KRB://127.0.0.1", "KRB://localhost", "TLS://127.0.0.1", "TLS://localhost")
	before, after, _ := strings.Cut(testfile.Read(t, config), "advertised.listeners")
	testfile.Write(t, config, before+"advertised.listeners"+named.Replace(after))
	r := &realm{kdc: kdc, users: kdc.Keytab("alice", "bob", "eve/guest"), ca: a.File,
		plain: strings.Replace(at["KRB"], "127.0.0.1", "localhost", 1), secure: strings.Replace(at["TLS"], "127.0.0.1", "localhost", 1)}
	if kafka {
		formatKafka(t, config)
		r.broker = newKafka(t, config, addressIn(before), "-Djava.security.krb5.conf="+kdc.Conf)
	} else {
		r.broker = brokertest.NewNode(t, millrace, "--config", config).Set("millrace.admin.listener=off")
		r.broker.Env = []string{kdc.Variable()}
	}
	r.broker.StartAndAwait()
	return r
}

// TestKerberosClients lets clients with three implementations of Kerberos log in: Java's, MIT's
// under Cyrus SASL, and gokrb5. Each writes a record, which Millrace's command reads.
func TestKerberosClients(t *testing.T) { kerberosClients(t, startRealm(t, false)) }

func kerberosClients(t *testing.T, r *realm) {
	tool := brokertest.Tool{T: t, Program: millrace, Env: []string{r.kdc.Variable()}}.With("-b", r.plain, "--sasl-keytab", r.users)
	tool.Must(0, "topic create tickets")
	cache := r.kdc.Kinit("alice", r.users)
	t.Run("clients", func(t *testing.T) {
		t.Run("Java", func(t *testing.T) {
			t.Parallel()
			settings := testfile.Write(t, filepath.Join(t.TempDir(), "client.properties"),
				"security.protocol=SASL_PLAINTEXT\nsasl.kerberos.service.name=kafka\nsasl.jaas.config="+r.kdc.JAAS("alice", r.users))
			argv := java(kafkaJars, "org.apache.kafka.tools.ConsoleProducer", "--bootstrap-server", r.plain, "--topic", "tickets", "--sync", "--command-config", settings)
			run(t, limit, strings.NewReader("from Java\n"), nil, slices.Insert(argv, 1, "-Djava.security.krb5.conf="+r.kdc.Conf)...)
		})
		t.Run("librdkafka", func(t *testing.T) {
			t.Parallel()
			run(t, limit, strings.NewReader("from kcat\n"), nil, "env", r.kdc.Variable(), "KRB5CCNAME="+cache, "kcat", "-P", "-b", r.plain, "-t", "tickets",
				"-X", "security.protocol=SASL_PLAINTEXT", "-X", "sasl.kerberos.min.time.before.relogin=0")
		})
		for _, p := range programs {
			if p.name == "franz-go" || p.name == "sarama" {
				t.Run(p.name, func(t *testing.T) {
					t.Parallel()
					p.environment = []string{r.kdc.Variable(), "KAFKA_USER=alice", "KAFKA_MECHANISM=GSSAPI", "KAFKA_KEYTAB=" + r.users, "KAFKA_CA=" + r.ca}
					p.run(t, r.secure, "produce", "--topic", "tickets", "--in", generate(p, 1, 0, 1).file(t), "--codec", "none", "--idempotent", "true")
				})
			}
		}
	})
	tool.Expect(0, "consume tickets -e", "from Java", "from kcat")
	tool.Expect(6, "topic create other --sasl-user bob")
	// On a busy machine the result is not valid, which is exit code 4.
	if out, said, code := tool.Run("", strings.Fields("bench run --rate 100 --duration 200ms --warmup 0s --live off")...); code != 0 && code != 4 {
		t.Errorf("bench exits with %d: %s%s", code, out, said)
	}
}

// TestKerberosBesideKafka holds the same logins with Millrace and with Kafka. It also lets the
// clients and Millrace's commands log in at Kafka.
func TestKerberosBesideKafka(t *testing.T) {
	kafka, ours := startRealm(t, true), startRealm(t, false)
	kerberosClients(t, kafka)
	foreign := kerberostest.Start(t) // another KDC with the same names
	foreign.Keytab("kafka/localhost")
	stranger := foreign.Login("alice", foreign.Keytab("alice"))
	const generic = "58 Authentication failed during authentication due to invalid credentials with SASL mechanism GSSAPI"
	as := func(r *realm, principal, service string) sasl.Client {
		login := r.kdc.Login(principal, r.users)
		login.Service = service
		return kerberos.NewInitiator(login).Client(t.Context(), "localhost")
	}
	firstOf := func(c sasl.Client) []byte {
		message, err := c.Step(nil)
		if err != nil {
			t.Fatal(err)
		}
		return message
	}
	for _, c := range []struct {
		name        string
		talk        func(r *realm, conn net.Conn) error
		kafka, ours string // ours is empty if it is the same
	}{
		{name: "a login, and another on the same connection", kafka: "ok", talk: func(r *realm, conn net.Conn) error {
			return errors.Join(sasl.Login(conn, as(r, "alice", "")), sasl.Login(conn, as(r, "alice", "")), askVersions(conn))
		}},
		{name: "another user on the same connection", kafka: "58 Cannot change principals during re-authentication from User.ALICE-USER: User.BOB-USER",
			talk: func(r *realm, conn net.Conn) error {
				return errors.Join(sasl.Login(conn, as(r, "alice", "")), sasl.Login(conn, as(r, "bob", "")))
			}},
		{name: "messages without headers", kafka: "ok", talk: func(r *realm, conn net.Conn) error {
			client := as(r, "alice", "")
			_, err := exchangeFrames(conn, []byte("\x00\x11\x00\x00\x00\x00\x00\x01\xff\xff\x00\x06GSSAPI"))
			var message, response []byte
			for step := 0; err == nil && step < 3; step++ {
				if message, err = client.Step(response); err == nil && step < 2 {
					response, err = exchangeFrames(conn, message)
				}
			}
			return errors.Join(err, writeFrame(conn, message), askVersions(conn)) // the last message gets no response
		}},
		{name: "a ticket without a handshake", kafka: "closed", talk: func(r *realm, conn net.Conn) error {
			_, err := exchangeFrames(conn, firstOf(as(r, "alice", "")))
			return err
		}},
		{name: "a replay", kafka: generic, ours: "closed", talk: func(r *realm, conn net.Conn) error {
			recorded := firstOf(as(r, "alice", ""))
			if err := sasl.Login(dialRealm(t, r), &replayed{message: recorded}); err != nil {
				t.Fatal(err)
			}
			return sasl.Login(conn, &replayed{message: recorded})
		}},
		{name: "no ticket", kafka: generic, talk: func(r *realm, conn net.Conn) error { return sasl.Login(conn, &replayed{message: []byte("ticket")}) }},
		{name: "a ticket for another service in the keytab", kafka: generic, ours: "58 Authentication failed: the ticket is for",
			talk: func(r *realm, conn net.Conn) error { return sasl.Login(conn, as(r, "alice", "other")) }},
		{name: "a ticket of another KDC", kafka: generic, ours: "58 Authentication failed: the broker cannot decrypt the ticket",
			talk: func(r *realm, conn net.Conn) error {
				return sasl.Login(conn, kerberos.NewInitiator(stranger).Client(t.Context(), "localhost"))
			}},
		{name: "a principal without a rule", kafka: "closed", ours: "58 Authentication failed: sasl.kerberos.principal.to.local.rules",
			talk: func(r *realm, conn net.Conn) error {
				if err := sasl.Login(conn, as(r, "eve/guest", "")); err != nil {
					return err
				}
				return askVersions(conn)
			}},
	} {
		if c.ours == "" {
			c.ours = c.kafka
		}
		if got := loginOutcome(c.talk(kafka, dialRealm(t, kafka))); got != c.kafka {
			t.Errorf("%s: Kafka gives %q, want %q", c.name, got, c.kafka)
		}
		if got := loginOutcome(c.talk(ours, dialRealm(t, ours))); !strings.HasPrefix(got, c.ours) {
			t.Errorf("%s: Millrace gives %q, want %q", c.name, got, c.ours)
		}
	}
	if log := ours.broker.Log(); !strings.Contains(log, "without a SaslHandshake request") {
		t.Errorf("the log does not name the missing handshake:\n%s", log)
	}
}

func dialRealm(t *testing.T, r *realm) net.Conn {
	conn, err := net.Dial("tcp", r.plain)
	if err == nil {
		t.Cleanup(func() { conn.Close() })
		err = conn.SetDeadline(time.Now().Add(limit))
	}
	if err != nil {
		t.Fatal(err)
	}
	return conn
}

func loginOutcome(err error) string {
	var refused *sasl.LoginError
	var failed *net.OpError
	switch {
	case err == nil:
		return "ok"
	case errors.As(err, &refused):
		return fmt.Sprint(refused.Code, " ", refused.Message)
	case errors.Is(err, io.EOF), errors.As(err, &failed) && !failed.Timeout():
		return "closed"
	}
	return err.Error()
}

// replayed sends one message, and is content with any response.
type replayed struct {
	message []byte
	steps   int
}

func (*replayed) Mechanism() string { return sasl.GSSAPI }
func (r *replayed) Done() bool      { return r.steps > 1 }
func (r *replayed) Step([]byte) ([]byte, error) {
	r.steps++
	return r.message, nil
}

func writeFrame(conn net.Conn, frame []byte) error {
	_, err := conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(frame))), frame...))
	return err
}

func exchangeFrames(conn net.Conn, request []byte) ([]byte, error) {
	var size uint32
	if err := errors.Join(writeFrame(conn, request), binary.Read(conn, binary.BigEndian, &size)); err != nil {
		return nil, err
	}
	return io.ReadAll(io.LimitReader(conn, int64(size)))
}

// askVersions checks that the next frame from the broker is the response to a new request.
func askVersions(conn net.Conn) error {
	response, err := exchangeFrames(conn, []byte("\x00\x12\x00\x00\x00\x00\x00\x07\xff\xff"))
	if err == nil && !bytes.HasPrefix(response, []byte("\x00\x00\x00\x07\x00\x00")) {
		return fmt.Errorf("the response to ApiVersions is %.20x", response)
	}
	return err
}
