package howto

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
)

const health = "millrace cluster health"

// patience keeps a busy machine from fencing a node in the middle of a page.
const patience = "broker.session.timeout.ms=10000"

// node prepares a node with settings.
func (p *page) node(settings ...string) *brokertest.Node {
	return brokertest.NewNode(p.T, binary.Path(p)).Set("millrace.admin.listener=off").Set(settings...)
}

// single starts a single node with the topic orders, and points the commands to it.
func (p *page) single(settings ...string) *brokertest.Node {
	at := brokertest.Addresses(p, 1)
	n := p.node(at.Settings(0)...).Set("log.dirs=" + p.path("/var/lib/millrace")).Set(settings...).StartAndAwait()
	p.replace("kafka1:9092", n.Kafka)
	p.use(n.Kafka)
	p.fill(1)
	return n
}

// cluster starts three voters with the topic orders, and points the commands to them. An empty name
// stands for a new directory. A page runs each check once, so no node may be demoted meanwhile.
func (p *page) cluster(dirs ...string) *brokertest.Cluster {
	c := brokertest.NewCluster(p.T, binary.Path(p), append(dirs, make([]string, 3-len(dirs))...), patience, brokertest.NoDemotion)
	c.Start(0, 1, 2)
	p.use(c.At.Clients...)
	p.fill(3)
	return c
}

// join starts a broker with the next id.
func (p *page) join(c *brokertest.Cluster) *brokertest.Node {
	at := brokertest.Addresses(p, 1)
	dir := p.TempDir()
	n := p.node("node.id=4", "log.dirs="+dir, "controller.quorum.voters="+c.At.Voters(), patience, brokertest.NoDemotion,
		"listeners=PLAINTEXT://"+at.Clients[0]+",CONTROLLER://"+at.Controllers[0]).StartAndAwait()
	n.Dir = dir
	p.awaitBrokers(4)
	return n
}

// awaitBrokers waits until each broker is healthy and knows all others.
func (p *page) awaitBrokers(count int) {
	p.Helper()
	p.until(fmt.Sprintf(`for broker in ${MILLRACE_BROKERS//,/ }; do %s -b $broker | grep -E '; %d brokers?,'; done`, health, count))
}

// fill writes the numbers up to 100 to the topic orders.
func (p *page) fill(replicas int) {
	p.Helper()
	p.awaitBrokers(replicas)
	p.shell(fmt.Sprintf("millrace topic create orders -p 4 -r %d", replicas))
	p.until(`for broker in ${MILLRACE_BROKERS//,/ }; do millrace topic describe orders -b $broker; done`)
	p.shell("seq 100 | sed 's/.*/&:&/' | millrace produce orders -K :")
	p.awaitBrokers(replicas)
}

// wantRecords waits until a consumer gets exactly the records of fill.
func (p *page) wantRecords() {
	p.Helper()
	p.until("millrace consume orders -o start -e | sort -n | diff - <(seq 100)")
}

// wantText fails the test unless an output has a text.
func (p *page) wantText(output, text string) {
	p.Helper()
	if !strings.Contains(output, text) {
		p.Fatalf("%q is not in:\n%s", text, output)
	}
}

// confirm stands for the operator who types yes, because a test has no terminal.
func (p *page) confirm(command string) { p.replace(command, command+" --yes") }

// joinWithTokens runs a command that prints join tokens, and starts the nodes as it says.
func (p *page) joinWithTokens(block string, first *brokertest.Node, listeners ...string) {
	p.Helper()
	var output string
	wait.ForNoError(p, "join tokens", func() (err error) {
		output, err = p.tryBlock(block)
		return err
	})
	commands := slices.DeleteFunc(strings.Split(output, "\n"), func(line string) bool { return !strings.HasPrefix(line, "MILLRACE_JOIN=") })
	if len(commands) != len(listeners) {
		p.Fatalf("%d commands are needed, and the output is:\n%s", len(listeners), output)
	}
	nodes := []*brokertest.Node{first}
	for i, command := range commands {
		n := p.server(command, listeners[i]).Set("log.dirs="+p.TempDir(), patience)
		n.Start()
		nodes = append(nodes, n)
	}
	for _, n := range nodes {
		n.AwaitReady()
	}
}

// secureListeners returns the listeners of three nodes with --secure, and their controller addresses.
func (p *page) secureListeners() (listeners, controllers []string) {
	at := brokertest.Addresses(p, 3)
	for i := range 3 {
		listeners = append(listeners, "SASL_SSL://"+at.Clients[i]+",CONTROLLER://"+at.Controllers[i])
	}
	return listeners, at.Controllers
}
