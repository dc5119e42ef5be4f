package source_test

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/millrace/millrace/internal/node/clusterlink/diff"
	"github.com/millrace/millrace/internal/node/clusterlink/source"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/kafkatest"
	"github.com/millrace/millrace/meta"
)

var noError, wantError = source.NoError, source.WantError

// fixture is a source with the topic "a", and a link to it.
type fixture struct {
	*kafkatest.Cluster
	t     *testing.T
	link  *meta.ClusterLink
	kafka *kgo.Client
}

func newFixture(t *testing.T, options ...kafkatest.Option) *fixture {
	t.Parallel()
	k := kafkatest.Start(t, options...)
	k.CreateTopic("a", 1, "retention.ms=123456789")
	return &fixture{k, t, &meta.ClusterLink{Name: "old", From: strings.Join(k.Addrs(), ",")}, brokertest.Connect(t, kgo.SeedBrokers(k.Addrs()...))}
}

var withAuthorizer = kafkatest.Properties("authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nallow.everyone.if.no.acl.found=true")

func (f *fixture) client(extra ...kgo.Opt) *source.Client {
	c := source.New("", f.link, extra...)
	f.t.Cleanup(c.Close)
	return c
}

func (f *fixture) read(c *source.Client) *diff.Source {
	f.t.Helper()
	s, err := c.Read(f.t.Context(), meta.Empty(), f.link)
	noError(f.t, err)
	return s
}

func (f *fixture) commit(group, topic string, offset int64) {
	f.t.Helper()
	offsets := kadm.Offsets{topic: {0: {Topic: topic, At: offset, LeaderEpoch: -1, Metadata: group}}}
	noError(f.t, kadm.NewClient(f.kafka).CommitAllOffsets(f.t.Context(), group, offsets))
}

// hide closes resources to the link, by an ACL for another user.
func (f *fixture) hide(resources *kadm.ACLBuilder) {
	f.t.Helper()
	results, err := kadm.NewClient(f.kafka).CreateACLs(f.t.Context(),
		resources.ResourcePatternType(kadm.ACLPatternLiteral).Allow("User:other").Operations(kadm.OpAll))
	noError(f.t, err)
	noError(f.t, results[0].Err)
}

func onlyA(topic string) bool { return topic == "a" }

func TestGroupsAreReadWithAndWithoutBatches(t *testing.T) {
	f := newFixture(t)
	f.CreateTopic("b", 1)
	f.commit("unwanted", "b", 1)
	for i := range int64(5) {
		f.commit(fmt.Sprint("g", i), "a", i)
	}
	for _, c := range []*source.Client{f.client(), f.client(kgo.MaxVersions(kversion.V2_8_0()))} {
		f.commit("deleted", "a", 1)
		_, err := c.Groups(t.Context(), true, onlyA)
		noError(t, err)
		_, err = kadm.NewClient(f.kafka).DeleteGroup(t.Context(), "deleted")
		noError(t, err)
		unavailable := f.Fail(kafkatest.FindCoordinator, "COORDINATOR_NOT_AVAILABLE")
		_, err = c.Groups(t.Context(), true, onlyA)
		wantError(t, err, "COORDINATOR_NOT_AVAILABLE") // only its coordinator can say that the group is gone
		unavailable.Stop()

		groups, err := c.Groups(t.Context(), true, onlyA)
		noError(t, err)
		for i := range int64(5) {
			if name := fmt.Sprint("g", i); len(groups) != 5 || !slices.Equal(groups[name], []source.Offset{{Topic: "a", Offset: i, Metadata: name}}) {
				t.Fatalf("the groups are %v", groups)
			}
		}
	}
}

func TestOnlyAStableReadWaitsForATransaction(t *testing.T) {
	f := newFixture(t)
	f.commit("g", "a", 1)
	producer := brokertest.Connect(t, kgo.SeedBrokers(f.Addr()), kgo.TransactionalID("x"), kgo.MaxVersions(kversion.V2_8_0()))
	id, epoch, err := producer.ProducerID(t.Context())
	noError(t, err)
	for _, request := range []kmsg.Request{
		&kmsg.AddOffsetsToTxnRequest{TransactionalID: "x", ProducerID: id, ProducerEpoch: epoch, Group: "g"},
		&kmsg.TxnOffsetCommitRequest{TransactionalID: "x", ProducerID: id, ProducerEpoch: epoch, Group: "g", Generation: -1,
			Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: "a", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: 2}}}}},
	} {
		_, err := producer.Request(t.Context(), request)
		noError(t, err)
	}
	if groups, err := f.client().Groups(t.Context(), false, onlyA); err != nil || groups["g"][0].Offset != 1 {
		t.Errorf("the groups are %v, %v", groups, err)
	}
	_, err = f.client().Groups(t.Context(), true, onlyA)
	wantError(t, err, `"g" has offsets in an open transaction`)
}

func TestHiddenGroupsAreAnError(t *testing.T) {
	f := newFixture(t, withAuthorizer)
	f.commit("g", "a", 1)
	for _, resources := range []*kadm.ACLBuilder{kadm.NewACLs().Groups("*"), kadm.NewACLs().Clusters()} {
		f.hide(resources)
		_, err := f.client().Groups(t.Context(), false, onlyA)
		wantError(t, err, "Describe on all groups")
	}
	if s := f.read(f.client()); !strings.Contains(s.ACLsUnreadable, "Describe on the cluster") {
		t.Errorf("the state is %+v", s)
	}
}

func TestGroupsWithoutACoordinatorAreAnError(t *testing.T) {
	f := newFixture(t, kafkatest.Brokers(3), kafkatest.Properties("offsets.topic.replication.factor=1\noffsets.topic.num.partitions=3"))
	f.commit("g", "a", 1)
	f.Kill(1)
	c := f.client()
	wait.For(t, "the source to drop the broker", func() bool {
		_, err := c.Groups(t.Context(), false, onlyA)
		if err == nil {
			t.Fatal("a partial listing has succeeded")
		}
		return strings.Contains(err.Error(), "has no leader")
	})
}

func TestHiddenAndMissingTopicsAreToldApartAndNotCreated(t *testing.T) {
	f := newFixture(t, withAuthorizer, kafkatest.Properties("auto.create.topics.enable=true"))
	f.CreateTopic("hidden", 1)
	f.CreateTopic("other", 1)
	f.hide(kadm.NewACLs().Topics("hidden"))
	f.link.Topics = []string{"a*", "hidden", "missing"}
	s := f.read(f.client())
	if set := s.Topics["a"].Configs; set["retention.ms"] != "123456789" || len(set) != len(meta.CopiedSettings) {
		t.Errorf("the settings are %v", set)
	}
	if len(s.Topics) != 3 || len(s.ACLs) != 1 || !s.Topics["missing"].Missing || !strings.Contains(s.Topics["hidden"].Unreadable, "grant it Read") {
		t.Errorf("the state is %+v, with %+v and %+v", s, s.Topics["missing"], s.Topics["hidden"])
	}
	f.CreateTopic("missing", 2) // fails if the read has created it
}

func TestAnotherClusterCountsOnlyIfAllAddressesLeadThere(t *testing.T) {
	f := newFixture(t)
	f.link.SourceCluster = "former"
	if s := f.read(f.client()); s.Cluster == "former" || len(s.Topics) > 0 {
		t.Errorf("the state is %+v", s)
	}
	f.link.From += "," + brokertest.FreeAddresses(t, "127.0.0.1")[0]
	if _, err := f.client().Read(t.Context(), meta.Empty(), f.link); !errors.Is(err, source.ErrOtherCluster) {
		t.Errorf("with a server that is down: %v", err)
	}
}

func TestAStalledBootstrapServerIsPassedOver(t *testing.T) {
	f := newFixture(t)
	stalled, err := net.Listen("tcp", "127.0.0.1:0")
	noError(t, err)
	defer stalled.Close()
	if s := f.read(f.client(kgo.SeedBrokers(stalled.Addr().String(), f.Addr()))); !s.Topics["a"].Exists() {
		t.Errorf("the state is %+v", s)
	}
}

func TestASourceBeforeKafka2_8IsRefused(t *testing.T) {
	_, err := newFixture(t).client(kgo.MaxVersions(kversion.V2_7_0())).Probe(t.Context())
	wantError(t, err, "older than Kafka 2.8")
}

func TestASourceWithoutDescribeACLsNeedsNoACLs(t *testing.T) {
	f := newFixture(t)
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(int16(kmsg.DescribeACLs), 0) // the source lacks this version
	c := f.client(kgo.MaxVersions(versions))
	if got := f.read(c).ACLsUnreadable; !strings.Contains(got, "does not offer the request DescribeACLs; a link with --no-acls") {
		t.Errorf("the reason is %q", got)
	}
	f.link.ACLs = meta.NoACLs
	if s := f.read(c); s.ACLsUnreadable != "" || !s.Topics["a"].Exists() {
		t.Errorf("the state is %+v", s)
	}
}

func TestOnlyDataRecordsCountAboveACut(t *testing.T) {
	f := newFixture(t)
	producer := brokertest.Connect(t, kgo.SeedBrokers(f.Addr()), kgo.TransactionalID("x"))
	noError(t, producer.BeginTransaction())
	brokertest.Produce(t, producer, &kgo.Record{Topic: "a"})
	noError(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
	c := f.client()
	s := f.read(c)
	wait.For(t, "the marker", func() bool { return c.Ends(t.Context(), s, []string{"a"})["a"][0].Offset == 2 })
	promoted := []*meta.Topic{{Name: "a", Copy: &meta.TopicCopy{State: meta.Promoted, SourceID: s.Topics["a"].ID, Cuts: []int64{1}}}}
	if problems := c.AboveCuts(t.Context(), s, promoted); len(problems) > 0 {
		t.Errorf("after a late marker: %v", problems)
	}
	brokertest.Produce(t, f.kafka, &kgo.Record{Topic: "a"})
	if problems := c.AboveCuts(t.Context(), s, promoted); !strings.Contains(problems["a"], "a-0 from offset 2") {
		t.Errorf("after a late record: %v", problems)
	}
	promoted[0].Copy.Cuts = nil
	if problems := f.client().AboveCuts(t.Context(), s, promoted); !strings.Contains(problems["a"], "a-0 from offset 0") {
		t.Errorf("in a partition without a cut: %v", problems)
	}
}
