//go:build compat

package compat

import (
	"fmt"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/meta"
)

// secured has the settings of both brokers that check permissions. The user of a connection is the
// name of its speaker.
var secured = []string{
	"listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:SASL_PLAINTEXT,LOGIN:SASL_SSL,CERTIFICATE:SSL",
	"inter.broker.listener.name=PLAINTEXT",
	"sasl.enabled.mechanisms=PLAIN",
	"sasl.mechanism.inter.broker.protocol=PLAIN",
	`listener.name.plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="main" password="main" user_main="main" user_poor="poor";`,
	"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
	"super.users=User:main;User:ANONYMOUS",
	"auto.create.topics.enable=true",
	"offsets.topic.num.partitions=4",
	"delegation.token.secret.key=secret",
}

// TestDifferentialPermissions sends each API as a user with too few rights, to Apache Kafka 4.4 and
// to the binary under test, and compares the responses. Then it logs in with right and wrong
// passwords, tokens and certificates.
func TestDifferentialPermissions(t *testing.T) {
	stored := answersOf("permissions", permissionExplanations())
	stored.checkSettings(t, secured)
	s, more := newIssuers(t)
	settings := append(more, secured...)
	var kafka *side // nil if its answers are stored
	if !*useStored {
		dir := t.TempDir()
		config := kafkaProperties(t, dir, settings...)
		listeners := openListeners(t, config, "LOGIN", "CERTIFICATE")
		formatKafka(t, config, "--feature", "eligible.leader.replicas.version=0")
		kafka = newSide(t, "kafka", startKafka(t, dir), "main", "poor")
		kafka.listeners = listeners
	}
	config := kafkaProperties(t, t.TempDir(), settings...)
	listeners := openListeners(t, config, "LOGIN", "CERTIFICATE")
	other := newSide(t, "millrace", launchMillrace(t, "--config", config), "main", "poor")
	other.listeners = listeners
	for key := range other.versions {
		if !slices.Contains(withoutIdentity, key) && !slices.Contains(streamsKeys, key) && !slices.Contains(shareKeys, key) && !slices.Contains(tokenKeys, key) && !slices.ContainsFunc(requestsOf("t", "g", new(writer)), func(r guardedRequest) bool { return r.req.Key() == key }) {
			t.Errorf("%s is not compared: requestsOf needs a request", kmsg.NameForKey(key))
		}
	}
	other.versions = stored.versions(t, kafka)
	only := regexp.MustCompile(*onlySpeak)
	for _, said := range append(permissionConversations,
		talking{name: "logins", speak: func(c *talk) { logins(c, s) }}, talking{name: "certificates", speak: func(c *talk) { clientCertificates(c, s) }},
		talking{name: "tokens", speak: func(c *talk) { delegationTokens(c, s) }}) {
		if !only.MatchString(said.name) {
			continue
		}
		results := holdWithBoth(said, kafka, other)
		t.Logf("%s: %d answers in %v", said.name, len(results[1].exchanges), results[1].took.Round(time.Millisecond))
		t.Run(said.name, func(t *testing.T) { stored.check(t, said.name, results[0], results[1]) })
	}
	if *onlySpeak == "" && *useStored {
		stored.explained.checkUsed(t)
	}
}

// withoutIdentity lists the APIs that a client may use before its login.
var withoutIdentity = []int16{17, 18, 36}

// permissionExplanations lists every allowed difference with its reason. The reasons are a list in
// docs/compatibility.md.
func permissionExplanations() explanationTable {
	return explanationTable{
		{in: "share-rights", at: `.* AlterShareGroupOffsets v0, with (READ on the group|DELETE on the group|DESCRIBE on the topic): Topics\[.*`,
			why: "AlterShareGroupOffsets does not tell the id of a topic to a client that may not read it."},
		{at: `.*Message`, kafka: `"Request Request\(.*`, other: `"Cluster authorization failed\."`, why: "The message for a denied request does not repeat the request."},
		{at: `.*Configs\["millrace\.[a-z.]+"\]`, kafka: none, why: "There are additional settings with the prefix `millrace.`."},
		{at: `.*CreateACLs.*Results\[\d\]\.Error(Code|Message)`, kafka: `-1|null`, why: "A request with an ACL for any operation, resource, pattern or permission says which value is wrong, and its other ACLs are created. In Kafka the whole request fails without a message."},
		{at: `.*CreateACLs.*ErrorMessage`, kafka: `"Invalid CIDR notation .*`, other: `"Invalid CIDR notation .*`, why: "The reason why a network is invalid is shorter."},
		{at: `.* UpdateFeatures v1, .*ErrorMessage`, kafka: `"NONE"`, other: "null", why: "A successful UpdateFeatures up to version 1 has no error message. Kafka writes NONE."},
		{in: "logins", at: `SCRAM-SHA-\d+ of (an unknown user|a user without this mechanism|a PLAIN user): message [12]`,
			why: "A SCRAM login of an unknown user fails at its end, as with a wrong password. In Kafka it fails at once, which tells who exists."},
		{in: "tokens", at: `.*for a group: .*`,
			why: "The owner of a delegation token must have the type `User`. Kafka takes any type, and the token then logs in as the user of that name."},
		{in: "tokens", at: `SCRAM-SHA-512 with an expired token: .*`,
			why: "An expired delegation token is refused at the login. Kafka accepts it until its next sweep, and then closes the connection."},
		{in: "logins", at: `OAUTHBEARER of another scheme: message 1`, kafka: "the connection was closed", other: "58 .*",
			why: "A token of another scheme gets a response. Kafka has an internal error."},
	}
}

var permissionConversations = []talking{
	{name: "rights", alone: true, speak: rights},
	{name: "acls", alone: true, speak: aclRequests},
	{name: "users", alone: true, speak: userRequests},
	{name: "share-rights", alone: true, speak: shareRights},
	{name: "streams-rights", alone: true, speak: streamsRights},
}

// aclOf returns an ACL for the user poor.
func aclOf(on meta.ACLResource, pattern meta.ACLPattern, name string, op meta.ACLOperation, permission meta.ACLPermission) kmsg.CreateACLsRequestCreation {
	a := kmsg.NewCreateACLsRequestCreation()
	a.ResourceType = kmsg.ACLResourceType(on)
	a.ResourcePatternType = kmsg.ACLResourcePatternType(pattern)
	a.ResourceName = name
	a.Principal = "User:poor"
	a.Host = "*"
	a.Operation = kmsg.ACLOperation(op)
	a.PermissionType = kmsg.ACLPermissionType(permission)
	return a
}

// grant replaces all ACLs, and waits until the broker knows them.
func (c *talk) grant(acls ...kmsg.CreateACLsRequestCreation) {
	remove := kmsg.NewPtrDeleteACLsRequest()
	remove.Filters = append(remove.Filters, kmsg.DeleteACLsRequestFilter{ResourceType: 1, ResourcePatternType: 1, Operation: 1, PermissionType: 1})
	c.quiet(3, remove)
	if len(acls) > 0 {
		create := kmsg.NewPtrCreateACLsRequest()
		create.Creations = acls
		for _, r := range c.quiet(3, create).(*kmsg.CreateACLsResponse).Results {
			if r.ErrorCode != 0 {
				panic(stop(fmt.Sprintf("no ACL was created: %+v", r)))
			}
		}
	}
	list := kmsg.NewPtrDescribeACLsRequest()
	list.ResourceType = 1
	list.ResourcePatternType = 1
	list.Operation = 1
	list.PermissionType = 1
	until(c.speaker, "the ACLs", 3, list, func(r *kmsg.DescribeACLsResponse) bool {
		n := 0
		for _, x := range r.Resources {
			n += len(x.ACLs)
		}
		return n == len(acls)
	})
}

// rights sends requests as a user who has each single right on their resources, and none.
func rights(c *talk) {
	topic, group := c.topic("t", 1), c.own("g")
	c.awaitCoordinators()
	c.awaitTxnCoordinator()
	c.quiet(8, commitOf(group, topic, 0, 1))
	open := c.writer("x")
	open.timeout = 900_000 // longer than this conversation
	open.open()
	c.quiet(3, open.add(topic, 0))
	for _, r := range requestsOf(topic, group, open) {
		version := min(r.version, c.side.versions[r.req.Key()][1])
		try := func(label string, acls ...kmsg.CreateACLsRequestCreation) {
			c.grant(acls...)
			c.as("poor").ask(r.label+" "+label, version, r.req)
		}
		try("without rights")
		if r.changes { // the same request again would get another response
			continue
		}
		for _, x := range []struct {
			on      meta.ACLResource
			pattern meta.ACLPattern
			name    string
			ops     []meta.ACLOperation
		}{
			{meta.ACLTopic, meta.LiteralPattern, topic, []meta.ACLOperation{meta.OpRead, meta.OpWrite, meta.OpCreate, meta.OpDelete, meta.OpAlter, meta.OpDescribe, meta.OpDescribeConfigs, meta.OpAlterConfigs, meta.OpAll}},
			{meta.ACLGroup, meta.LiteralPattern, group, []meta.ACLOperation{meta.OpRead, meta.OpDelete, meta.OpDescribe, meta.OpDescribeConfigs, meta.OpAlterConfigs, meta.OpAll}},
			{meta.ACLCluster, meta.LiteralPattern, meta.ClusterName, []meta.ACLOperation{meta.OpCreate, meta.OpAlter, meta.OpDescribe, meta.OpClusterAction, meta.OpDescribeConfigs, meta.OpAlterConfigs, meta.OpIdempotentWrite}},
			{meta.ACLTransactionalID, meta.PrefixedPattern, open.id, []meta.ACLOperation{meta.OpWrite, meta.OpDescribe, meta.OpTwoPhaseCommit, meta.OpAll}},
		} {
			if r.on != 0 && r.on != x.on {
				continue
			}
			for _, op := range x.ops {
				try(fmt.Sprintf("with %s on %s", op, x.on), aclOf(x.on, x.pattern, x.name, op, meta.Allow))
			}
		}
		all := func(pattern meta.ACLPattern, names string) []kmsg.CreateACLsRequestCreation {
			return []kmsg.CreateACLsRequestCreation{aclOf(meta.ACLTopic, pattern, names, meta.OpAll, meta.Allow), aclOf(meta.ACLGroup, pattern, names, meta.OpAll, meta.Allow),
				aclOf(meta.ACLTransactionalID, pattern, names, meta.OpAll, meta.Allow), aclOf(meta.ACLCluster, meta.LiteralPattern, meta.ClusterName, meta.OpAll, meta.Allow)}
		}
		try("with rights for a prefix", all(meta.PrefixedPattern, c.own(""))...)
		try("with rights for all names", all(meta.LiteralPattern, "*")...)
		try("with all rights, but denied to describe the topic", append(all(meta.LiteralPattern, "*"), aclOf(meta.ACLTopic, meta.PrefixedPattern, c.own(""), meta.OpDescribe, meta.Deny))...)
		try("with all rights, but denied to read", append(all(meta.LiteralPattern, "*"), aclOf(meta.ACLTopic, meta.LiteralPattern, "*", meta.OpRead, meta.Deny),
			aclOf(meta.ACLGroup, meta.LiteralPattern, group, meta.OpRead, meta.Deny))...)
		try("with all rights, but denied to write to the topic", append(all(meta.LiteralPattern, "*"), aclOf(meta.ACLTopic, meta.LiteralPattern, topic, meta.OpWrite, meta.Deny))...)
	}
}

// guardedRequest is a request whose response depends on the rights of the user.
type guardedRequest struct {
	label   string
	version int16
	req     kmsg.Request
	on      meta.ACLResource // the only type of resource that matters; 0: several
	changes bool             // the request has an effect if it is allowed
}

// requestsOf returns requests about a topic that exists, one that does not, a group, and a producer
// with an open transaction.
func requestsOf(topic, group string, open *writer) (all []guardedRequest) {
	add := func(label string, version int16, on meta.ACLResource, changes bool, r kmsg.Request) {
		all = append(all, guardedRequest{label, version, r, on, changes})
	}
	const absent = "no-such-topic"
	for _, auto := range []bool{false, true} {
		r := kmsg.NewPtrMetadataRequest()
		r.AllowAutoTopicCreation, r.IncludeTopicAuthorizedOperations = auto, !auto
		for _, name := range []string{topic, absent} {
			t := kmsg.NewMetadataRequestTopic()
			t.Topic = ptr(name)
			if auto {
				t.Topic = ptr(name + "!") // an invalid name is never created
			}
			r.Topics = append(r.Topics, t)
		}
		add(fmt.Sprint("named, auto=", auto), 12, 0, false, r)
	}
	cluster := kmsg.NewPtrMetadataRequest()
	cluster.Topics, cluster.IncludeClusterAuthorizedOperations = []kmsg.MetadataRequestTopic{}, true
	add("of the cluster", 10, meta.ACLCluster, false, cluster)
	describe := kmsg.NewPtrDescribeClusterRequest()
	describe.IncludeClusterAuthorizedOperations = true
	add("", 1, meta.ACLCluster, false, describe)

	pages := kmsg.NewPtrDescribeTopicPartitionsRequest()
	pages.ResponsePartitionLimit = 100
	pages.Topics = []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: topic}, {Topic: absent}}
	add("", 0, meta.ACLTopic, false, pages)

	offsets := newListOffsets()
	offsets.ReplicaID = -1
	epochs := kmsg.NewPtrOffsetForLeaderEpochRequest()
	epochs.ReplicaID = -2
	fetch := kmsg.NewPtrFetchRequest()
	fetch.ReplicaID = -1
	fetch.MaxBytes = 1000
	fetch.SessionEpoch = -1
	for _, name := range []string{topic, absent} {
		lt, lp := kmsg.NewListOffsetsRequestTopic(), kmsg.NewListOffsetsRequestTopicPartition()
		lt.Topic, lp.Timestamp = name, -1
		lt.Partitions = append(lt.Partitions, lp)
		offsets.Topics = append(offsets.Topics, lt)
		et, ep := kmsg.NewOffsetForLeaderEpochRequestTopic(), kmsg.NewOffsetForLeaderEpochRequestTopicPartition()
		et.Topic = name
		et.Partitions = append(et.Partitions, ep)
		epochs.Topics = append(epochs.Topics, et)
		ft, fp := kmsg.NewFetchRequestTopic(), kmsg.NewFetchRequestTopicPartition()
		ft.Topic, fp.PartitionMaxBytes = name, 1000
		ft.Partitions = append(ft.Partitions, fp)
		fetch.Topics = append(fetch.Topics, ft)
	}
	add("", 7, meta.ACLTopic, false, offsets)
	add("", 4, 0, false, epochs)
	add("", 12, meta.ACLTopic, false, fetch)

	commit := commitOf(group, topic, 0, 1)
	commit.Topics = append(commit.Topics, commitOf(group, absent, 0, 1).Topics...)
	add("", 8, 0, false, commit)
	for _, topics := range [][]kmsg.OffsetFetchRequestGroupTopic{{{Topic: topic, Partitions: []int32{0}}, {Topic: absent, Partitions: []int32{0}}}, nil} {
		g, r := kmsg.NewOffsetFetchRequestGroup(), kmsg.NewPtrOffsetFetchRequest()
		g.Group, g.Topics = group, topics
		r.Groups = append(r.Groups, g)
		add(fmt.Sprint("all=", topics == nil), 8, 0, false, r)
	}

	find := kmsg.NewPtrFindCoordinatorRequest()
	find.CoordinatorKeys = []string{group}
	add("", 4, meta.ACLGroup, false, find)
	old := kmsg.NewPtrFindCoordinatorRequest()
	old.CoordinatorKey = group
	add("of one key", 3, meta.ACLGroup, false, old)
	beat := kmsg.NewPtrHeartbeatRequest()
	beat.Group, beat.MemberID = group, "nobody"
	add("", 4, meta.ACLGroup, false, beat)
	join := kmsg.NewPtrJoinGroupRequest()
	join.Group = group
	join.MemberID = "nobody"
	join.SessionTimeoutMillis = 10_000
	join.ProtocolType = "consumer"
	join.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range"}}
	add("", 5, meta.ACLGroup, false, join)
	sync := kmsg.NewPtrSyncGroupRequest()
	sync.Group, sync.MemberID = group, "nobody"
	add("", 4, meta.ACLGroup, false, sync)
	leave := kmsg.NewPtrLeaveGroupRequest()
	leave.Group, leave.Members = group, []kmsg.LeaveGroupRequestMember{{MemberID: "nobody"}}
	add("", 4, meta.ACLGroup, false, leave)
	groups := kmsg.NewPtrDescribeGroupsRequest()
	groups.Groups, groups.IncludeAuthorizedOperations = []string{group, "no-such-group"}, true
	add("", 5, meta.ACLGroup, false, groups)
	newer := kmsg.NewPtrConsumerGroupDescribeRequest()
	newer.Groups = []string{group}
	add("", 0, meta.ACLGroup, false, newer)
	add("", 1, meta.ACLGroup, false, &kmsg.ConsumerGroupHeartbeatRequest{Group: group, MemberID: "nobody", MemberEpoch: 1, RebalanceTimeoutMillis: -1,
		SubscribedTopicNames: []string{topic}})
	add("", 4, 0, false, kmsg.NewPtrListGroupsRequest())
	gone := kmsg.NewPtrDeleteGroupsRequest()
	gone.Groups = []string{"no-such-group"}
	add("", 2, meta.ACLGroup, false, gone)
	forget := kmsg.NewPtrOffsetDeleteRequest()
	forget.Group, forget.Topics = group, []kmsg.OffsetDeleteRequestTopic{{Topic: absent, Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{}}}}
	add("", 0, 0, false, forget)

	create := kmsg.NewPtrCreateTopicsRequest()
	create.ValidateOnly, create.TimeoutMillis = true, 10_000
	for _, name := range []string{"new-topic", topic, "twice", "twice"} {
		t := kmsg.NewCreateTopicsRequestTopic()
		t.Topic = name
		t.NumPartitions = 1
		t.ReplicationFactor = 1
		create.Topics = append(create.Topics, t)
	}
	add("", 5, 0, false, create)
	remove := kmsg.NewPtrDeleteTopicsRequest()
	remove.TimeoutMillis, remove.TopicNames = 10_000, []string{absent, topic}
	add("", 5, 0, true, remove)
	missing := kmsg.NewPtrDeleteTopicsRequest()
	missing.TimeoutMillis, missing.TopicNames = 10_000, []string{absent, "twice", "twice"}
	add("of a missing topic", 5, 0, false, missing)
	parts := kmsg.NewPtrCreatePartitionsRequest()
	parts.ValidateOnly, parts.TimeoutMillis = true, 10_000
	parts.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: topic, Count: 2}, {Topic: absent, Count: 2}}
	add("", 2, meta.ACLTopic, false, parts)
	trim := kmsg.NewPtrDeleteRecordsRequest()
	trim.TimeoutMillis = 10_000
	trim.Topics = []kmsg.DeleteRecordsRequestTopic{{Topic: topic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{}}}, {Topic: absent, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{}}}}
	add("", 2, meta.ACLTopic, false, trim)
	add("", 4, 0, true, kmsg.NewPtrInitProducerIDRequest())

	configs := kmsg.NewPtrDescribeConfigsRequest()
	alter, change := kmsg.NewPtrAlterConfigsRequest(), kmsg.NewPtrIncrementalAlterConfigsRequest()
	alter.ValidateOnly, change.ValidateOnly = true, true
	for _, x := range []struct {
		kind kmsg.ConfigResourceType
		name string
	}{{2, topic}, {2, absent}, {4, "1"}, {4, ""}} {
		configs.Resources = append(configs.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: x.kind, ResourceName: x.name, ConfigNames: []string{"compression.type"}})
		alter.Resources = append(alter.Resources, kmsg.AlterConfigsRequestResource{ResourceType: x.kind, ResourceName: x.name,
			Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: "compression.type", Value: ptr("gzip")}}})
		change.Resources = append(change.Resources, kmsg.IncrementalAlterConfigsRequestResource{ResourceType: x.kind, ResourceName: x.name,
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "compression.type", Value: ptr("gzip")}}})
	}
	add("", 4, 0, false, configs)
	add("", 2, 0, false, alter)
	add("", 1, 0, false, change)

	add("", 4, meta.ACLCluster, true, kmsg.NewPtrDescribeLogDirsRequest())
	add("", 2, meta.ACLCluster, false, replicaMove("/nowhere", topic, 0))
	resources := kmsg.NewPtrListConfigResourcesRequest()
	resources.ResourceTypes = []int8{4}
	add("", 1, meta.ACLCluster, false, resources)
	elect := kmsg.NewPtrElectLeadersRequest()
	elect.TimeoutMillis, elect.Topics = 10_000, []kmsg.ElectLeadersRequestTopic{{Topic: topic, Partitions: []int32{0}}}
	add("", 2, meta.ACLCluster, false, elect)
	move := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	mp := kmsg.NewAlterPartitionAssignmentsRequestTopicPartition()
	mp.Replicas = []int32{9}
	move.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: topic, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{mp}}}
	add("", 0, meta.ACLCluster, false, move)
	moves := kmsg.NewPtrListPartitionReassignmentsRequest()
	moves.Topics = []kmsg.ListPartitionReassignmentsRequestTopic{{Topic: topic, Partitions: []int32{0}}}
	add("", 0, meta.ACLCluster, false, moves)
	quorum := kmsg.NewPtrDescribeQuorumRequest()
	quorum.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "no-such-log", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
	add("", 1, meta.ACLCluster, false, quorum)
	unregister := kmsg.NewPtrUnregisterBrokerRequest()
	unregister.BrokerID = 77
	add("", 0, meta.ACLCluster, false, unregister)
	controller := kmsg.NewPtrUnregisterControllerRequest()
	controller.ControllerID = 77
	add("", 0, meta.ACLCluster, false, controller)
	quotas := kmsg.NewPtrDescribeClientQuotasRequest()
	add("", 1, meta.ACLCluster, false, quotas)
	limit := kmsg.NewPtrAlterClientQuotasRequest()
	limit.ValidateOnly = true
	limit.Entries = []kmsg.AlterClientQuotasRequestEntry{{Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user", Name: ptr("x")}}, Ops: []kmsg.AlterClientQuotasRequestEntryOp{{Key: meta.ProducerByteRate, Value: 1}}}}
	add("", 1, meta.ACLCluster, false, limit)
	acls := kmsg.NewPtrDescribeACLsRequest()
	acls.ResourceType = 7
	acls.ResourcePatternType = 1
	acls.Operation = 1
	acls.PermissionType = 1
	add("", 3, meta.ACLCluster, false, acls)
	permit := kmsg.NewPtrCreateACLsRequest()
	permit.Creations = append(permit.Creations, aclOf(meta.ACLTopic, meta.MatchPattern, "x", meta.OpRead, meta.Allow))
	add("", 3, meta.ACLCluster, false, permit)
	revoke := kmsg.NewPtrDeleteACLsRequest()
	revoke.Filters = append(revoke.Filters, kmsg.DeleteACLsRequestFilter{ResourceType: 7, ResourcePatternType: 1, Operation: 1, PermissionType: 1})
	add("", 3, meta.ACLCluster, false, revoke)
	add("", 0, meta.ACLCluster, false, describeUsers("no-such-user"))
	add("", 0, meta.ACLCluster, false, alterUsers(removed("no-such-user", 1)))

	records := produceTo(topic, 0, -1, batchOf("x"))
	records.Topics = append(records.Topics, produceTo(absent, 0, -1, batchOf("x")).Topics...)
	add("", 9, meta.ACLTopic, false, records)
	features := kmsg.NewPtrUpdateFeaturesRequest()
	features.ValidateOnly, features.FeatureUpdates = true, []kmsg.UpdateFeaturesRequestFeatureUpdate{{Feature: "transaction.version", MaxVersionLevel: 2, UpgradeType: 1}}
	add("", 1, meta.ACLCluster, false, features)
	joining, leaving := kmsg.NewPtrAddRaftVoterRequest(), kmsg.NewPtrRemoveRaftVoterRequest()
	joining.VoterID, leaving.VoterID = 77, 77
	add("", 0, meta.ACLCluster, true, joining)
	add("", 0, meta.ACLCluster, true, leaving)
	return append(all, transactionsOf(topic, absent, group, open)...)
}

// transactionsOf returns the requests about transactions. Those that could change the open one come
// from another producer with its name.
func transactionsOf(topic, absent, group string, open *writer) []guardedRequest {
	other := *open
	other.producer += 500_000
	other.sequence = map[string]int32{}
	find := kmsg.NewPtrFindCoordinatorRequest()
	find.CoordinatorType, find.CoordinatorKeys = 1, []string{open.id}
	first := (&writer{id: open.id + "-new", timeout: 60_000}).init()
	several := other.add(topic, 0)
	several.Topics = append(several.Topics, other.add(absent, 0).Topics...)
	producers := kmsg.NewPtrDescribeProducersRequest()
	producers.Topics = []kmsg.DescribeProducersRequestTopic{{Topic: topic, Partitions: []int32{0}}, {Topic: absent, Partitions: []int32{0}}}
	return []guardedRequest{
		{"of a producer", 4, find, meta.ACLTransactionalID, false},
		{"for transactions", 4, first, meta.ACLTransactionalID, false},
		{"in a transaction", 9, other.records(9, topic, 0, other.batch(topic, 0, "x")), 0, false},
		{"", 3, other.add(topic, 0), 0, false},
		{"of two topics", 3, several, 0, false},
		{"of a broker", 4, other.add(topic, 0), meta.ACLCluster, false},
		{"", 3, other.addOffsets(group), 0, false},
		{"", 3, other.end(true), meta.ACLTransactionalID, false},
		{"", 3, other.offsets(3, group, topic, 0, 1), 0, false},
		{"", 1, markers(&other, true, 0, 0, absent, 0), meta.ACLCluster, false},
		{"", 0, producers, meta.ACLTopic, false},
		{"", 0, describeTxns(open.id, "no-such-producer"), 0, false},
		{"", 1, kmsg.NewPtrListTransactionsRequest(), meta.ACLTransactionalID, false},
	}
}

// aclRequests compares valid and invalid requests about ACLs.
func aclRequests(c *talk) {
	c.grant()
	good := aclOf(meta.ACLTopic, meta.LiteralPattern, "a", meta.OpRead, meta.Allow)
	for _, x := range []struct {
		label  string
		change func(*kmsg.CreateACLsRequestCreation)
	}{
		{"a valid one", func(*kmsg.CreateACLsRequestCreation) {}},
		{"any resource", func(a *kmsg.CreateACLsRequestCreation) { a.ResourceType = 1 }},
		{"a cluster by name", func(a *kmsg.CreateACLsRequestCreation) { a.ResourceType = 4 }},
		{"no name", func(a *kmsg.CreateACLsRequestCreation) { a.ResourceName = "" }},
		{"any pattern", func(a *kmsg.CreateACLsRequestCreation) { a.ResourcePatternType = 1 }},
		{"the pattern match", func(a *kmsg.CreateACLsRequestCreation) { a.ResourcePatternType = 2 }},
		{"any operation", func(a *kmsg.CreateACLsRequestCreation) { a.Operation = 1 }},
		{"any permission", func(a *kmsg.CreateACLsRequestCreation) { a.PermissionType = 1 }},
		{"no type of principal", func(a *kmsg.CreateACLsRequestCreation) { a.Principal = "poor" }},
		{"no principal", func(a *kmsg.CreateACLsRequestCreation) { a.Principal = "" }},
		{"another type", func(a *kmsg.CreateACLsRequestCreation) { a.Principal = "Group:a:b" }},
		{"no host", func(a *kmsg.CreateACLsRequestCreation) { a.Host = "" }},
		{"a host name", func(a *kmsg.CreateACLsRequestCreation) { a.Host = "example.com" }},
		{"a network", func(a *kmsg.CreateACLsRequestCreation) { a.Host = "10.1.2.3/8" }},
		{"a network of IPv6", func(a *kmsg.CreateACLsRequestCreation) { a.Host = "2001:db8::/32" }},
		{"an impossible network", func(a *kmsg.CreateACLsRequestCreation) { a.Host = "10.0.0.0/33" }},
		{"no network", func(a *kmsg.CreateACLsRequestCreation) { a.Host = "a/b" }},
		{"an operation of another resource", func(a *kmsg.CreateACLsRequestCreation) { a.Operation = 12 }},
		{"an unknown resource", func(a *kmsg.CreateACLsRequestCreation) { a.ResourceType = 77 }},
		{"an unknown operation", func(a *kmsg.CreateACLsRequestCreation) { a.Operation = 77 }},
	} {
		r := kmsg.NewPtrCreateACLsRequest()
		bad := good
		x.change(&bad)
		r.Creations = append(r.Creations, good, bad)
		c.ask(x.label, 3, r)
	}
	c.grant(good, aclOf(meta.ACLTopic, meta.PrefixedPattern, "a", meta.OpAll, meta.Deny), aclOf(meta.ACLTopic, meta.LiteralPattern, "*", meta.OpRead, meta.Allow),
		aclOf(meta.ACLTopic, meta.PrefixedPattern, "ab", meta.OpWrite, meta.Allow), aclOf(meta.ACLGroup, meta.LiteralPattern, "a", meta.OpRead, meta.Allow))
	for _, x := range []struct {
		label              string
		resource, pattern  int8
		name, user, host   *string
		operation, permits int8
	}{
		{"everything", 1, 1, nil, nil, nil, 1, 1},
		{"topics", 2, 1, nil, nil, nil, 1, 1},
		{"a name", 2, 1, ptr("a"), nil, nil, 1, 1},
		{"a name, any resource", 1, 1, ptr("a"), nil, nil, 1, 1},
		{"what covers a name", 2, 2, ptr("abc"), nil, nil, 1, 1},
		{"a literal name", 2, 3, ptr("a"), nil, nil, 1, 1},
		{"the asterisk", 2, 3, ptr("*"), nil, nil, 1, 1},
		{"a prefix", 2, 4, ptr("a"), nil, nil, 1, 1},
		{"all prefixes", 2, 4, nil, nil, nil, 1, 1},
		{"a user", 1, 1, nil, ptr("User:poor"), nil, 1, 1},
		{"another user", 1, 1, nil, ptr("User:*"), nil, 1, 1},
		{"a host", 1, 1, nil, nil, ptr("*"), 1, 1},
		{"all operations", 1, 1, nil, nil, nil, 2, 1},
		{"denials", 1, 1, nil, nil, nil, 1, 2},
		{"an unknown resource", 77, 1, nil, nil, nil, 1, 1},
		{"an unknown operation", 1, 1, nil, nil, nil, 77, 1},
	} {
		r := kmsg.NewPtrDescribeACLsRequest()
		r.ResourceType = kmsg.ACLResourceType(x.resource)
		r.ResourcePatternType = kmsg.ACLResourcePatternType(x.pattern)
		r.ResourceName = x.name
		r.Principal = x.user
		r.Host = x.host
		r.Operation = kmsg.ACLOperation(x.operation)
		r.PermissionType = kmsg.ACLPermissionType(x.permits)
		c.ask(x.label, 3, r)
	}
	remove := kmsg.NewPtrDeleteACLsRequest()
	remove.Filters = []kmsg.DeleteACLsRequestFilter{
		{ResourceType: 2, ResourcePatternType: 2, ResourceName: ptr("ab"), Operation: 1, PermissionType: 1},
		{ResourceType: 2, ResourcePatternType: 3, ResourceName: ptr("a"), Operation: 1, PermissionType: 1},
		{ResourceType: 7, ResourcePatternType: 1, Operation: 1, PermissionType: 1},
	}
	c.ask("of several filters", 3, remove)
	c.ask("again", 3, remove)
}
