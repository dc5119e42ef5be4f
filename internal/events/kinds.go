package events

import "slices"

// Kind is the type of an event. Its text is in the log and in JSON, so it must stay.
type Kind string

// The kinds of events. The table kinds describes them.
const (
	Joined              Kind = "joined"
	Left                Kind = "left"
	Rejoined            Kind = "rejoined"
	SessionExpired      Kind = "session-expired"
	RebalanceTimedOut   Kind = "rebalance-timed-out"
	Replaced            Kind = "replaced"
	SubscriptionChanged Kind = "subscription-changed"
	MemberRefused       Kind = "member-refused"
	Rebalanced          Kind = "rebalanced"

	OffsetsExpired Kind = "offsets-expired"
	OffsetsDeleted Kind = "offsets-deleted"
	OffsetsMoved   Kind = "offsets-moved"
	GroupDeleted   Kind = "group-deleted"

	TopicCreated    Kind = "topic-created"
	TopicDeleted    Kind = "topic-deleted"
	PartitionsAdded Kind = "partitions-added"
	SettingChanged  Kind = "setting-changed"
	ACLChanged      Kind = "acl-changed"
	UserChanged     Kind = "user-changed"
	QuotaChanged    Kind = "quota-changed"
	Reassigned      Kind = "reassigned"
	Elected         Kind = "elected"
	ClusterChanged  Kind = "cluster-changed"
	LinkChanged     Kind = "link-changed"

	Retention      Kind = "retention"
	RecordsDeleted Kind = "records-deleted"

	BatchRefused        Kind = "batch-refused"
	TransactionTimedOut Kind = "transaction-timed-out"
	ProducerFenced      Kind = "producer-fenced"

	NodeFenced    Kind = "node-fenced"
	NodeDemoted   Kind = "node-demoted"
	NodeBack      Kind = "node-back"
	LeaderChanged Kind = "leader-changed"
	ISRChanged    Kind = "isr-changed"

	LimitReached Kind = "limit-reached"
)

// The subjects group the kinds. A filter accepts a subject in place of its kinds.
const (
	OfGroups         = "groups"
	OfOffsets        = "offsets"
	OfAdministration = "administration"
	OfRecords        = "records"
	OfProducers      = "producers"
	OfCluster        = "cluster"
	OfLimits         = "limits"
)

type kindInfo struct {
	kind    Kind
	subject string
	message string // message of the line in the log
}

var kinds = [...]kindInfo{
	{Joined, OfGroups, "a member has joined a group"},
	{Left, OfGroups, "a member has left a group"},
	{Rejoined, OfGroups, "a member has rejoined a group"},
	{SessionExpired, OfGroups, "the session of a member has expired"},
	{RebalanceTimedOut, OfGroups, "a member has missed the rebalance timeout"},
	{Replaced, OfGroups, "a static member was replaced"},
	{SubscriptionChanged, OfGroups, "the subscription of a group has changed"},
	{MemberRefused, OfGroups, "a group has refused a member"},
	{Rebalanced, OfGroups, "a group has rebalanced"},
	{OffsetsExpired, OfOffsets, "committed offsets have expired"},
	{OffsetsDeleted, OfOffsets, "committed offsets were deleted"},
	{OffsetsMoved, OfOffsets, "committed offsets were moved"},
	{GroupDeleted, OfOffsets, "a group was deleted"},
	{TopicCreated, OfAdministration, "a topic was created"},
	{TopicDeleted, OfAdministration, "a topic was deleted"},
	{PartitionsAdded, OfAdministration, "partitions were added to a topic"},
	{SettingChanged, OfAdministration, "a setting was changed"},
	{ACLChanged, OfAdministration, "an ACL was changed"},
	{UserChanged, OfAdministration, "the credentials of a user were changed"},
	{QuotaChanged, OfAdministration, "a quota was changed"},
	{Reassigned, OfAdministration, "a client has reassigned partitions"},
	{Elected, OfAdministration, "a client has requested leader elections"},
	{ClusterChanged, OfAdministration, "the nodes or features of the cluster were changed"},
	{LinkChanged, OfAdministration, "a cluster link or the state of its topic was changed"},
	{Retention, OfRecords, "retention has deleted records"},
	{RecordsDeleted, OfRecords, "a client has deleted records"},
	{BatchRefused, OfProducers, "a batch was refused"},
	{TransactionTimedOut, OfProducers, "a transaction has timed out"},
	{ProducerFenced, OfProducers, "a producer was fenced"},
	{NodeFenced, OfCluster, "a broker is out of service"},
	{NodeDemoted, OfCluster, "a broker was demoted"},
	{NodeBack, OfCluster, "a broker is in service"},
	{LeaderChanged, OfCluster, "partitions have changed their leader"},
	{ISRChanged, OfCluster, "the in-sync replicas of partitions have changed"},
	{LimitReached, OfLimits, "a request was refused at a limit"},
}

// info returns the zero value for the kind of a later release.
func (k Kind) info() kindInfo {
	for i := range kinds {
		if kinds[i].kind == k {
			return kinds[i]
		}
	}
	return kindInfo{}
}

// Subject returns the subject of the kind, such as OfGroups.
func (k Kind) Subject() string { return k.info().subject }

// isAudited reports whether each event of the kind gets its own line, however many there are.
func (k Kind) isAudited() bool {
	return k.Subject() == OfAdministration
}

// mostPerWindow returns the number of different events of the kind that are recorded in one window.
func (k Kind) mostPerWindow() int {
	if k.Subject() == OfRecords || k == OffsetsDeleted || k == GroupDeleted {
		return windowPerLoss
	}
	return windowPerKind
}

// WithTheirTopic is the cause of OffsetsDeleted after the deletion of a topic. Each group of the topic
// has such an event, so these must not displace the events that name a client.
const WithTheirTopic = "deleted with their topic"

// KindNames returns the values that Filter.Kinds accepts: each subject, followed by its kinds.
func KindNames() (names []string) {
	for _, k := range kinds {
		if !slices.Contains(names, k.subject) {
			names = append(names, k.subject)
		}
		names = append(names, string(k.kind))
	}
	return names
}
