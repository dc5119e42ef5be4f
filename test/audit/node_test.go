//go:build linux

package audit

import (
	"fmt"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/tools/brokerproc"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// The clients of the audit log in as this user, who may do everything with names that begin with
// prefix. Commands and other nodes use a listener without authentication, and are super users.
const (
	user     = "app"
	password = "app-password"
	prefix   = "app."
)

// node is the audited node with its content.
type node struct {
	*brokertest.Node
	at          brokerproc.Cluster // addresses of this node, and of a second one that some cases add
	second      *brokertest.Node   // nil until a case needs it
	saslAddress string
	versions    map[int16]int16 // the version in which each advertised API is sent, by key
	sent        sync.Map        // has the keys of the requests that the current load has sent

	small     []topic // thousands of empty topics with three partitions
	wide      []topic // one topic whose partitions each begin with a batch of wideRecords records
	backlog   []topic // one topic with 1 MB in each of 50 partitions
	producers []topic // one topic that remembers all producer ids
	all       []topic // the topics above
	groups    []string
	txnIDs    []string
}

const wideRecords = 10

// oldVersions has the APIs whose newer versions are only for brokers, or change the protocol of
// transactions so that the other APIs of a transaction are not needed.
var oldVersions = map[int16]int16{wire.KeyAddPartitionsToTxn: 3, wire.KeyEndTxn: 4, wire.KeyTxnOffsetCommit: 4}

// commonSettings apply to both nodes of the cluster.
var commonSettings = []string{
	"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS",
	"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
	"inter.broker.listener.name=PLAINTEXT", "delegation.token.secret.key=audit", brokertest.NoDemotion,
}

// startNode starts an empty node, under a wrapper command if there is one.
func startNode(t *testing.T, wrapper ...string) *node {
	n := &node{at: brokertest.Addresses(t, 2), saslAddress: brokertest.FreeAddresses(t, brokerproc.IsolatedHost())[0]}
	dir := t.TempDir()
	n.Node = brokertest.NewNode(t, binary.Path(t)).Set(commonSettings...).Set(
		"node.id=1", "log.dirs="+dir+","+t.TempDir(), "millrace.admin.listener=127.0.0.1:0",
		fmt.Sprintf("listeners=PLAINTEXT://%s,SASL_PLAINTEXT://%s,CONTROLLER://%s", n.at.Clients[0], n.saslAddress, n.at.Controllers[0]),
		"controller.quorum.bootstrap.servers="+n.at.Controllers[0], "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256",
		fmt.Sprintf("listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_%s=%q;",
			user, password),
		"group.initial.rebalance.delay.ms=0")
	// With two event loops, each has bystanders on any machine.
	n.Env = append(os.Environ(), "GOMAXPROCS=2")
	n.Dir = dir
	n.Command = append(wrapper, n.Command...)
	n.StartAndAwait()

	client := n.Client()
	advertised, err := kmsg.NewPtrApiVersionsRequest().RequestWith(t.Context(), client)
	if err != nil {
		t.Fatal(err)
	}
	n.versions = map[int16]int16{}
	for _, api := range advertised.ApiKeys {
		n.versions[api.ApiKey] = api.MaxVersion
	}
	for key, version := range oldVersions {
		n.versions[key] = version
	}
	grants := []kmsg.CreateACLsRequestCreation{allow(user, kmsg.ACLResourceTypeCluster, "kafka-cluster")}
	for _, kind := range []kmsg.ACLResourceType{kmsg.ACLResourceTypeTopic, kmsg.ACLResourceTypeGroup, kmsg.ACLResourceTypeTransactionalId} {
		grant := allow(user, kind, prefix)
		grant.ResourcePatternType = kmsg.ACLResourcePatternTypePrefixed
		grants = append(grants, grant)
	}
	if _, err := (&kmsg.CreateACLsRequest{Creations: grants}).RequestWith(t.Context(), client); err != nil {
		t.Fatal(err)
	}
	return n
}

func allow(name string, kind kmsg.ACLResourceType, resource string) kmsg.CreateACLsRequestCreation {
	return kmsg.CreateACLsRequestCreation{ResourceType: kind, ResourceName: resource, ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
		Principal: "User:" + name, Host: "*", Operation: kmsg.ACLOperationAll, PermissionType: kmsg.ACLPermissionTypeAllow}
}

// fill gives the large node 20,000 partitions, 20,000 groups, 50,000 ACLs and 100,000 producer ids.
func (n *node) fill(t *testing.T) {
	began := time.Now()
	c := n.dial(t)
	n.small = c.createTopics(numbered(prefix+"orders.region.service", size(6314)), 3)
	n.wide = c.createTopics([]string{prefix + "wide"}, size(1000))
	n.backlog = c.createTopics([]string{prefix + "backlog"}, size(50))
	n.producers = c.createTopics([]string{prefix + "producers"}, size(10))
	n.all = slices.Concat(n.small, n.wide, n.backlog, n.producers)
	c.askUntilAccepted(listOffsets(n.all, latest))
	c.ask(produce(n.wide, batch(record.BuildOptions{}, wideRecords, 100)))
	for range size(64) {
		c.ask(produce(n.backlog, batch(record.BuildOptions{}, 160, 100)))
	}
	c.askAll(times(size(10_000), n.produceWithNewIDs))

	n.groups = numbered(prefix+"group", size(20_000))
	n.txnIDs = numbered(prefix+"txn", size(2000))
	c.askUntilAccepted(&kmsg.FindCoordinatorRequest{CoordinatorKeys: n.groups[:1]})
	c.askUntilAccepted(each(groupOfEachShard(), func(group string) kmsg.Request { return commit(group, n.small[:1]) })...)
	c.askAll(times(len(n.groups), func(i int) kmsg.Request { return commit(n.groups[i], []topic{n.small[i%len(n.small)]}) }))
	c.askUntilAccepted(&kmsg.FindCoordinatorRequest{CoordinatorType: 1, CoordinatorKeys: n.txnIDs[:1]})
	c.askUntilAccepted(each(n.txnIDs, initProducer)...)

	acls := times(size(50_000), func(i int) kmsg.CreateACLsRequestCreation {
		tenant := fmt.Sprint("tenant", i%1000)
		if i%2 == 0 {
			return allow(tenant, kmsg.ACLResourceTypeTopic, n.small[i/2%len(n.small)].name)
		}
		return allow(fmt.Sprint(tenant, ".", i/len(n.groups)), kmsg.ACLResourceTypeGroup, n.groups[i%len(n.groups)])
	})
	for some := range slices.Chunk(acls, 5000) {
		c.ask(&kmsg.CreateACLsRequest{Creations: some})
	}
	t.Logf("filled the node in %v, with %v of its CPU time", time.Since(began).Round(time.Second), n.cpu().Round(time.Second))
}

// produceWithNewIDs returns the i-th request that writes to each partition with a new producer id.
func (n *node) produceWithNewIDs(i int) kmsg.Request {
	const firstID = 1 << 40 // above the ids that the node gives out
	request := produce(n.producers, nil)
	partitions := request.Topics[0].Partitions
	for p := range partitions {
		partitions[p].Records = batch(record.BuildOptions{Idempotent: true, ProducerID: int64(firstID + i*len(partitions) + p)}, 1, 10)
	}
	return request
}

// cpu returns the CPU time of all threads of the node.
func (n *node) cpu() time.Duration {
	var now unix.Timespec
	clock := int32(^n.Pid()<<3 | 2)    // see clock_getcpuclockid(3)
	_ = unix.ClockGettime(clock, &now) // if the node has ended, the next request fails
	return time.Duration(now.Nano())
}

// awaitQuiet waits until no thread of the node works continuously, for at most five seconds. The
// bystanders alone take up to half a core.
func (n *node) awaitQuiet() {
	if !*large {
		return
	}
	const window = 60 * time.Millisecond
	windows := time.NewTicker(window)
	defer windows.Stop()
	for range 5 * time.Second / window {
		before := n.cpu()
		<-windows.C
		if n.cpu()-before < window*3/4 {
			return
		}
	}
}
