//go:build linux

package audit

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/wire/record"
)

// longCases involve a second process, and have one round. They come last, because the controller
// would place the topics of the other cases on a second node.
var longCases = []auditCase{
	{"backup", func(r *round) func() {
		dir := r.t.TempDir()
		return func() { r.tool().Must(0, "backup "+dir+" -b "+r.Kafka) }
	}},
	{"link-source", func(r *round) func() {
		target := startOtherCluster(r.t)
		return func() {
			r.tool().Must(0, fmt.Sprintf("link create audit --no-acls --topic %s --topic %s --from %s -b %s",
				r.backlog[0].name, r.producers[0].name, r.Kafka, target.Kafka))
			r.awaitCopy(r.backlog[0].name, r.Node, target)
		}
	}},
	{"link-target", func(r *round) func() {
		source := startOtherCluster(r.node.T) // the link stays, so its source outlives this case
		r.tool().Must(0, fmt.Sprintf("topic create %s -p %d -b %s", r.name, size(50), source.Kafka))
		request := produce([]topic{r.describe(source, r.name)}, batch(record.BuildOptions{}, 160, 100))
		client := source.Client()
		for range size(64) {
			if _, err := request.RequestWith(r.t.Context(), client); err != nil {
				r.t.Fatal(err)
			}
		}
		return func() {
			r.tool().Must(0, fmt.Sprintf("link create audit --from %s -b %s", source.Kafka, r.Kafka))
			r.awaitCopy(r.name, source, r.Node)
		}
	}},
	// The second node first gets the metadata, and then the records of some topics.
	{"follower", func(r *round) func() {
		topics := slices.Concat(r.backlog, r.producers, r.wide)
		return func() {
			r.startSecondNode()
			r.askUntilAccepted(reassign(topics, 1, 2))
			r.awaitReassignments()
			r.ask(reassign(topics, 1))
			r.awaitReassignments()
		}
	}},
	{"AddRaftVoter", func(r *round) func() {
		r.startSecondNode()
		r.t.Cleanup(func() { r.ask(r.removeVoter()) })
		return r.sends(r.addVoter())
	}},
	{"RemoveRaftVoter", func(r *round) func() {
		r.startSecondNode()
		r.ask(r.addVoter())
		return r.sends(r.removeVoter())
	}},
	{"UnregisterBroker", func(r *round) func() {
		r.startSecondNode()
		r.second.Stop()
		return r.sends(&kmsg.UnregisterBrokerRequest{BrokerID: 2})
	}},
}

func (r *round) tool() brokertest.Tool { return brokertest.Tool{T: r.t, Program: binary.Path(r.t)} }

func (r *round) await(what string, done func() bool) { wait.For(r.t, what, done) }

func startOtherCluster(t testing.TB) *brokertest.Node {
	return brokertest.NewNode(t, binary.Path(t), "--port", "0", "--data-dir", t.TempDir()).Set("millrace.admin.listener=off").StartAndAwait()
}

// describe returns a topic of any node.
func (r *round) describe(n *brokertest.Node, name string) topic {
	response, err := metadata([]topic{{name: name}}).RequestWith(r.t.Context(), n.Client())
	if err != nil {
		r.t.Fatal(err)
	}
	return topic{name, response.Topics[0].TopicID, len(response.Topics[0].Partitions)}
}

// awaitCopy waits until a link has copied all records of a topic.
func (r *round) awaitCopy(name string, source, target *brokertest.Node) {
	request := listOffsets([]topic{r.describe(source, name)}, latest)
	counter := func(n *brokertest.Node) func() int64 {
		broker := n.Client().SeedBrokers()[0]
		return func() (records int64) {
			response, err := request.RequestWith(r.t.Context(), broker)
			if err != nil {
				r.t.Fatal(err)
			}
			for _, p := range response.Topics[0].Partitions {
				records += p.Offset
			}
			return records
		}
	}
	records := counter(source)()
	if records <= 0 {
		r.t.Fatalf("the source has no records in %s", name)
	}
	copied := counter(target)
	r.await("the link to copy "+name, func() bool { return copied() == records })
}

// startSecondNode adds a node to the cluster, unless it runs. It stays for the later cases.
func (n *node) startSecondNode() {
	if n.second != nil {
		return
	}
	n.second = brokertest.NewNode(n.T, binary.Path(n.T)).Set(commonSettings...).Set(
		"node.id=2", "log.dirs="+n.T.TempDir(), "millrace.admin.listener=off", "controller.quorum.bootstrap.servers="+n.at.Controllers[0],
		fmt.Sprintf("listeners=PLAINTEXT://%s,CONTROLLER://%s", n.at.Clients[1], n.at.Controllers[1])).StartAndAwait()
}

func (r *round) awaitReassignments() {
	r.await("the end of the reassignments", func() bool {
		return len(ask[*kmsg.ListPartitionReassignmentsResponse](r.conn, &kmsg.ListPartitionReassignmentsRequest{}).Topics) == 0
	})
}

func (r *round) addVoter() kmsg.Request {
	at := netip.MustParseAddrPort(r.at.Controllers[1])
	return &kmsg.AddRaftVoterRequest{TimeoutMillis: timeoutMs, VoterID: 2, VoterDirectoryID: r.secondDirectory(), AckWhenCommitted: true,
		Listeners: []kmsg.AddRaftVoterRequestListener{{Name: "CONTROLLER", Host: at.Addr().String(), Port: at.Port()}}}
}

func (r *round) removeVoter() kmsg.Request {
	return &kmsg.RemoveRaftVoterRequest{VoterID: 2, VoterDirectoryID: r.secondDirectory()}
}

// secondDirectory returns the id of the metadata directory of the second node.
func (r *round) secondDirectory() [16]byte {
	quorum := ask[*kmsg.DescribeQuorumResponse](r.conn, describeQuorum()).Topics[0].Partitions[0]
	for _, replica := range slices.Concat(quorum.CurrentVoters, quorum.Observers) {
		if replica.ReplicaID == 2 {
			return replica.ReplicaDirectoryID
		}
	}
	r.t.Fatal("the quorum does not know the second node")
	return [16]byte{}
}
