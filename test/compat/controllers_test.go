//go:build compat

package compat

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/testfile"
)

// Node 1 is a broker, and the nodes 2 to 4 are controllers.
func TestToolsOfKafkaAtSeparateControllers(t *testing.T) {
	c := brokertest.NewSeparateCluster(t, millrace, 1, 3, "broker.session.timeout.ms=30000")
	brokertest.StartAll(c.Nodes...)
	leader, _ := c.Controller(c.Client())
	leaving, asked := 1+leader%3, 1+(leader+1)%3 // indexes of the two followers
	// tool runs a class of Kafka, and expects patterns in its output.
	tool := func(class string, args []string, patterns ...string) string {
		t.Helper()
		var said bytes.Buffer
		run(t, 2*time.Minute, nil, &said, java(kafkaJars, class, args...)...)
		for _, pattern := range patterns {
			if !regexp.MustCompile(pattern).Match(said.Bytes()) {
				t.Errorf("%s %v lacks %s:\n%s", class, args, pattern, &said)
			}
		}
		return said.String()
	}
	at := func(args ...string) []string {
		return append([]string{"--bootstrap-controller", c.At.Controllers[asked]}, args...)
	}
	const tools = "org.apache.kafka.tools."
	tool(tools+"MetadataQuorumCommand", at("describe", "--status"), fmt.Sprint("LeaderId: +", leader+1), `CurrentObservers: +\[{"id": 1,`)
	tool(tools+"FeatureCommand", at("describe"), `metadata.version\s.*FinalizedVersionLevel: 4`)
	tool(tools+"ConfigCommand", at("--entity-type", "brokers", "--entity-name", fmt.Sprint(asked+1), "--describe", "--all"), "process.roles=controller ")
	tool(tools+"ConfigCommand", at("--entity-type", "brokers", "--entity-default", "--alter", "--add-config", "log.retention.ms=7200000"))
	m := brokertest.Tool{T: t, Program: millrace}.With("-b", c.At.Clients[0])
	m.Until(0, "config get broker/1 log.retention.ms", "7200000")

	directory := regexp.MustCompile(`directory\.id=(\S+)`).FindStringSubmatch(testfile.Read(t, c.Nodes[leaving].Dir, "meta.properties"))[1]
	tool(tools+"MetadataQuorumCommand", at("remove-controller", "--controller-id", fmt.Sprint(leaving+1), "--controller-directory-id", directory), "Removed KRaft controller")
	c.Nodes[leaving].Kill()
	list, row := append([]string{"list-endpoints"}, at()...), fmt.Sprintf(`(?m)^%d +127\..*controller`, leaving+1)
	tool(tools+"ClusterTool", list, row)
	tool(tools+"ClusterTool", append([]string{"unregister-controller"}, at("--id", fmt.Sprint(leaving+1))...))
	if said := tool(tools+"ClusterTool", list, fmt.Sprintf(`(?m)^%d +127\.`, asked+1)); regexp.MustCompile(row).MatchString(said) {
		t.Errorf("the controller is still registered:\n%s", said)
	}
}

func TestConsoleShowsSeparateControllers(t *testing.T) {
	c := brokertest.NewSeparateCluster(t, millrace, 1, 3, "broker.session.timeout.ms=30000", "millrace.admin.listener=127.0.0.1:0",
		"offsets.topic.replication.factor=1", "transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1",
		"share.coordinator.state.topic.replication.factor=1", "share.coordinator.state.topic.min.isr=1")
	brokertest.StartAll(c.Nodes...)
	leader, _ := c.Controller(c.Client())
	p := openConsole(t, "http://"+c.Nodes[0].Admin+"/")
	p.until(`document.querySelectorAll('.controller.up').length === 3 && document.querySelectorAll('.broker').length === 1`)
	p.expect("[role=status]", "All is well")
	c.Nodes[leader].Kill()
	p.expect(".controller.down", fmt.Sprint("Controller ", leader+1))
	p.expect(".controller.up .badge", "leader")
	p.expect("[role=status]", fmt.Sprintf("Controller %d is down.", leader+1))
	p.expect(".events", "is the new leader of the quorum")
	p.audit("separate controllers")
	if dir := os.Getenv("MILLRACE_SCREENSHOTS"); dir != "" {
		if err := os.WriteFile(filepath.Join(dir, "controllers.png"), p.screenshot(), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}
