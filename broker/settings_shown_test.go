package broker

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/testing/effort"
)

// observed lists broker settings with a value for the start, a value for run time if they may
// change then, and a func that reads the current value from the part of the node that uses it.
var observed = []struct {
	name, start, run string
	inForce          func(n *Node) any
}{
	{"broker.id", "7", "", func(n *Node) any { return n.id }},
	{"node.id", "7", "", func(n *Node) any { return n.image().Broker(n.id).ID }},
	{"connections.max.idle.ms", "70000", "", func(n *Node) any { return n.broker.listenOptions().IdleTimeout.Milliseconds() }},
	{"fetch.max.bytes", "2048", "", func(n *Node) any { return n.broker.limits.fetchMaxBytes }},
	{"log.cleaner.backoff.ms", "70", "80", func(n *Node) any { return n.broker.cleaner.Backoff().Milliseconds() }},
	{"log.cleaner.threads", "2", "3", func(n *Node) any {
		return n.config.Int64("log.cleaner.dedupe.buffer.size") / n.broker.cleaner.NextCleaning().KeyBytes
	}},
	{"log.cleaner.dedupe.buffer.size", "12582912", "25165824", func(n *Node) any {
		return n.broker.cleaner.NextCleaning().KeyBytes * n.config.Int64("log.cleaner.threads")
	}},
	{"log.cleaner.io.buffer.size", "120000", "240000", func(n *Node) any {
		return 2 * n.broker.cleaner.NextCleaning().IOBytes * n.config.Int("log.cleaner.threads")
	}},
	{"log.cleaner.io.buffer.load.factor", "0.5", "0.6", func(n *Node) any { return n.broker.cleaner.NextCleaning().LoadFactor }},
	{"offsets.commit.timeout.ms", "1234", "", func(n *Node) any { return n.broker.groupOptions().CommitMs }},
	{"offsets.load.buffer.size", "123456", "", func(n *Node) any { return n.broker.groupOptions().LoadBytes }},
	{"offsets.retention.check.interval.ms", "12345", "", func(n *Node) any { return n.broker.groupOptions().ExpireMs }},
	{"offsets.retention.minutes", "12", "", func(n *Node) any { return n.broker.groupOptions().Group.OffsetsRetentionMs / 60_000 }},
	{"group.consumer.max.size", "7", "", func(n *Node) any {
		return groupSettings(n.config, n.broker.appliedImage(), group.Consumer, "g").MaxSize
	}},
	{"group.share.max.size", "8", "", func(n *Node) any { return groupSettings(n.config, n.broker.appliedImage(), group.Share, "g").MaxSize }},
	{"share.coordinator.write.timeout.ms", "2345", "", func(n *Node) any { return n.broker.shareLogOptions().CommitMs }},
	{"share.coordinator.load.buffer.size", "234567", "", func(n *Node) any { return n.broker.shareLogOptions().LoadBytes }},
	{"share.coordinator.state.topic.compression.codec", "1", "", func(n *Node) any { return int(n.broker.shareLogOptions().Codec) }},
	{"group.streams.max.size", "9", "", func(n *Node) any { return groupSettings(n.config, n.broker.appliedImage(), group.Streams, "g").MaxSize }},
	{"queued.max.request.bytes", "33554432", "", func(n *Node) any { return n.broker.listenOptions().Budget }},
	{"socket.request.max.bytes", "3145728", "", func(n *Node) any { return n.broker.listenOptions().MaxFrame }},
	{"max.connection.creation.rate", "70", "80", func(n *Node) any { return n.broker.listenOptions().PerSecond("") }},
	{"listener.name.plaintext.max.connection.creation.rate", "60", "50", func(n *Node) any { return n.broker.listenOptions().PerSecond("PLAINTEXT") }},
	{"listener.name.plaintext.max.connections", "60", "50", func(n *Node) any { return n.broker.listenOptions().PerListener("PLAINTEXT") }},
	{"max.connections", "70", "80", func(n *Node) any { return n.broker.listenOptions().Connections() }},
}

// observedElsewhere lists the other settings, with the tests that change them and check the effect.
var observedElsewhere = map[string]string{
	"advertised.listeners":                                        "broker/TestMetadataAdvertisedAddress",
	"authorizer.class.name":                                       "broker/TestEachRequestNeedsItsRights",
	"auto.create.topics.enable":                                   "broker/TestAutoCreate",
	"controller.quota.window.num":                                 "broker/TestClientThatCreatesManyPartitionsIsRefused",
	"controller.quota.window.size.seconds":                        "broker/TestClientThatCreatesManyPartitionsIsRefused",
	"millrace.page.cache.bytes":                                   "broker/TestWhichBatchesBypassThePageCache",
	"telemetry.max.bytes":                                         "broker/TestPushAboveTheLimitIsRefusedAndTheClientGoesOn",
	"quota.window.num":                                            "broker/TestProducerOverItsQuotaIsNotReadForAWhile",
	"quota.window.size.seconds":                                   "broker/TestProducerOverItsQuotaIsNotReadForAWhile",
	"auto.leader.rebalance.enable":                                "internal/cluster/member/TestLeadershipReturns",
	"broker.rack":                                                 "broker/TestMetadataAdvertisedAddress",
	"broker.session.timeout.ms":                                   "internal/cluster/member/TestABrokerWithoutHeartbeatsIsFenced",
	"controller.listener.names":                                   "internal/config/TestVoters",
	"controller.quorum.auto.join.enable":                          "broker/TestNodesJoinTheVoters",
	"controller.quorum.bootstrap.servers":                         "broker/TestNodesComeAndGo",
	"controller.quorum.election.backoff.max.ms":                   "internal/cluster/member/TestOnlyExplicitElectionTimeoutsApply",
	"controller.quorum.election.timeout.ms":                       "internal/cluster/member/TestOnlyExplicitElectionTimeoutsApply",
	"controller.quorum.fetch.timeout.ms":                          "internal/cluster/member/TestOnlyExplicitElectionTimeoutsApply",
	"controller.quorum.voters":                                    "broker/TestAMinorityGivesUp",
	"cordoned.log.dirs":                                           "broker/TestCordonedBrokerGetsNoPartitions",
	"default.replication.factor":                                  "broker/TestCreateTopics",
	"delegation.token.expiry.check.interval.ms":                   "broker/TestExpiredDelegationTokensAreRemoved",
	"delegation.token.expiry.time.ms":                             "broker/TestSessionsEndWithTheirDelegationToken",
	"delegation.token.max.lifetime.ms":                            "broker/TestSessionsEndWithTheirDelegationToken",
	"delegation.token.secret.key":                                 "broker/TestDelegationTokensInACluster",
	"inter.broker.listener.name":                                  "test/e2e/TestNodesLogInWithSCRAM",
	"sasl.mechanism.inter.broker.protocol":                        "test/e2e/TestNodesLogInWithSCRAM",
	"security.inter.broker.protocol":                              "internal/config/TestWhatAsksForProtectionIsRefusedOrNamed",
	"delete.topic.enable":                                         "broker/TestDeleteTopics",
	"group.initial.rebalance.delay.ms":                            "broker/TestAJoinThatWaits",
	"group.max.session.timeout.ms":                                "broker/TestGroupSettings",
	"group.max.size":                                              "broker/TestGroupSettings",
	"group.min.session.timeout.ms":                                "broker/TestGroupSettings",
	"initial.broker.registration.timeout.ms":                      "broker/TestAMinorityGivesUp",
	"leader.imbalance.check.interval.seconds":                     "test/e2e/TestLeadershipReturnsAfterRestarts",
	"listener.security.protocol.map":                              "internal/config/TestListeners",
	"listeners":                                                   "internal/config/TestListeners",
	"log.cleaner.enable":                                          "internal/node/upkeep/TestADisabledCleanerLooksAtNoLog",
	"log.cleaner.io.max.bytes.per.second":                         "broker/TestThrottledCleaningEndsWithTheNode",
	"log.dir":                                                     "broker/TestDirectoriesAreThoseOfTheSettings",
	"log.dirs":                                                    "broker/TestDirectoriesAreThoseOfTheSettings",
	"log.initial.task.delay.ms":                                   "broker/TestRetentionBeginsAfterItsInitialDelay",
	"log.retention.check.interval.ms":                             "test/compat/TestPictureRetention",
	"max.connections.per.ip":                                      "broker/TestAlterConfigsMaxConnections",
	"max.connections.per.ip.overrides":                            "broker/TestAlterConfigsMaxConnections",
	"max.incremental.fetch.session.cache.slots":                   "broker/TestFetchWithoutAFreeSessionSlot",
	"max.request.partition.size.limit":                            "broker/TestDescribeTopicPartitions",
	"metadata.log.dir":                                            "broker/TestDirectoriesAreThoseOfTheSettings",
	"millrace.admin.listener":                                     "internal/config/TestAdminListener",
	"millrace.admin.pprof":                                        "internal/config/TestAdminListener",
	"millrace.allow.insecure":                                     "internal/config/TestListeners",
	"millrace.console":                                            "internal/web/console/TestConsoleIsOffBeyondLoopback",
	"millrace.console.hosts":                                      "internal/web/console/TestOtherSitesReadAndChangeNothing",
	"millrace.schemas.listener":                                   "internal/config/TestSchemasListener",
	"millrace.schemas.old.clients":                                "test/e2e/TestOldJavaClientsGetOnlyTheFieldsThatTheyKnow",
	"millrace.schemas.validate.new.schemas":                       "test/e2e/TestSchemasOfDebeziumNeedValidateNewSchemasFalse",
	"millrace.schemas.hosts":                                      "broker/TestBrowsersCannotUseTheRegistry",
	"millrace.schemas.compatibility":                              "broker/TestRegistryOnOneNode",
	"millrace.unknown.config":                                     "internal/config/TestUnknownSettingsCanBeWarnedOf",
	"num.partitions":                                              "broker/TestAutoCreate",
	"offset.metadata.max.bytes":                                   "broker/TestGroupSettings",
	"offsets.topic.compression.codec":                             "broker/TestGroupSettings",
	"offsets.topic.num.partitions":                                "broker/TestFindCoordinator",
	"offsets.topic.segment.bytes":                                 "broker/TestFindCoordinator",
	"process.roles":                                               "broker/TestNodesComeAndGo",
	"producer.id.expiration.ms":                                   "broker/TestAlterConfigsProducerExpiry",
	"config.providers":                                            "internal/config/TestValuesComeFromProviders",
	"connection.failed.authentication.delay.ms":                   "broker/TestFailedLoginsAreDelayed",
	"connections.max.reauth.ms":                                   "broker/TestSessionsEnd",
	"millrace.controller.allow.plaintext":                         "test/e2e/TestAPlaintextClusterIsSecuredWithoutAStop",
	"millrace.slow.request.ms":                                    "broker/TestTheLimitOfSlowRequestsIsASetting",
	"millrace.demotion.enable":                                    "test/e2e/TestAHangingFollowerIsDemotedAndRecalled",
	"millrace.disk.kind":                                          "broker/TestASettingPinsTheKindOfTheDisks",
	"millrace.first.users.file":                                   "broker/TestFirstUsersAreCreatedOnce",
	"millrace.link.dir":                                           "test/e2e/TestALinkLogsInWithTLSAndSCRAM",
	"millrace.rescue":                                             "test/e2e/TestRescueLetsTheAdministratorIn",
	"millrace.quorum.trust.copy":                                  "test/e2e/TestATrustedCopyFormsAMajority",
	"millrace.read.validation":                                    "broker/TestOneNodeServesNoDamagedBatch",
	"sasl.enabled.mechanisms":                                     "broker/TestTokensLogIn",
	"group.consumer.assignors":                                    "broker/TestSettingsOfConsumerGroups",
	"group.consumer.migration.policy":                             "broker/TestSettingsOfConsumerGroups",
	"group.coordinator.rebalance.protocols":                       "broker/TestConsumerGroupsCanBeTurnedOff",
	"errors.deadletterqueue.auto.create.topics.enable":            "broker/TestDeadLettersNeedThePermissionOfTheirTopic",
	"errors.deadletterqueue.topic.name.prefix":                    "broker/TestDeadLettersNeedThePermissionOfTheirTopic",
	"group.share.max.share.sessions":                              "broker/TestShareSessionsAreLimited",
	"share.coordinator.state.topic.min.isr":                       "broker/TestTopicOfShareStates",
	"share.coordinator.state.topic.num.partitions":                "broker/TestTopicOfShareStates",
	"share.coordinator.state.topic.replication.factor":            "broker/TestTopicOfShareStates",
	"share.coordinator.state.topic.segment.bytes":                 "broker/TestTopicOfShareStates",
	"follower.fetch.last.tiered.offset.enable":                    "broker/TestANewReplicaCopiesOnlyTheTailIfTheSettingSaysSo",
	"millrace.bucket":                                             "broker/TestANodeWithoutItsBucketRefusesToStart",
	"millrace.bucket.cache.bytes":                                 "broker/TestAFullCacheWaitsForItsReaders",
	"millrace.bucket.addressing":                                  "broker/TestSettingsOfTheBucketReachItsServer",
	"millrace.bucket.encryption":                                  "broker/TestSettingsOfTheBucketReachItsServer",
	"millrace.bucket.checksum":                                    "broker/TestSettingsOfTheBucketReachItsServer",
	"millrace.bucket.credentials":                                 "broker/TestSettingsOfTheBucketReachItsServer",
	"millrace.bucket.delete.delay.ms":                             "broker/TestObjectsAreDeletedAfterTheirDelay",
	"millrace.bucket.endpoint":                                    "broker/TestSettingsOfTheBucketReachItsServer",
	"millrace.bucket.region":                                      "broker/TestSettingsOfTheBucketReachItsServer",
	"remote.fetch.max.wait.ms":                                    "broker/TestRequestsWaitForTheBucketAsLongAsTheSettingsSay",
	"remote.list.offsets.request.timeout.ms":                      "broker/TestRequestsWaitForTheBucketAsLongAsTheSettingsSay",
	"remote.log.manager.copy.max.bytes.per.second":                "broker/TestTransfersKeepToTheirRates",
	"remote.log.manager.fetch.max.bytes.per.second":               "broker/TestTransfersKeepToTheirRates",
	"remote.log.storage.system.enable":                            "internal/config/TestKafkasSwitchFollowsTheBucket",
	"sasl.kerberos.min.time.before.relogin":                       "internal/config/TestTheLeastTimeBetweenKerberosLogins",
	"sasl.kerberos.principal.to.local.rules":                      "broker/TestKerberosLogins",
	"sasl.kerberos.service.name":                                  "internal/config/TestKerberosSettings",
	"millrace.dns.cache.ms":                                       "test/e2e/TestTheWaitForDNSNeedsAName",
	"sasl.jaas.config":                                            "broker/TestUsersOfPlainChangeAtRunTime",
	"sasl.mechanism.controller.protocol":                          "internal/config/TestNodesLogInWithTheirOwnJAASLine",
	"sasl.oauthbearer.client.credentials.client.id":               "test/e2e/TestNodesLogInWithOAuth",
	"sasl.oauthbearer.client.credentials.client.secret":           "test/e2e/TestNodesLogInWithOAuth",
	"sasl.oauthbearer.scope":                                      "test/e2e/TestNodesLogInWithOAuth",
	"sasl.oauthbearer.token.endpoint.url":                         "test/e2e/TestNodesLogInWithOAuth",
	"sasl.oauthbearer.expected.audience":                          "broker/TestTokensLogIn",
	"sasl.oauthbearer.expected.issuer":                            "broker/TestTokensLogIn",
	"sasl.oauthbearer.jwks.endpoint.url":                          "broker/TestTokensLogIn",
	"sasl.server.callback.handler.class":                          "broker/TestLoginSettingsThatAreRefused",
	"ssl.cipher.suites":                                           "internal/security/certs/TestSettingsDecideTheHandshake",
	"ssl.client.auth":                                             "broker/TestAClientCertificateNamesThePrincipal",
	"ssl.enabled.protocols":                                       "internal/security/certs/TestSettingsDecideTheHandshake",
	"ssl.endpoint.identification.algorithm":                       "internal/security/certs/TestSettingsDecideTheHandshake",
	"ssl.key.password":                                            "internal/security/certs/TestPrivateKeysAreReadFromEveryKindOfStore",
	"ssl.keystore.location":                                       "broker/TestNewCertificatesNeedNoRestart",
	"ssl.principal.mapping.rules":                                 "broker/TestAClientCertificateNamesThePrincipal",
	"ssl.truststore.location":                                     "internal/node/login/TestOnlySuperUsersConnectAsNodes",
	"transaction.abort.timed.out.transaction.cleanup.interval.ms": "broker/TestAProducerThatEndsBeforeItsTransaction",
	"transaction.partition.verification.enable":                   "broker/TestProduceInATransactionWithoutVerification",
	"transaction.state.log.min.isr":                               "test/e2e/TestTransactionCoordinatorKilledBeforeTheMarkers",
	"transaction.state.log.num.partitions":                        "broker/TestTopicOfTransactions",
	"transaction.state.log.replication.factor":                    "test/e2e/TestTransactionCoordinatorKilledBeforeTheMarkers",
	"transaction.state.log.segment.bytes":                         "broker/TestTopicOfTransactions",
}

// notObserved lists settings whose effect no test checks, with the reason.
var notObserved = map[string]string{
	"millrace.drain.timeout.ms":                                  "it bounds a stop that hangs, which takes a client that hangs for a minute",
	"millrace.metrics.cardinality.limit":                         "the console takes it from the command, and has its own tests of the limit",
	"offsets.topic.replication.factor":                           "it needs three brokers; the tests of clusters run with it",
	"replica.lag.time.max.ms":                                    "it needs a follower that stops; the simulation of replication runs with it",
	"replica.selector.class":                                     "it needs three brokers in racks; the tests of reads in a cluster run with it",
	"add.partitions.to.txn.retry.backoff.max.ms":                 "no test changes it yet on a running broker",
	"add.partitions.to.txn.retry.backoff.ms":                     "no test changes it yet on a running broker",
	"millrace.oauthbearer.allow.unsigned":                        "no test changes it yet on a running broker",
	"sasl.oauthbearer.allow.unverified.audience":                 "no test changes it yet on a running broker",
	"sasl.oauthbearer.allow.unverified.issuer":                   "no test changes it yet on a running broker",
	"sasl.oauthbearer.clock.skew.seconds":                        "no test changes it yet on a running broker",
	"sasl.oauthbearer.jwks.endpoint.refresh.ms":                  "no test changes it yet on a running broker",
	"sasl.oauthbearer.sub.claim.name":                            "no test changes it yet on a running broker",
	"sasl.server.max.receive.size":                               "no test changes it yet on a running broker",
	"share.coordinator.snapshot.update.records.per.snapshot":     "no test changes it yet on a running broker",
	"ssl.allow.dn.changes":                                       "no test changes it yet on a running broker",
	"ssl.allow.san.changes":                                      "no test changes it yet on a running broker",
	"ssl.keystore.certificate.chain":                             "no test changes it yet on a running broker",
	"ssl.keystore.key":                                           "no test changes it yet on a running broker",
	"ssl.keystore.password":                                      "no test changes it yet on a running broker",
	"ssl.keystore.type":                                          "no test changes it yet on a running broker",
	"ssl.truststore.certificates":                                "no test changes it yet on a running broker",
	"ssl.truststore.password":                                    "no test changes it yet on a running broker",
	"ssl.truststore.type":                                        "no test changes it yet on a running broker",
	"transaction.max.timeout.ms":                                 "no test changes it yet on a running broker",
	"transaction.remove.expired.transaction.cleanup.interval.ms": "no test changes it yet on a running broker",
	"transaction.state.log.load.buffer.size":                     "no test changes it yet on a running broker",
	"transactional.id.expiration.ms":                             "no test changes it yet on a running broker",
}

// DescribeConfigs shows the settings that are in force, after the start and after a change at run
// time. A new setting needs an entry in one of the lists. Settings that are only the default of a
// topic setting are tested in package config.
func TestSettingsThatAreShownAreInForce(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	listed := map[string]bool{}
	var start []string
	for _, o := range observed {
		listed[o.name] = true
		start = append(start, o.name+"="+o.start)
	}
	var a *adminNode
	check := func(name, want string, inForce func(n *Node) any) {
		t.Helper()
		shown, _, _ := strings.Cut(a.setting(ofBroker, fmt.Sprint(a.id), name), "@")
		if got := fmt.Sprint(inForce(a.Node)); got != shown || (want != "" && got != want) {
			t.Errorf("%s=%s: shown as %s, in force is %s", name, want, shown, got)
		}
	}
	a = startAdminNode(t)
	for _, o := range observed {
		// The first leaves it to the node by default, and the others have no default.
		if o.name != "queued.max.request.bytes" && !strings.HasPrefix(o.name, "listener.name.") {
			check(o.name, "", o.inForce)
		}
	}
	a = startAdminNode(t, start...)
	for _, o := range observed {
		check(o.name, o.start, o.inForce)
	}
	for _, o := range observed {
		if o.run != "" {
			a.mustAlter(ofBroker, "7", o.name+"="+o.run)
			check(o.name, o.run, o.inForce)
		}
	}

	tests := allTests(t)
	for name, test := range observedElsewhere {
		listed[name] = true
		if !bytes.Contains(tests[filepath.Dir(test)], []byte("\nfunc "+filepath.Base(test)+"(")) {
			t.Errorf("%s: there is no test %s", name, test)
		}
	}
	for name := range notObserved {
		listed[name] = true
	}
	// Package config tests the defaults and the limits of the settings of groups.
	for _, e := range config.GroupOf(a.config, nil).Describe() {
		kind, rest, _ := strings.Cut(e.Name, ".")
		listed["group."+e.Name] = true
		listed["group."+kind+".min."+rest] = true
		listed["group."+kind+".max."+strings.TrimPrefix(rest, "num.")] = true
	}
	for _, s := range config.Broker {
		if needed := s.Support == config.Honoured && s.Topic == ""; needed != listed[s.Name] {
			t.Errorf("%s: has an effect of its own: %t, listed: %t", s.Name, needed, listed[s.Name])
		}
	}
}

// allTests returns the text of the test files, by the folder of their package.
func allTests(t *testing.T) map[string][]byte {
	all := map[string][]byte{}
	for _, dir := range []string{"broker", "internal/config", "internal/security/certs", "internal/cluster/member", "internal/node/login", "internal/node/upkeep",
		"internal/web/console", "test/e2e", "test/compat"} {
		files, err := filepath.Glob(filepath.Join("..", dir, "*_test.go"))
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			all[dir] = append(all[dir], text...)
		}
	}
	return all
}

func TestDirectoriesAreThoseOfTheSettings(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	for _, setting := range []string{"log.dir", "log.dirs"} {
		data, metadata := t.TempDir(), t.TempDir()
		n := tryStart(t, Options{}, "log.dirs=", setting+"="+data, "metadata.log.dir="+metadata)
		id := createTopic(t, n, "t", 1)
		if r := dial(t, n).produce(produceRequest(9, -1, "t", id, 0, batchOf(t, 0, "x"))); r.ErrorCode != 0 {
			t.Fatal(r.ErrorCode)
		}
		for _, path := range []string{filepath.Join(data, "t-0"), filepath.Join(metadata, "__cluster_metadata-0")} {
			if _, err := os.Stat(path); err != nil {
				t.Errorf("%s: %v", setting, err)
			}
		}
	}
}

// Checks the limits of requests and connections from the side of a client.
func TestRequestsAndConnectionsKeepToTheSettings(t *testing.T) {
	t.Parallel()
	n := startNode(t, "socket.request.max.bytes=5000", "connections.max.idle.ms=100")
	c := dial(t, n)
	c.write(binary.BigEndian.AppendUint32(nil, 5001))
	c.mustClose()
	begin := time.Now()
	dial(t, n).mustClose()
	if idle := time.Since(begin); idle < 90*time.Millisecond {
		t.Errorf("closed after %v without a request, want 100 ms", idle)
	}
}
