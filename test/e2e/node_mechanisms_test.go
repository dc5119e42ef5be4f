package e2e

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/millrace/millrace/internal/cluster/member"
	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/internal/security/sasl"
	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/kerberostest"
	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/internal/testing/wait"
)

// loginCluster has nodes that log in at each other, and a listener without a login for the test.
type loginCluster struct {
	*brokertest.Cluster
	inner []string // addresses of the listener between brokers
}

// newLoginCluster prepares the nodes. All of them have both roles if controllers is 0. users are
// the names under which they log in.
func newLoginCluster(t *testing.T, brokers, controllers int, users ...string) *loginCluster {
	t.Helper()
	settings := []string{"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,INNER:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS;User:" + strings.Join(users, ";User:")}
	if controllers == 0 {
		return &loginCluster{Cluster: brokertest.NewCluster(t, binary.Path(t), make([]string, brokers), settings...)}
	}
	c := &loginCluster{Cluster: brokertest.NewSeparateCluster(t, binary.Path(t), brokers, controllers, settings...)}
	for i, b := range c.Brokers() {
		c.inner = append(c.inner, brokertest.FreeAddresses(t, c.host(i))[0])
		b.Set("inter.broker.listener.name=INNER")
		b.Set("listeners=PLAINTEXT://" + c.At.Clients[i] + ",INNER://" + c.inner[i] + ",CONTROLLER://" + c.At.Controllers[i])
	}
	return c
}

func (c *loginCluster) host(i int) string {
	host, _, _ := net.SplitHostPort(c.At.Controllers[i])
	return host
}

// setLine gives a node a JAAS line for both listeners.
func (c *loginCluster) setLine(i int, mechanism, line string) {
	c.Nodes[i].Set("listener.name.controller." + strings.ToLower(mechanism) + ".sasl.jaas.config=" + line)
	if i < len(c.inner) {
		c.Nodes[i].Set("listener.name.inner." + strings.ToLower(mechanism) + ".sasl.jaas.config=" + line)
	}
}

func (c *loginCluster) useMechanism(mechanism string) {
	c.Set("sasl.mechanism.controller.protocol="+mechanism, "sasl.mechanism.inter.broker.protocol="+mechanism, "sasl.enabled.mechanisms="+mechanism)
}

// start starts all nodes for the first time, and creates a topic that needs all brokers for a
// write.
func (c *loginCluster) start() {
	c.T.Helper()
	brokertest.StartAll(c.Nodes...)
	n := len(c.Brokers())
	createTopic(c.T, kadm.NewClient(c.Client()), 1, int16(n), map[string]*string{"min.insync.replicas": new(fmt.Sprint(n))}, "t")
	c.replicate()
}

// replicate returns when a new record is on all brokers.
func (c *loginCluster) replicate() {
	c.T.Helper()
	brokertest.Produce(c.T, c.Client(append(brokertest.FastRetries(), kgo.DisableIdempotentWrite())...), &kgo.Record{Topic: "t"})
}

func (c *loginCluster) killAndRestartAll() {
	c.T.Helper()
	for _, n := range c.Nodes {
		n.Kill()
	}
	brokertest.StartAll(c.Nodes...)
	c.replicate()
}

func (c *loginCluster) replaceDisk(i int) {
	c.T.Helper()
	c.Nodes[i].Stop()
	if err := os.RemoveAll(c.Nodes[i].Dir); err != nil {
		c.T.Fatal(err)
	}
	c.Nodes[i].Set("controller.quorum.auto.join.enable=true") // a voter replaces its lost vote
	c.Start(i)
	c.replicate()
}

func (c *loginCluster) awaitLog(i int, text string) {
	c.T.Helper()
	wait.ForNoError(c.T, "a line in the log", func() error {
		return errorUnless(strings.Contains(c.Nodes[i].Log(), text), "node %d does not log %q", i+1, text)
	})
}

func (c *loginCluster) checkLogsLack(secret string) {
	c.T.Helper()
	for i, n := range c.Nodes {
		if strings.Contains(n.Log(), secret) {
			c.T.Errorf("the log of node %d has %q", i+1, secret)
		}
	}
}

func logInAt(t *testing.T, address string, client sasl.Client) error {
	t.Helper()
	conn, err := net.DialTimeout("tcp", address, wait.Limit)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(wait.Limit))
	return sasl.Login(conn, client)
}

func scramLine(user, password string) string {
	return fmt.Sprintf("org.apache.kafka.common.security.scram.ScramLoginModule required username=%q password=%q;", user, password)
}

// Kafka's controllers with SCRAM could find no quorum, because their users were in the metadata
// that needs the quorum. Here the user is in no metadata at all.
func TestNodesLogInWithSCRAM(t *testing.T) {
	t.Parallel()
	c := newLoginCluster(t, 2, effort.Pick(1, 3), "node", "app")
	c.useMechanism(sasl.ScramSHA512)
	c.Set("delegation.token.secret.key=token-secret", "millrace.first.users.file="+testfile.Temp(t, "users", "app:app-secret"))
	for i := range c.Nodes {
		c.setLine(i, sasl.ScramSHA512, scramLine("node", "node-secret"))
	}
	c.start()
	c.killAndRestartAll()
	c.replaceDisk(0)
	if effort.Pick(false, true) {
		c.replaceDisk(len(c.Nodes) - 1)
	}
	if err := logInAt(t, c.inner[0], &sasl.ScramClient{Scram: sasl.SHA512, User: "node", Password: "node-secret"}); err == nil {
		t.Error("an ordinary client logs in with the JAAS line of the brokers")
	}
	c.checkTokenIsNoNode("app", "app-secret")

	c.Nodes[0].Stop()
	c.setLine(0, sasl.ScramSHA512, scramLine("node", "wrong-secret"))
	c.Nodes[0].Start()
	c.awaitLog(0, "give all nodes the same user in listener.name.controller.scram-sha-512.sasl.jaas.config")
	c.awaitLog(2, "unknown user or wrong password")
	c.checkLogsLack("-secret")
}

// checkTokenIsNoNode lets a separate controller create a delegation token for a super user. The
// token logs in at the listener between brokers, but not as a node, whose session would outlast it.
func (c *loginCluster) checkTokenIsNoNode(user string, password sasl.Secret) {
	c.T.Helper()
	client := brokertest.Connect(c.T, kgo.SeedBrokers(c.inner[0]), kgo.SASL(scram.Auth{User: user, Pass: string(password)}.AsSha512Mechanism()))
	token, err := kmsg.NewPtrCreateDelegationTokenRequest().RequestWith(bounded(c.T), client.SeedBrokers()[0])
	if err != nil || token.ErrorCode != 0 {
		c.T.Fatalf("a token: %+v, %v", token, err)
	}
	withToken := sasl.ScramClient{Scram: sasl.SHA512, User: token.TokenID, Password: sasl.Secret(base64.StdEncoding.EncodeToString(token.HMAC)), Extension: sasl.TokenExtension}
	for i, test := range []struct {
		login    sasl.ScramClient
		address  string
		greet    bool
		admitted bool
	}{
		{sasl.ScramClient{Scram: sasl.SHA512, User: user, Password: password}, c.inner[0], true, true},
		{withToken, c.inner[0], false, true},
		{withToken, c.inner[0], true, false},
		{withToken, c.At.Controllers[0], false, false},
	} {
		d := peer.Dialer{Login: func(context.Context, string) (sasl.Client, error) { return &test.login, nil }}
		if test.greet {
			d.Greeting = func() []byte { return nil }
		}
		conn, err := d.Dial(c.T.Context(), test.address, wait.Limit, nil)
		if (err == nil) != test.admitted {
			c.T.Errorf("row %d: %v", i, err)
		}
		if err == nil {
			_ = conn.Close()
		}
	}
}

// The users come from lines of kafka-storage format --add-scram, and later from the metadata.
func TestEachNodeHasItsOwnSCRAMUser(t *testing.T) {
	t.Parallel()
	c := newLoginCluster(t, 3, 0, "node0", "node1", "node2")
	c.Set("sasl.mechanism.controller.protocol=SCRAM-SHA-256")
	users := "alice:hers\n"
	for i := range c.Nodes {
		users += fmt.Sprintf("SCRAM-SHA-256=[name=node%[1]d,password=secret%[1]d]\n", i)
		c.setLine(i, sasl.ScramSHA256, scramLine(fmt.Sprint("node", i), fmt.Sprint("secret", i)))
	}
	file := testfile.Temp(t, "users", users)
	c.Set("millrace.first.users.file=" + file)
	c.start()
	if err := logInAt(t, c.At.Controllers[0], &sasl.ScramClient{Scram: sasl.SHA256, User: "alice", Password: "hers"}); err == nil ||
		!strings.Contains(err.Error(), "not one of super.users") {
		t.Errorf("an ordinary user at the controller listener: %v", err)
	}
	// After a kill each node must know the users without a leader. The file has no effect then, so
	// its old passwords do not stay valid.
	testfile.Write(t, file, "node0:old\n")
	c.killAndRestartAll()
	if err := logInAt(t, c.At.Controllers[1], &sasl.ScramClient{Scram: sasl.SHA256, User: "node0", Password: "old"}); err == nil {
		t.Error("the file replaces the password in the metadata")
	}
	if effort.Pick(false, true) {
		testfile.Write(t, file, users)
		c.replaceDisk(1)
	}
}

// No setting names a mechanism, because GSSAPI is Kafka's default for all of them.
func TestNodesLogInWithKerberos(t *testing.T) {
	t.Parallel()
	kdc := kerberostest.Start(t)
	c := newLoginCluster(t, 2, effort.Pick(1, 3), "kafka")
	for i, n := range c.Nodes {
		host := c.host(i)
		if i == 0 { // like Kafka's brokers it has no controller listener, and the others find it by its principal
			host = "localhost"
			port := brokertest.ReservePort(t)
			n.Set("listeners=INNER://:"+port+",PLAINTEXT://"+c.At.Clients[0], "advertised.listeners=INNER://localhost:"+port+",PLAINTEXT://"+c.At.Clients[0])
		}
		c.setLine(i, sasl.GSSAPI, kdc.JAAS("kafka/"+host, kdc.Keytab("kafka/"+host)))
		n.Env = append(os.Environ(), kdc.Variable())
	}
	c.start()
	c.killAndRestartAll()
	c.replaceDisk(1)

	kdc.Stop()
	c.replicate()
	c.Nodes[1].Stop()
	c.Nodes[1].Start()
	c.awaitLog(1, "Kerberos: no KDC")
}

// startProvider starts an OAuth provider for the client node with the secret node-secret. issue
// returns one of its tokens.
func startProvider(t *testing.T) (url string, down *atomic.Bool, issue func(life time.Duration) string) {
	key, errKey := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: key}, new(jose.SignerOptions).WithHeader("kid", "1"))
	if err = errors.Join(errKey, err); err != nil {
		t.Fatal(err)
	}
	down = new(atomic.Bool)
	issue = func(life time.Duration) string {
		now := time.Now()
		token, err := jwt.Signed(signer).Claims(map[string]any{"sub": "node", "iss": "id", "aud": "kafka", "iat": now.Unix() - 60, "exp": now.Add(life).Unix()}).Serialize()
		if err != nil {
			t.Error(err)
		}
		return token
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		id, secret, _ := r.BasicAuth()
		switch {
		case r.URL.Path == "/keys":
			_ = json.NewEncoder(w).Encode(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: &key.PublicKey, KeyID: "1", Algorithm: "ES256", Use: "sig"}}})
		case down.Load():
			w.WriteHeader(http.StatusServiceUnavailable)
		case id != "node" || secret != "node-secret" || r.PostFormValue("grant_type") != "client_credentials" || r.PostFormValue("scope") != "cluster":
			w.WriteHeader(http.StatusUnauthorized)
		default:
			_ = json.NewEncoder(w).Encode(map[string]any{"access_token": issue(time.Hour), "expires_in": 3600})
		}
	}))
	t.Cleanup(server.Close)
	return server.URL, down, issue
}

func TestNodesLogInWithOAuth(t *testing.T) {
	effort.OnlyFull(t, "it waits for the retries of a node while the provider is down")
	t.Parallel()
	url, down, issue := startProvider(t)
	c := newLoginCluster(t, 2, 1, "node")
	c.useMechanism(sasl.OAuthBearer)
	c.Set("sasl.oauthbearer.jwks.endpoint.url="+url+"/keys", "sasl.oauthbearer.token.endpoint.url="+url+"/token", "sasl.oauthbearer.expected.issuer=id",
		"sasl.oauthbearer.expected.audience=kafka", "sasl.oauthbearer.clock.skew.seconds=600")
	const module = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required"
	c.setLine(0, sasl.OAuthBearer, module+` clientId="node" clientSecret="node-secret" scope="cluster";`)
	for _, n := range c.Nodes[1:] {
		n.Set("sasl.oauthbearer.client.credentials.client.id=node", "sasl.oauthbearer.client.credentials.client.secret=node-secret", "sasl.oauthbearer.scope=cluster")
	}
	c.start()
	c.killAndRestartAll()

	// This token passes only by the allowed skew, so a session that ends with it would serve
	// nothing.
	late := peer.Dialer{Login: func(context.Context, string) (sasl.Client, error) {
		return &sasl.OAuthClient{Token: sasl.Secret(issue(-time.Second))}, nil
	}}
	if _, err := member.Introduce(t.Context(), &late, c.At.Controllers[2], wait.Limit); err != nil {
		t.Errorf("a session after the end of its token: %v", err)
	}

	down.Store(true)
	c.Nodes[0].Stop()
	c.Nodes[0].Start()
	c.awaitLog(0, "no token from "+url+"/token: the server responded with 503")
	down.Store(false)
	c.Nodes[0].AwaitReady()
	c.replicate()
	c.checkLogsLack("node-secret")
	c.checkLogsLack("eyJ") // the start of each token
}

func TestNodesWithDifferentMechanismsNameTheSetting(t *testing.T) {
	t.Parallel()
	c := newLoginCluster(t, 2, 0, "admin", "node")
	c.Nodes[0].Set("sasl.mechanism.controller.protocol=PLAIN", "listener.name.controller.plain.sasl.jaas.config="+jaas("admin-secret"))
	c.Nodes[1].Set("sasl.mechanism.controller.protocol=SCRAM-SHA-512")
	c.setLine(1, sasl.ScramSHA512, scramLine("node", "node-secret"))
	for _, n := range c.Nodes {
		n.Start()
	}
	c.awaitLog(0, "give all nodes the same sasl.mechanism.controller.protocol")
	c.awaitLog(1, "this listener has SCRAM-SHA-512, and a node uses its sasl.mechanism.controller.protocol")
	for _, n := range c.Nodes {
		n.Kill()
	}
}

// The three rounds of restarts are those of docs/node-logins.md.
func TestAClusterChangesItsMechanismNodeByNode(t *testing.T) {
	effort.OnlyFull(t, "it restarts each node of a cluster several times")
	t.Parallel()
	c := newLoginCluster(t, 3, 0, "admin", "node")
	c.Set("sasl.mechanism.controller.protocol=PLAIN", "listener.name.controller.plain.sasl.jaas.config="+jaas("admin-secret"))
	c.start()
	const list = "listener.name.controller.sasl.enabled.mechanisms="
	for _, round := range [][]string{
		{list + "PLAIN,SCRAM-SHA-512", "listener.name.controller.scram-sha-512.sasl.jaas.config=" + scramLine("node", "node-secret")},
		{"sasl.mechanism.controller.protocol=SCRAM-SHA-512"},
		{list + "SCRAM-SHA-512"},
	} {
		for i, n := range c.Nodes {
			n.Stop()
			n.Set(round...)
			c.Start(i)
			c.replicate()
		}
	}
	if err := logInAt(t, c.At.Controllers[0], &sasl.PlainClient{User: "admin", Password: "admin-secret"}); err == nil {
		t.Error("PLAIN still works")
	}
}

// Containers with SCRAM between brokers log in at their controller listeners with PLAIN and a hash.
func TestContainersWithSCRAMAreUpgradedNodeByNode(t *testing.T) {
	effort.OnlyFull(t, "it restarts each node of a cluster several times")
	t.Parallel()
	c := &loginCluster{Cluster: brokertest.NewCluster(t, releaseBinary(t, "0.3.0"), make([]string, 3),
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,INNER:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT", "inter.broker.listener.name=INNER",
		"sasl.enabled.mechanisms=SCRAM-SHA-512", "sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512",
		"listener.name.inner.scram-sha-512.sasl.jaas.config="+scramLine("node", "node-secret"))}
	for i, n := range c.Nodes {
		clients := "PLAINTEXT://" + c.At.Clients[i] + ",INNER://" + brokertest.FreeAddresses(t, c.host(i))[0]
		n.Set("listeners="+clients+",CONTROLLER://"+c.At.Controllers[i], "advertised.listeners="+clients)
		n.Command = append(n.Command, "--container")
	}
	c.start()
	for i, n := range c.Nodes {
		n.Stop()
		n.Command[0] = binary.Path(t)
		c.Start(i)
		c.replicate()
	}
	c.killAndRestartAll()
	c.awaitLog(0, "CONTROLLER uses SASL_PLAINTEXT with the settings of INNER")
}
