package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/internal/testing/wait"
)

// patientSessions keeps a busy machine from fencing a broker. A killed one is fenced at once.
const patientSessions = "broker.session.timeout.ms=30000"

// textAt returns the body of a successful response of an admin listener.
func textAt(url string) (string, error) {
	response, err := http.Get(url)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", response.Status, body)
	}
	return string(body), err
}

// awaitTexts waits until a route of a node has all the texts, and returns its body.
func awaitTexts(n *brokertest.Node, path string, texts ...string) (body string) {
	n.T.Helper()
	wait.ForNoError(n.T, fmt.Sprintf("%q in %s", texts, path), func() (err error) {
		if body, err = textAt("http://" + n.Admin + path); err != nil {
			return err
		}
		return errorUnless(!slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(body, text) }), "%s", body)
	})
	return body
}

// addController starts a further node with only the controller role.
func addController(c *brokertest.Cluster, id int, settings ...string) *brokertest.Node {
	return newBroker(c.T, "--data-dir", c.T.TempDir(), "--port", "0").Set(fmt.Sprint("node.id=", id), "process.roles=controller",
		"listeners=CONTROLLER://"+brokertest.Addresses(c.T, 1).Controllers[0], "controller.quorum.voters="+c.At.Voters()).Set(settings...).StartAndAwait()
}

// The nodes 1 and 2 are brokers, and 3 to 5 are controllers. A dead controller that stayed registered
// would keep the level of the cluster down (KAFKA-20395).
func TestADeadControllerIsShownAndReplaced(t *testing.T) {
	t.Parallel()
	c := brokertest.NewSeparateCluster(t, millrace, 2, 3, patientSessions, "millrace.admin.listener=127.0.0.1:0",
		"offsets.topic.replication.factor=2", "transaction.state.log.replication.factor=2", "share.coordinator.state.topic.replication.factor=2")
	brokertest.StartAll(c.Nodes...)
	m, console := commands(t, "-b", c.At.Clients[0]), c.Nodes[0]
	m.Until(0, "topic create single -p 2 -r 1")
	m.Until(0, "cluster health", "2 brokers, 3 controllers, 2 partitions")
	m.Expect(1, "cluster restart-check 9", "has the nodes 1,2,3,4,5")
	commands(t).Expect(1, "topic list -b "+c.At.Controllers[2], "is a controller listener")
	leader, _ := c.Controller(c.Client())
	dead := 3 + (leader-1)%3
	other := 3 + leader%3
	m.Until(0, fmt.Sprint("cluster restart-check ", other), "a controller has no partitions")

	// No time passes in which a rolling restart could count on the dead node.
	c.Nodes[dead-1].Kill()
	m.Expect(3, fmt.Sprint("cluster restart-check ", other), fmt.Sprintf("1 of 3 voters would run (down: %d)", dead))
	m.Until(3, "cluster health", fmt.Sprintf("millrace: 1 controller down (%d)\n", dead))
	m.Expect(0, fmt.Sprint("cluster restart-check ", dead), "does not take part in the quorum")
	m.Expect(1, fmt.Sprint("cluster decommission --yes ", other), "would have no majority")
	awaitTexts(console, "/console/api/overview", fmt.Sprintf(`{"level":"warn","sentence":"Controller %d is down."}`, dead), `"leader":true,"votes":true,"state":"up"`)

	// The active controller counts the partitions without a leader for metrics, and a broker for reports.
	c.Nodes[1].Kill()
	leader, _ = c.Controller(c.Nodes[0].Client())
	metrics := awaitTexts(c.Nodes[leader], "/metrics", fmt.Sprintf("millrace_controller_down{id=\"%d\"} 1", dead), fmt.Sprintf("millrace_controller_down{id=\"%d\"} 0", other),
		`millrace_partitions{state="offline"} 1`, `millrace_roles_info{roles="controller"} 1`, "millrace_cluster_brokers 2")
	if strings.Contains(metrics, "kafka_server_replicamanager_leadercount") || strings.Contains(metrics, `state="leader"} 0`) {
		t.Errorf("the controller looks like a broker:\n%s", metrics)
	}
	awaitTexts(console, "/metrics", `millrace_partitions{state="offline"} 0`, `millrace_roles_info{roles="broker"} 1`)
	m.Until(0, "top --interval 100ms", "2 partitions, 1 without a leader", fmt.Sprint(dead, " is down"))

	successor := addController(c, 6)
	m.Until(0, fmt.Sprint("cluster decommission --dry-run ", dead), fmt.Sprintf("hand the vote of node %d to node 6", dead))
	m.Must(0, fmt.Sprint("cluster decommission --yes ", dead), "do not start it again", "controller.quorum.voters=")
	m.Expect(1, fmt.Sprint("cluster restart-check ", dead), "is not in the cluster")
	body := awaitTexts(console, "/console/api/overview", `{"id":6,"address":"127.`)
	var overview struct{ Controllers []struct{ ID int } }
	if err := json.Unmarshal([]byte(body), &overview); err != nil || len(overview.Controllers) != 3 {
		t.Errorf("the dead controller is still registered: %v, %v", overview, err)
	}
	awaitTexts(successor, "/readyz?in-sync", "ok")
}

func TestVotesOfSeparateControllers(t *testing.T) {
	effort.OnlyFull(t, "it starts many nodes")
	t.Parallel()
	c := brokertest.NewSeparateCluster(t, millrace, 1, 3, patientSessions)
	brokertest.StartAll(c.Nodes...)
	m := commands(t, "-b", c.At.Clients[0])
	m.Expect(1, "cluster voter add 1", "does not have the controller role")

	t.Log("a controller without a vote dies")
	spare := addController(c, 5)
	m.Must(0, "cluster voter add 5", "the voters are 2,3,4,5")
	m.Must(0, "cluster voter remove 5", "has no vote")
	spare.Kill()
	m.Expect(1, "cluster voter add 5", "node 5 is down")
	m.Until(0, "cluster health", "note: node 5 is down")
	m.Until(0, "doctor --only cluster", "a separate controller", "millrace cluster decommission 5")
	if out := m.Must(0, "cluster info", "CONTROLLER"); !strings.Contains(strings.Join(strings.Fields(out), " "), "observer down") {
		t.Error(out)
	}
	m.Must(0, "cluster decommission 5 --yes -o json", `"votes": false`, `"moves": []`)

	t.Log("a running controller takes its vote back")
	joiner := addController(c, 6, "controller.quorum.auto.join.enable=true")
	m.Until(0, "cluster info", "voters 2,3,4,6")
	m.Until(1, "cluster voter remove 6", "has taken its vote back")
	m.Must(0, "cluster decommission 6 --yes", "may be switched off")
	joiner.Await(wait.Limit, func() bool { return strings.Contains(joiner.Log(), "has left the cluster") })

	t.Log("the leader leaves")
	leader, _ := c.Controller(c.Client())
	m.Must(0, fmt.Sprint("cluster decommission --yes ", leader+1), "survive no failure", "may be switched off")
	m.Until(0, "topic create after")
	m.Expect(0, "cluster rebalance --yes", "is balanced")

	t.Log("the tools for files read the directory of a controller")
	stopped := c.Nodes[1+leader%3]
	stopped.Stop()
	commands(t).Expect(0, "log verify "+stopped.Dir)
	commands(t).Expect(0, "log dump "+stopped.Dir+" --all", "__cluster_metadata-0")
	commands(t).Expect(1, "log export --data-dir "+stopped.Dir+" "+filepath.Join(t.TempDir(), "kafka"), " members\n", "millrace backup and restore")
}

func TestSeparateControllersAreRestoredInEachShape(t *testing.T) {
	effort.OnlyFull(t, "it starts many nodes")
	t.Parallel()
	old := brokertest.NewSeparateCluster(t, millrace, 3, 3, patientSessions, "offsets.topic.num.partitions=1")
	brokertest.StartAll(old.Nodes...)
	saved, m := filepath.Join(t.TempDir(), "backup"), commands(t, "-b", old.At.Clients[0])
	m.Until(0, "topic create orders -p 1 -r 3")
	m.Succeed("one\n", "produce", "orders")
	m.Must(0, "backup "+saved, "separate controllers: 4-6")
	for _, n := range old.Nodes {
		n.Kill()
	}
	restore := func(n *brokertest.Node, flags string, texts ...string) {
		commands(t).Must(0, "restore "+saved+" --data-dir "+n.Dir+" "+flags, texts...)
	}
	serves := func(c *brokertest.Cluster, health string) {
		brokertest.StartAll(c.Nodes...)
		m := commands(t, "-b", c.Nodes[0].Kafka)
		m.Until(0, "cluster health", health)
		m.Succeed("two\n", "produce", "orders")
		m.Must(0, "consume orders -o start -n 2", "one\ntwo\n")
		m.Must(0, "topic create new")
		for _, n := range c.Nodes {
			n.Kill()
		}
	}

	same := brokertest.NewSeparateCluster(t, millrace, 3, 3, patientSessions)
	for i, n := range same.Nodes {
		restore(n, fmt.Sprint("--node ", i+1), "process.roles="+[]string{"broker", "controller"}[i/3], "voters=4@HOST4:9093,5@")
	}
	serves(same, "3 brokers, 3 controllers, ")

	combined := brokertest.NewCluster(t, millrace, make([]string, 3), patientSessions)
	commands(t).Expect(2, "restore "+saved+" --combined --node 4 --data-dir "+t.TempDir(), "only the brokers 1-3")
	commands(t).Expect(2, "restore "+saved+" --combined", "needs --node")
	for i, n := range combined.Nodes {
		restore(n, fmt.Sprint("--combined --node ", i+1), "each of the nodes 1-3", "voters=1@HOST1:9093,2@")
	}
	serves(combined, "3 brokers, 1 partition")

	single := brokertest.NewCluster(t, millrace, make([]string, 1))
	restore(single.Nodes[0], "")
	serves(single, "1 broker, 1 partition")
}

// The first node is a controller. The commands of join-token start two more, and then a broker.
func TestASecureClusterBeginsWithAController(t *testing.T) {
	effort.OnlyFull(t, "it starts many nodes")
	t.Parallel()
	at, root := brokertest.Addresses(t, 4), t.TempDir()
	dir := func(id int) string { return filepath.Join(root, fmt.Sprint(id)) }
	first := newBroker(t, "--secure", "--data-dir", dir(1), "--port", "0").Set("node.id=1", "process.roles=controller", "listeners=CONTROLLER://"+at.Controllers[0],
		"controller.quorum.bootstrap.servers="+strings.Join(at.Controllers[:3], ","))
	first.Start()
	join := func(role string, count int) (nodes []*brokertest.Node) {
		var token struct {
			Token string
			Nodes []struct {
				Node    int
				Command string
			}
		}
		wait.ForNoError(t, "a token", func() error {
			out, said, code := commands(t).Run("", "cluster", "join-token", "--data-dir", dir(1), "-o", "json")
			if code != 0 || said != "" {
				return fmt.Errorf("exit code %d, %s", code, said)
			}
			return json.Unmarshal([]byte(out), &token)
		})
		for _, one := range token.Nodes {
			if !strings.Contains(one.Command, "process.roles="+role) || len(token.Nodes) != count {
				t.Fatalf("want %d nodes as %s: %+v", count, role, token.Nodes)
			}
			listeners := "listeners=CONTROLLER://" + at.Controllers[min(one.Node, 4)-1]
			if role == "broker" {
				listeners += ",SASL_SSL://" + at.Clients[3]
			}
			n := newBroker(t, append(strings.Fields(one.Command)[3:], "--data-dir", dir(one.Node))...).Set(listeners, "millrace.admin.listener=off")
			n.Env, n.Dir = append(os.Environ(), "MILLRACE_JOIN="+token.Token), dir(one.Node)
			nodes = append(nodes, n)
		}
		brokertest.StartAll(nodes...)
		return nodes
	}
	controllers := join("controller", 2)
	first.AwaitReady()
	broker := join("broker", 1)[0]
	m := commands(t, "--command-config", filepath.Join(broker.Dir, "client.properties"))
	m.Until(0, "cluster health", "1 broker, 3 controllers")
	if _, err := os.Stat(filepath.Join(dir(1), "client.properties")); err == nil {
		t.Error("a controller has files for clients, but no address for them")
	}

	// A start without options keeps the role.
	controllers[0].Stop()
	newBroker(t, "--data-dir", controllers[0].Dir, "--port", "0").StartAndAwait()
	m.Until(0, "cluster health", "1 broker, 3 controllers")
	if place := testfile.Read(t, controllers[0].Dir, "millrace-secure-place"); !strings.Contains(place, "process.roles=controller") {
		t.Error(place)
	}
}
