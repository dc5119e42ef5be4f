package broker

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// trap catches one frame on its way to the controller, or the response to it. Its connection then
// passes nothing more, and ends with cut.
type trap struct {
	marker   []byte // part of the frame
	response bool   // The frame passes, and the response to trappedCorrelation is caught.
	caught   chan []byte
	cut      chan struct{}
}

const trappedCorrelation = 0x54524150

// controllerProxy stands before a controller listener.
type controllerProxy struct {
	address, target string
	trap            atomic.Pointer[trap]
}

func newControllerProxy(t *testing.T, target string) *controllerProxy {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := &controllerProxy{address: l.Addr().String(), target: target}
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			go p.serve(t, in)
		}
	}()
	return p
}

func (p *controllerProxy) serve(t *testing.T, in net.Conn) {
	defer in.Close()
	out, err := net.Dial("tcp", p.target)
	if err != nil {
		return
	}
	defer out.Close()
	ended := make(chan struct{}, 2)
	pass := func(to, from net.Conn, catches func(frame []byte) *trap) {
		defer func() { ended <- struct{}{} }()
		for {
			frame := make([]byte, 4)
			if _, err := io.ReadFull(from, frame); err != nil {
				return
			}
			frame = append(frame, make([]byte, binary.BigEndian.Uint32(frame))...)
			if _, err := io.ReadFull(from, frame[4:]); err != nil {
				return
			}
			if x := catches(frame); x != nil && p.trap.CompareAndSwap(x, nil) {
				x.caught <- frame
				select {
				case <-x.cut:
				case <-t.Context().Done():
				}
				return
			}
			if _, err := to.Write(frame); err != nil {
				return
			}
		}
	}
	go pass(out, in, func(frame []byte) *trap {
		if x := p.trap.Load(); x != nil && !x.response && bytes.Contains(frame, x.marker) {
			return x
		}
		return nil
	})
	go pass(in, out, func(frame []byte) *trap {
		if x := p.trap.Load(); x != nil && x.response && bytes.HasPrefix(frame[4:], x.marker) {
			return x
		}
		return nil
	})
	<-ended
}

// send sends a request, and returns when the proxy has caught it or its response.
func (p *controllerProxy) send(c *rawClient, req kmsg.Request, response bool) (caught []byte, cut func()) {
	c.t.Helper()
	x := p.set(binary.BigEndian.AppendUint32(nil, trappedCorrelation), response)
	c.next = trappedCorrelation - 1
	c.send(req)
	c.next = 0
	return x.wait(c.t), func() { close(x.cut) }
}

func (p *controllerProxy) set(marker []byte, response bool) *trap {
	x := &trap{marker: marker, response: response, caught: make(chan []byte, 1), cut: make(chan struct{})}
	p.trap.Store(x)
	return x
}

func (x *trap) wait(t testing.TB) []byte {
	t.Helper()
	select {
	case frame := <-x.caught:
		return frame
	case <-testContext(t).Done():
		t.Fatal("the proxy has not seen the frame")
		return nil
	}
}

// deliver sends a caught request to the controller, and waits until that has handled it.
func (p *controllerProxy) deliver(t *testing.T, frame []byte) {
	t.Helper()
	c := dialAddress(t, p.target)
	c.write(frame)
	if _, err := c.readFrame(patience); err != nil {
		t.Fatal(err)
	}
}

// proxied is a cluster whose only voter, node 1, is behind a proxy. The nodes 2 and 3 are brokers.
type proxied struct {
	*fleet
	*controllerProxy
	roles  string   // roles of node 1
	shared []string // settings of all nodes
}

func newProxied(t *testing.T, roles string, shared ...string) *proxied {
	f := newFleet(t, 4)
	c := &proxied{f, newControllerProxy(t, f.controllerAt(1)), roles, shared}
	c.startController()
	return c
}

func (c *proxied) settings(more ...string) []string {
	return slices.Concat([]string{"controller.quorum.bootstrap.servers=" + c.address, withTokens, "allow.everyone.if.no.acl.found=true"}, withAuthorizer, c.shared, more)
}

func (c *proxied) startController() {
	advertised := "advertised.listeners=CONTROLLER://" + c.address
	if c.roles != "controller" {
		advertised += ",PLAINTEXT://" + c.clientsAt(1) + ",INNER://" + c.innerAt(1)
	}
	c.start(1, c.roles, c.settings(advertised)...)
}

func (c *proxied) startBroker(id int) *Node {
	return c.start(id, "broker", append(loginSettings(), c.settings(
		"listeners=CONTROLLER://"+c.controllerAt(id)+",PLAINTEXT://"+c.clientsAt(id)+",LOGIN://"+c.innerAt(id),
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,LOGIN:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT")...)...)
}

// startBrokers starts the nodes 2 and 3, and waits until they repeat requests. A cluster that has
// begun with one node reaches that level only after the heartbeats of all its brokers.
func (c *proxied) startBrokers() (first, second *Node) {
	c.t.Helper()
	first, second = c.startBroker(2), c.startBroker(3)
	for _, n := range []*Node{c.nodes[1], first, second} {
		untilImage(c.t, n, "the newest level", func(im *meta.Image) bool { return im.Level() == meta.NewestLevel && unfenced(im) == 2 })
	}
	return first, second
}

func (c *proxied) commit(records ...meta.Record) {
	c.t.Helper()
	if err := c.nodes[1].decide(func(*meta.Image, int64) ([]meta.Record, error) { return records, nil }); err != nil {
		c.t.Fatal(err)
	}
}

// adminState prints the parts of the controller's image that only clients change.
func (c *proxied) adminState() string {
	var b strings.Builder
	for _, r := range c.nodes[1].image().Records() {
		if p, ok := r.(meta.PartitionRecord); ok {
			fmt.Fprintln(&b, p.TopicID, p.Number, p.Partition.Replicas)
		} else if line := meta.Describe(r); !strings.HasPrefix(line, "forwarded") {
			fmt.Fprintln(&b, line)
		}
	}
	return b.String()
}

func deleteTopicRequest(name string) *kmsg.DeleteTopicsRequest {
	return &kmsg.DeleteTopicsRequest{Version: 5, TimeoutMillis: 60_000, TopicNames: []string{name}}
}

func remembersRequests(im *meta.Image) bool { return strings.Contains(im.String(), "oldest=0") }

// The response to each request is lost, and a second client undoes its change. The first client
// must get exactly the lost response, and the second change must stay.
func TestForwardedRequestsTakeEffectOnce(t *testing.T) {
	t.Parallel()
	// After a pause of the machine the second voter could win an election, and requests would bypass the proxy.
	c := newProxied(t, "controller", "controller.quorum.fetch.timeout.ms=60000")
	two, three := c.startBrokers()
	first, second := dialAs(t, two, "alice"), dialAs(t, three, "alice")
	tested := map[int16]bool{wire.KeyDescribeQuorum: true} // It changes nothing.
	once := func(req kmsg.Request, undo func()) kmsg.Response {
		t.Helper()
		name, before := kmsg.NameForKey(req.Key()), c.adminState()
		tested[req.Key()] = true
		lost, cut := c.send(first, req, true)
		if c.adminState() == before && req.Key() != wire.KeyElectLeaders {
			t.Fatalf("%s has had no effect: %q", name, lost)
		}
		undo()
		before = c.adminState()
		cut()
		got, err := first.readFrame(patience)
		if err != nil || !bytes.Equal(got, lost[4:]) {
			t.Errorf("%s: %v; the client gets\n%.300q\nand the lost response was\n%.300q", name, err, got, lost[4:])
		}
		if after := c.adminState(); after != before {
			t.Errorf("%s has taken effect again:\n%s\nwas\n%s", name, after, before)
		}
		resp := req.ResponseKind()
		resp.SetVersion(req.GetVersion())
		if body := got[4:]; resp.IsFlexible() && resp.ReadFrom(body[1:]) != nil {
			t.Fatalf("%s: the response cannot be decoded", name)
		}
		return resp
	}
	by := func(reqs ...kmsg.Request) func() {
		return func() {
			for _, req := range reqs {
				ask[kmsg.Response](second, req)
			}
		}
	}

	create, remove := newTopicRequest("t", 1, 2), deleteTopicRequest("t")
	create.Topics[0].Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: "retention.ms", Value: new("5000")}}
	once(create, by(remove))
	by(create)()
	once(remove, by(create))
	once(&kmsg.CreatePartitionsRequest{Version: 3, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "t", Count: 2}}}, by(remove, create))

	set := func(value string) kmsg.Request {
		return &kmsg.IncrementalAlterConfigsRequest{Version: 1, Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t",
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: &value}}}}}
	}
	once(set("1000"), by(set("-1")))
	once(&kmsg.AlterConfigsRequest{Version: 2, Resources: []kmsg.AlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t"}}},
		by(set("-1")))

	grant := &kmsg.CreateACLsRequest{Version: 3, Creations: []kmsg.CreateACLsRequestCreation{{ResourceType: kmsg.ACLResourceTypeGroup, ResourceName: "g",
		ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral, Principal: "User:bob", Host: "*",
		Operation: kmsg.ACLOperationRead, PermissionType: kmsg.ACLPermissionTypeAllow}}}
	revoke := &kmsg.DeleteACLsRequest{Version: 3, Filters: []kmsg.DeleteACLsRequestFilter{{ResourceType: kmsg.ACLResourceTypeAny,
		ResourcePatternType: kmsg.ACLResourcePatternTypeAny, Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny}}}
	once(grant, by(revoke))
	by(grant)()
	once(revoke, by(grant))
	// With this ACL the client takes away its own right to create ACLs.
	lockOut := meta.ACL{Resource: meta.ACLCluster, Pattern: meta.LiteralPattern, Name: meta.ClusterName, Principal: "User:bob", Host: "*",
		Operation: meta.OpRead, Permission: meta.Allow}
	grant.Creations[0].ResourceType, grant.Creations[0].ResourceName = kmsg.ACLResourceTypeCluster, meta.ClusterName
	once(grant, by())
	c.commit(meta.ACLRecord{ACL: lockOut, Remove: true})

	once(&kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
		{Name: "bob", Mechanism: 1, Iterations: 4096, Salt: []byte("salt"), SaltedPassword: make([]byte, 32)}}},
		by(&kmsg.AlterUserSCRAMCredentialsRequest{Deletions: []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: "bob", Mechanism: 1}}}))
	quota := func(remove bool) kmsg.Request {
		return &kmsg.AlterClientQuotasRequest{Version: 1, Entries: []kmsg.AlterClientQuotasRequestEntry{{
			Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user", Name: new("bob")}},
			Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: "producer_byte_rate", Value: 1000, Remove: remove}}}}}
	}
	once(quota(false), by(quota(true)))
	feature := func(level int16, upgradeType int8) kmsg.Request {
		return &kmsg.UpdateFeaturesRequest{Version: 1,
			FeatureUpdates: []kmsg.UpdateFeaturesRequestFeatureUpdate{{Feature: "transaction.version", MaxVersionLevel: level, UpgradeType: upgradeType}}}
	}
	once(feature(1, 2), by(feature(2, 1)))

	var snapshot []byte
	token := once(&kmsg.CreateDelegationTokenRequest{Version: 3, MaxLifetimeMillis: -1}, func() { snapshot = c.nodes[1].image().AppendSnapshot(nil) }).(testToken)
	if bytes.Contains(snapshot, token.HMAC) || bytes.Contains(snapshot, []byte(base64.StdEncoding.EncodeToString(token.HMAC))) {
		t.Error("the metadata has the secret of a token")
	}
	renew := &kmsg.RenewDelegationTokenRequest{Version: 2, HMAC: token.HMAC, RenewTimeMillis: 900_000}
	expire := &kmsg.ExpireDelegationTokenRequest{Version: 2, HMAC: token.HMAC, ExpiryPeriodMillis: 500_000}
	once(renew, by(expire))
	expire.ExpiryPeriodMillis = -1
	once(expire, by())

	absent := meta.BrokerRegistrationRecord{Broker: meta.Broker{ID: 7, Incarnation: wire.UUID{7}, Fenced: true}}
	c.commit(absent)
	move := func(replicas ...int32) kmsg.Request {
		return &kmsg.AlterPartitionAssignmentsRequest{Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: "t",
			Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: replicas}}}}}
	}
	once(move(2, 7), by(move()))
	topic := c.nodes[1].image().TopicByName("t")
	other := meta.PartitionChangeRecord{TopicID: topic.ID, Leader: topic.Partitions[0].Replicas[1]}
	c.commit(other)
	once(&kmsg.ElectLeadersRequest{Version: 2, Topics: []kmsg.ElectLeadersRequestTopic{{Topic: "t", Partitions: []int32{0}}}}, by())
	once(&kmsg.UnregisterBrokerRequest{BrokerID: 7}, func() { c.commit(absent) })
	c.commit(meta.ControllerRegistrationRecord{Controller: meta.Controller{ID: 8, Incarnation: wire.UUID{8}, Level: meta.NewestLevel}})
	once(&kmsg.UnregisterControllerRequest{ControllerID: 8}, by())

	defer func() {
		t.Logf("node %d leads the quorum; only the responses of node 1 pass the proxy", c.nodes[1].quorum.Leader())
	}()
	c.start(4, "controller", c.settings()...)
	directory := c.nodes[1].image().Node(4).Directory
	add := &kmsg.AddRaftVoterRequest{TimeoutMillis: 60_000, VoterID: 4, VoterDirectoryID: directory}
	drop := &kmsg.RemoveRaftVoterRequest{VoterID: 4, VoterDirectoryID: directory}
	once(add, by(drop))
	by(add)()
	once(drop, by(add))

	for i := range apis {
		if apis[i].decided && !tested[apis[i].key] {
			t.Errorf("%s has no case in this test", apis[i].name)
		}
	}
	untilImage(t, c.nodes[1], "no remembered request", func(im *meta.Image) bool { return !remembersRequests(im) })
}

func TestForwardedRequestsAcrossCrashesAndDelays(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	c := newProxied(t, "controller")
	broker, second := c.startBrokers()
	first := dial(t, broker)
	remove, deleted := deleteTopicRequest("t"), new(kmsg.DeleteTopicsResponse)
	wantTopic := func(when string, exists bool) {
		t.Helper()
		if (c.nodes[1].image().TopicByName("t") != nil) != exists {
			t.Fatalf("%s: the topic should exist: %v", when, exists)
		}
	}

	// The controller dies after its decision.
	mustCreate(t, second, "t", 1)
	_, cut := c.send(first, remove, true)
	mustCreate(t, second, "t", 1)
	c.nodes[1].Kill()
	c.startController()
	cut()
	first.receive(deleted, remove.Version, trappedCorrelation)
	wantCode(t, deleted.Topics[0].ErrorCode, wire.None)
	wantTopic("after the crash", true)

	// The first copy comes after the response to the second one, and again when that is forgotten.
	for _, code := range []wire.Code{wire.None, wire.UnknownTopicOrPartition} {
		late, cut := c.send(first, remove, false)
		cut()
		first.receive(deleted, remove.Version, trappedCorrelation)
		wantCode(t, deleted.Topics[0].ErrorCode, code)
		mustCreate(t, second, "t", 1)
		c.deliver(t, late)
		untilImage(t, c.nodes[1], "no remembered request", func(im *meta.Image) bool { return !remembersRequests(im) })
		c.deliver(t, late)
		wantTopic("after a late copy", true)
		ask[kmsg.Response](first, remove)
	}

	// A late request of the broker itself does not bring a topic back.
	x := c.set([]byte(`"Create":["t"]`), false)
	close(x.cut)
	ask[kmsg.Response](first, &kmsg.MetadataRequest{Version: 9, AllowAutoTopicCreation: true, Topics: []kmsg.MetadataRequestTopic{{Topic: new("t")}}})
	untilImage(t, broker, "the topic", func(im *meta.Image) bool { return im.TopicByName("t") != nil })
	ask[kmsg.Response](first, remove)
	c.deliver(t, x.wait(t))
	wantTopic("after a late automatic creation", false)

	// A controller that does not respond leaves the result unknown. The copy then outlives its
	// broker.
	remove.TimeoutMillis = 1
	late, cut := c.send(first, remove, false)
	first.receive(deleted, remove.Version, trappedCorrelation)
	wantCode(t, deleted.Topics[0].ErrorCode, wire.RequestTimedOut)
	broker.Kill()
	cut()
	mustCreate(t, c.startBroker(2), "t", 1)
	c.deliver(t, late)
	wantTopic("after the restart of the broker", true)
}

func TestBelowLevelSevenNoRequestIsRepeated(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	c := newProxied(t, "broker,controller")
	// A member that has never reported its release keeps the level down.
	c.commit(meta.BrokerRegistrationRecord{Broker: meta.Broker{ID: 7, Incarnation: wire.UUID{7}, Fenced: true}})
	client, remove := dial(t, c.startBroker(2)), deleteTopicRequest("t")
	mustCreate(t, c.nodes[2], "t", 1)
	_, cut := c.send(client, remove, true)
	mustCreate(t, c.nodes[1], "t", 1)
	cut()
	deleted := new(kmsg.DeleteTopicsResponse)
	client.receive(deleted, remove.Version, trappedCorrelation)
	wantCode(t, deleted.Topics[0].ErrorCode, wire.RequestTimedOut)
	if im := c.nodes[1].image(); im.Level() >= 7 || im.TopicByName("t") == nil || strings.Contains(im.String(), "forwarded") {
		t.Errorf("the new topic is deleted, or the image has new records:\n%s", im)
	}

	// A controller that is silent before the request costs no result.
	x := c.set([]byte("\x72\x62{}"), false)
	correlation := client.send(remove)
	x.wait(t)
	close(x.cut)
	client.receive(deleted, remove.Version, correlation)
	wantCode(t, deleted.Topics[0].ErrorCode, wire.None)
}

// The controller has the request of its own client in its log when it loses the majority. Other
// requests end with their own timeouts meanwhile.
func TestTheControllerLosesItsRoleDuringARequest(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	c := newThree(t)
	c.start(0, 1, 2)
	leader := c.leader()
	n := c.nodes[leader]
	untilImage(t, n, "three brokers", func(im *meta.Image) bool { return unfenced(im) == 3 })
	c.kill(c.other(leader))
	c.kill(c.other(c.other(leader)))
	client, create := dial(t, n), newTopicRequest("t", 1, 1)
	correlation := client.send(create)
	wait.For(t, "the end of the leadership", func() bool { return n.quorum.Leader() != n.id })

	const timeout = 50
	never := newTopicRequest("never", 1, 1)
	never.TimeoutMillis = timeout
	var all sync.WaitGroup
	for _, req := range []kmsg.Request{
		never,
		&kmsg.DeleteTopicsRequest{Version: 5, TimeoutMillis: timeout, TopicNames: []string{"t"}},
		&kmsg.CreatePartitionsRequest{Version: 3, TimeoutMillis: timeout, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "t", Count: 2}}},
		&kmsg.ElectLeadersRequest{Version: 2, TimeoutMillis: timeout, Topics: []kmsg.ElectLeadersRequestTopic{{Topic: "t", Partitions: []int32{0}}}},
		&kmsg.AlterPartitionAssignmentsRequest{TimeoutMillis: timeout},
		&kmsg.UpdateFeaturesRequest{Version: 1, TimeoutMillis: timeout},
		&kmsg.AddRaftVoterRequest{TimeoutMillis: timeout},
	} {
		other := dial(t, n)
		other.send(req)
		all.Go(func() {
			if got, err := other.readFrame(patience); !bytes.Contains(got, []byte("No controller was found in time")) {
				t.Errorf("%s: %q, %v", kmsg.NameForKey(req.Key()), got, err)
			}
		})
	}
	all.Wait()

	c.start(c.other(leader)) // Its log is shorter, so the decision is committed.
	created := new(kmsg.CreateTopicsResponse)
	client.receive(created, create.Version, correlation)
	wantCode(t, created.Topics[0].ErrorCode, wire.None)
	if im := n.image(); im.TopicByName("never") != nil || im.TopicByID(created.Topics[0].TopicID) == nil || len(created.Topics[0].Configs) == 0 {
		t.Errorf("the response %+v does not fit\n%s", created, im)
	}
	c.kill(leader) // A clean stop would wait for a majority.
	c.kill(c.other(leader))
}
