//go:build compat

package compat

import (
	"regexp"
	"slices"
	"sync"
	"testing"
)

// explanation is an intended difference between Kafka and Millrace.
type explanation struct {
	// regular expressions for the name of the conversation, and for the label and field of the
	// response; they must match completely
	in, at       string
	kafka, other string // regular expressions for the values of both sides; empty: any value
	why          string // a sentence for docs/compatibility.md

	matched int
}

type explanationTable []*explanation

// explanations lists every allowed difference with its reason. An entry that explains nothing fails
// the test. Each text is also an item in docs/compatibility.md, under the heading of its readers.
func explanations() explanationTable {
	return explanationTable{
		{at: `.*FinalizedFeatures\["(kraft|eligible\.leader\.replicas)\.version"\]`, kafka: none,
			why: "`kraft.version` and `eligible.leader.replicas.version` are always 1, because changes of voters and eligible leader replicas are always on."},
		{in: "consumer-life.", at: `.*does not report its partitions: Assignment.*`,
			why: "A member of a consumer group gets its assignment in each heartbeat until it has reported it."},
		{in: "consumer-static", at: `.*a joins twice: .*`,
			why: "A static member may repeat its join, for example after a lost response. Kafka responds with UNRELEASED_INSTANCE_ID, which ends the consumer."},
		{in: "consumer-offsets", at: `.*OffsetFetch v9, an old epoch: .*`,
			why: "A member may fetch offsets with an older epoch if it has held the partitions since then, as it may commit them."},
		{in: "consumer-topics", at: `.*with an expression: .*Epoch`, kafka: "7", other: "8",
			why: "A new regular expression raises the group epoch at once, and again when its topics are known."},
		{in: "handshake", at: `.*ApiKeys\[8[01]\]`, kafka: none,
			why: "AddRaftVoter and RemoveRaftVoter are always available. Kafka offers them only in a directory that was formatted for them."},
		{in: "brokerconfigs|listeners", at: `.*Configs\["advertised\.listeners"\]\.ReadOnly|.*, advertised: .*|on the new listener: brokers`,
			why: "`advertised.listeners` can be [changed at run time](listeners.md), and clients get metadata from a new listener. Kafka opens a new listener, but names no broker on it."},
		{in: "listeners", at: `.*, without effect: .*`, kafka: `0|null`,
			why: "A change of listeners that cannot take effect is refused, such as TLS without a key or a moved controller listener. Kafka stores it."},
		{in: "brokerconfigs|listeners", at: `.*(of broker '1', per broker|for all brokers|invalid: [a-z ]+): .*ErrorMessage`,
			why: "A refused change of listeners has its own error message."},
		{in: "boundaries", at: `BROKER (advertised\.listeners|ssl\.engine\.factory\.class): with |BROKER (metric\.reporters|remote\.log\..*(pool\.size|threads)): .*|` +
			`log\.(local\.)?retention\..*`, kafka: "42", other: "0",
			why: "Some harmless broker settings are accepted, such as any size of a thread pool of tiered storage, or a local retention above the retention."},
		{in: "boundaries", at: `BROKER (config\.providers|sasl\.|ssl\.).*|listener\.name\..*: all brokers`, kafka: "0", other: "42",
			why: "A security setting without an effect is refused at run time, and so is a listener's setting for all brokers."},
		{at: `.*Configs\["millrace\.[a-z.]+"\]`, kafka: none, why: "There are additional settings with the prefix `millrace.`."},
		{at: `.*Configs\["(node\.id|process\.roles|controller\.listener\.names)"\]\.ConfigSynonyms\[1\]`, kafka: none,
			why: "`node.id`, `process.roles` and `controller.listener.names` have defaults, so that a broker starts without a configuration."},
		{in: "brokerconfigs", at: `.*Configs\["broker\.session\.timeout\.ms"\]\..*`, kafka: `"9000"`, other: `"1000"`,
			why: "`broker.session.timeout.ms` is 1000 by default, so that a silent broker is fenced after one second."},
		{in: "brokerconfigs", at: `.*Configs\["follower\.fetch\.last\.tiered\.offset\.enable"\]\..*`, kafka: `"false"`, other: `"true"`,
			why: "`follower.fetch.last.tiered.offset.enable` is true by default, so that a new replica copies only the records that are not in the bucket."},
		{at: `.*\.Documentation`, why: "Settings have their own documentation texts, which describe the effect in Millrace."},
		{at: `.* Produce v.*\.ErrorMessage`, why: "A refused batch gets an error message with the reason. Kafka sends none in most cases."},
		{in: "metadata", at: `.*one to be made: Topics\["metadata\.auto\d?".*`,
			why: "A Metadata request that creates a topic gets its response when the topic exists. Kafka first responds with UNKNOWN_TOPIC_OR_PARTITION."},
		{at: `.* Fetch v.*\.(HighWatermark|LastStableOffset|LogStartOffset)`, kafka: `-1`, other: `\d+`,
			why: "A fetch with an offset out of range also gets the start and the end of the log."},
		{at: `.*(bad names|by no id|an isolation that is none|a codec that is none|compressed, it says|zstd, it says): .*(ErrorCode|LogStartOffset)`, kafka: `-1`,
			why: "Some invalid requests get a specific error, where Kafka responds with UNKNOWN_SERVER_ERROR."},
		{at: `.*(bad names|an isolation that is none): .*`,
			why: "Some invalid requests get a specific error, where Kafka responds with UNKNOWN_SERVER_ERROR."},
		{in: "create", at: `.*a line and a point at once: .*`,
			why: "One request cannot create two topics that differ only in `.` and `_`. Kafka allows it, and then mixes up their metrics."},
		{in: "share-members", at: `.*has lost the answer: Assignment.*|.*is far behind: ErrorMessage`,
			why: "A member of a share group that sends its previous epoch gets its assignment again. The message for an older epoch is shorter."},
		{in: "share-(records.|limits)", at: `.* DescribeShareGroupOffsets .*\.StartOffset`,
			why: "The start offset of a share partition is stored with the acknowledgement that moves it. Kafka stores it with the next one."},
		{in: "share-records.", at: `.*(closed session|lost connection): .*AcquiredRecords\[(9\]\.LastOffset|12\])`,
			why: "A share fetch joins neighbouring records that are delivered again into one range."},
		{in: "share-committed", at: `.*and their marker: .*(AcquiredRecords\[[45]\]|batch\[\d\])`,
			why: "The transaction markers are not delivered to share groups. With Kafka the client acknowledges them as gaps."},
		{in: "streams-life.", at: `.*: EndpointInformationEpoch|.*b joins: PartitionsByUserEndpoint(\[0\])?`,
			why: "The epoch of the endpoints in a streams group is a hash of them. Kafka's counter restarts after a failover and misses the first member."},
		{in: "streams-life.", at: `.*one member: .*\.NumPartitions`, kafka: "0",
			why: "A streams group shows the partition counts of its internal topics from its first heartbeat on. Kafka shows them after a later one."},
		{in: "streams-refusals", at: `.*: ErrorMessage`, other: `"(The topology is invalid: |Topology updates are not supported yet\. ).*`,
			why: "The messages about a refused topology name the topic or the remedy."},
		{in: "reassignments", at: `.*of nothing: ErrorMessage`, kafka: `""`, other: "null",
			why: "The response to an empty reassignment has a null message and not an empty one."},
		{in: "metadata", at: `.*one by id, one by name: Topics\["metadata\.b".*`, kafka: none,
			why: "A Metadata request may name some topics by id and others by name. Kafka then ignores the names."},
		{in: "lists", at: `.*\["lists\.stable"\(2\)\]`, other: none,
			why: "A group that is named twice in one DescribeGroups request is described once, so that a small request cannot cause a large response."},
		{in: "txn-(end|late|fenced)", at: `.*EndTxn v5.*ErrorCode`, kafka: "48", other: "90",
			why: "A commit that arrives after the timeout of its transaction gets PRODUCER_FENCED, as in later releases (KAFKA-20785). Kafka 4.4.0 responds with INVALID_TXN_STATE, which ends a thread of Kafka Streams."},
		{in: "txn-read", at: `.*\.AbortedTransactions\[.*`, other: none,
			why: "A fetch of committed records lists the aborted transactions of the records in the response. Kafka may list later ones, too."},
		{in: "fetch", at: `.*the same partition twice: .*`,
			why: "A fetch that names a partition twice gets two entries in its response. Kafka responds only to the last one."},
		{in: "sessions", at: `.*a session of nothing: SessionID`, kafka: "a session", other: "0", why: "A fetch session without partitions is not stored."},
		{in: "restart", at: `.*LeaderEpoch`, kafka: "[1-9]", other: "0", why: "The leader epoch of a single node stays the same after a restart."},
		{in: "restart", at: `.*all records: .*RecordBatches`, why: "The leader epoch of a single node stays the same after a restart."},
		{in: "offsets", at: `.*at -3: .*Partitions\[1\]\..*`, kafka: "0", other: "-1",
			why: "A record without a timestamp is not returned as the one with the largest timestamp."},
	}
}

// none is a regular expression for a value that one side does not have.
var none = regexp.QuoteMeta(nothing)

func (all explanationTable) cover(conversation string, d difference) bool {
	for _, e := range all {
		if whole(e.in, conversation) && whole(e.at, d.at) && whole(e.kafka, d.kafka) && whole(e.other, d.other) {
			e.matched++
			return true
		}
	}
	return false
}

// coverField reports whether an explanation names the field, with any values.
func (all explanationTable) coverField(conversation, at string) bool {
	return slices.ContainsFunc(all, func(e *explanation) bool { return whole(e.in, conversation) && whole(e.at, at) })
}

// checkUsed fails for each explanation that has matched no difference. It is for the stored answers
// only, because some differences from a live Kafka depend on its timing.
func (all explanationTable) checkUsed(t *testing.T) {
	t.Helper()
	for _, e := range all {
		if e.matched == 0 {
			t.Errorf("an explanation that explains nothing: %s %s (%s)", e.in, e.at, e.why)
		}
	}
}

var compiledForms sync.Map // *regexp.Regexp by its text; thousands of differences use each

func whole(form, s string) bool {
	if form == "" {
		return true
	}
	compiled, ok := compiledForms.Load(form)
	if !ok {
		compiled = regexp.MustCompile(`(?s)^(?:` + form + `)$`)
		compiledForms.Store(form, compiled)
	}
	return compiled.(*regexp.Regexp).MatchString(s)
}
