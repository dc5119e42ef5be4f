package e2e

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/tools/brokerproc"
)

// levelSix tries the features of level 6 during the upgrade of a cluster.
type levelSix struct {
	c          *three
	tool       brokertest.Tool
	controller *broker  // node 4, with only the controller role
	login      string   // address of a listener with SASL on the second node
	extra      string   // address of the listener that the first node gets at run time
	changes    []string // commands that need the level
}

// levelSixRecords match the records of level 6 in the text of a metadata log.
var levelSixRecords = []string{`millrace\.level=([6-9]|\d\d)`, `register controller 4`, `register broker .*millrace\.durability=`, `cordoned=`, `token "`,
	`interval\.ms=`, `listeners=`}

// newLevelSix prepares the settings with which the first two nodes are upgraded.
func newLevelSix(c *three) *levelSix {
	at := brokertest.Addresses(c.T, 2)
	l := &levelSix{c: c, tool: commands(c.T, "-b", c.At.Clients[0]), login: at.Clients[0], extra: at.Clients[1]}
	l.controller = roleNode(c.T, 4, c.T.TempDir(), "controller", "CONTROLLER://"+at.Controllers[0], "controller.quorum.voters="+c.At.Voters())
	listeners := func(i int, further string) string {
		return fmt.Sprintf("listeners=PLAINTEXT://%s,CONTROLLER://%s,%s", c.At.Clients[i], c.At.Controllers[i], further)
	}
	l.changes = []string{"config set client-metrics/all metrics=* interval.ms=1000", "config set broker/1 " + listeners(0, "EXTRA://"+l.extra),
		"config set broker/1 cordoned.log.dirs=" + c.dirs[0]}
	const protocols = "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,LOGIN:SASL_PLAINTEXT,EXTRA:PLAINTEXT"
	c.Nodes[0].Set(protocols)
	c.Nodes[1].Set(protocols, listeners(1, "LOGIN://"+l.login), "sasl.enabled.mechanisms=PLAIN",
		`listener.name.login.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="secret";`)
	return l
}

func (l *levelSix) createToken() error {
	client := brokertest.Connect(l.c.T, kgo.SeedBrokers(l.login), kgo.SASL(plain.Auth{User: "alice", Pass: "secret"}.AsMechanism()))
	defer client.Close()
	r, err := kmsg.NewPtrCreateDelegationTokenRequest().RequestWith(bounded(l.c.T), client.SeedBrokers()[0])
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(r.ErrorCode)
}

// mustRefuse checks that a controller is refused, and each change with a message that has the reason.
func (l *levelSix) mustRefuse(reason string) {
	t := l.c.T
	t.Helper()
	refused(l.controller, "process.roles=controller", "upgrade and start all other nodes first")
	if out := l.tool.Must(0, "cluster voter list"); regexp.MustCompile(`(?m)^4 `).MatchString(out) {
		t.Errorf("the refused controller is a member:\n%s", out)
	}
	for _, line := range l.changes {
		wait.ForNoError(t, "the refusal of "+line, func() error {
			out, said, code := l.tool.Run("", strings.Fields(line)...)
			if code == 0 {
				t.Fatalf("%s succeeds before the upgrade of all nodes: %s", line, out)
			}
			return errorUnless(strings.Contains(out+said, reason), "%s%s", out, said)
		})
	}
}

func (l *levelSix) mustRefuseTokens() {
	l.c.T.Helper()
	if err := l.createToken(); !errors.Is(err, kerr.UnsupportedVersion) {
		l.c.T.Errorf("a token before the upgrade of all nodes: %v", err)
	}
}

// mustWork checks each feature after the upgrade. The controller keeps running.
func (l *levelSix) mustWork() {
	l.c.T.Helper()
	for _, line := range l.changes {
		l.tool.Until(0, line)
	}
	l.c.Nodes[0].Await(wait.Limit, brokerproc.Accepts(l.extra))
	l.tool.Until(0, "cluster disk list", "cordoned")
	wait.ForNoError(l.c.T, "a token", l.createToken)
	l.controller.StartAndAwait()
	l.tool.Until(0, "cluster voter add 4", "votes")
}

// checkRecords checks that the metadata log of a stopped node has all kinds of new records, or none.
func (l *levelSix) checkRecords(node int, want bool) {
	l.c.T.Helper()
	log := metadataLog(l.c.T, l.c.dirs[node])
	for _, pattern := range levelSixRecords {
		if found := regexp.MustCompile(pattern + ".*").FindString(log); found != "" != want {
			l.c.T.Errorf("the metadata log of node %d has %q for %s", node+1, found, pattern)
		}
	}
}
