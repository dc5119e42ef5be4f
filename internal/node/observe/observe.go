// Package observe collects the state of a running cluster for people: slow requests, latency,
// traffic, and the lag of groups in time. `millrace cluster slow`, `millrace top` and `millrace
// group lag` show it.
//
// Each node describes itself in a Report. Gather asks all nodes and merges their reports, so any
// node can show the whole cluster. It leaves out the parts that the user may not see. Commands
// reach Gather through the request in request.go.
package observe

import (
	"encoding/json"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/capacity"
	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/internal/metric"
	"github.com/millrace/millrace/internal/node/diagnosis"
	"github.com/millrace/millrace/internal/recorder"
)

// Query selects the parts of a Report. Nodes and commands exchange queries and reports as JSON, so
// the names of the fields must stay.
type Query struct {
	Nodes   bool `json:"nodes,omitempty"`
	Topics  bool `json:"topics,omitempty"`
	Clients bool `json:"clients,omitempty"`
	Slow    bool `json:"slow,omitempty"` // slow requests and pauses
	Latency bool `json:"latency,omitempty"`
	Groups  bool `json:"groups,omitempty"`
	Buckets bool `json:"buckets,omitempty"`
	// Directories adds the log directories to Nodes.
	Directories bool `json:"directories,omitempty"`
	// ProbeDisks makes each node measure the fsync latency of its log directories, for Node.Fsyncs.
	ProbeDisks bool `json:"probe_disks,omitempty"`
	// Telemetry asks for the metrics that clients push, beside the time of the brokers.
	Telemetry bool `json:"telemetry,omitempty"`
	// CheckBuckets makes each node with Buckets send a request to its bucket first.
	CheckBuckets bool `json:"check_buckets,omitempty"`
	// Scrub makes each node begin a check of all its records first.
	Scrub *ScrubOrder `json:"scrub,omitempty"`
	// Demote is an order for the controller. The report then has only its result.
	Demote *DemotionOrder `json:"demote,omitempty"`
	// Events asks for the events that match a filter.
	Events *events.Filter `json:"events,omitempty"`

	// Since limits slow requests, pauses, latency and the history of lags. 0: the last hour.
	Since time.Duration `json:"since_ns,omitempty"`
	// WithMembers leaves out the groups without members. Releases up to 0.10.0 ignore it.
	WithMembers bool `json:"with_members,omitempty"`
	// SkipIdle lets a node with many offsets leave out idle groups; see Report.IdleGroups. Commands of
	// releases up to 0.10.0 do not send it, because they rely on a report of all groups.
	SkipIdle bool `json:"skip_idle,omitempty"`
	// GroupNames limits the groups. Empty: all groups.
	GroupNames []string `json:"group_names,omitempty"`
	Ages       bool     `json:"ages,omitempty"`    // find the age of the oldest unread records
	History    bool     `json:"history,omitempty"` // add the history of each lag
	// Records asks one node for the timestamps of the first records at or after these offsets.
	// Gather ignores it.
	Records []Record `json:"records,omitempty"`
}

// Select removes the groups that the query does not ask for.
func (q *Query) Select(groups []Group) []Group {
	names := slices.Sorted(slices.Values(q.GroupNames))
	return slices.DeleteFunc(groups, func(g Group) bool {
		_, named := slices.BinarySearch(names, g.Name)
		return (!named && len(names) > 0) || (q.WithMembers && g.Members == 0)
	})
}

// Report is the state of one node, or of the cluster.
type Report struct {
	At time.Time `json:"at"`
	// Silent has the brokers that are down or have not responded in time. Their part is missing.
	Silent []int32 `json:"silent,omitempty"`
	// Controllers has the nodes with only the controller role, for Query.Nodes. They are not asked.
	Controllers []int32 `json:"controllers,omitempty"`
	// Upgrading reports that the cluster has nodes of an earlier release, so only one node was
	// asked.
	Upgrading bool `json:"upgrading,omitempty"`
	// Restricted reports that the user may not describe the cluster. The report then has no nodes,
	// latency or pauses, and only the requests and clients of that user.
	Restricted bool `json:"restricted,omitempty"`
	// ScrubDenied reports that Query.Scrub had no effect, because the user may not alter the cluster.
	ScrubDenied bool `json:"scrub_denied,omitempty"`
	// Demoted is the result of Query.Demote. Releases up to 0.4.0 leave it out.
	Demoted *DemotionResult `json:"demoted,omitempty"`
	// GroupsHidden reports that the report lacks a group with members, which the user may not describe.
	GroupsHidden bool `json:"groups_hidden,omitempty"`

	Nodes   []Node           `json:"nodes,omitempty"`   // nodes, sorted by ID
	Topics  []Topic          `json:"topics,omitempty"`  // topics, sorted by name
	Clients []Client         `json:"clients,omitempty"` // clients, sorted by ID
	Slow    []recorder.Slow  `json:"slow,omitempty"`    // slow requests, the slowest first
	Pauses  []recorder.Pause `json:"pauses,omitempty"`  // pauses, the longest first
	Latency []recorder.Step  `json:"latency,omitempty"` // steps, the oldest first; see recorder.Series
	Groups  []Group          `json:"groups,omitempty"`  // groups, sorted by name
	Records []Record         `json:"records,omitempty"` // the requested records that were found
	Buckets []Bucket         `json:"buckets,omitempty"` // buckets, sorted by node
	// Saturated has the disks that are at their limit, for Query.Slow, sorted by node.
	Saturated []SaturatedDisk `json:"saturated,omitempty"`
	// GroupsMissing reports that a coordinator is loading, or has more offsets than a report takes.
	GroupsMissing bool `json:"groups_missing,omitempty"`
	// IdleGroups counts the groups that Groups lacks because they have been idle for the longest time.
	// A query with their names returns them.
	IdleGroups int `json:"idle_groups,omitempty"`
	// Events is set for Query.Events. Releases up to 0.9.0 leave it out, also when they collect the
	// reports of later ones.
	Events *Events `json:"events,omitempty"`

	// The report of a node has its verdict.Part if a subscription to the metrics of clients exists.
	// The report of the cluster has Subscribed and the rows that are made from all parts, the
	// slowest first.
	TelemetryParts []json.RawMessage `json:"telemetry_parts,omitempty"`
	Subscribed     bool              `json:"subscribed,omitempty"`
	Telemetry      []diagnosis.Row   `json:"telemetry,omitempty"`
}

// Traffic counts the records of clients since the start of a broker.
type Traffic struct {
	BytesIn   int64 `json:"bytes_in"`
	BytesOut  int64 `json:"bytes_out"`
	RecordsIn int64 `json:"records_in"`
}

// Node is one broker. Its counters begin at its start. Between turns two reports into rates.
type Node struct {
	ID         int32         `json:"id"`
	Address    string        `json:"address"`
	Controller bool          `json:"controller"`
	Uptime     time.Duration `json:"uptime_ns"`
	Busy       time.Duration `json:"busy_ns"` // mean of the event loops
	Traffic
	Connections     int64 `json:"connections"`
	Leaders         int   `json:"leaders"`
	Replicas        int   `json:"replicas"`
	UnderReplicated int   `json:"under_replicated"`
	Offline         int   `json:"offline"`   // partitions without a leader; one broker counts them
	DiskFree        int64 `json:"disk_free"` // bytes in the fullest log directory; -1: unknown
	DiskSize        int64 `json:"disk_size"`
	// Directories is set for Query.Directories. Releases up to 0.3.0 leave it out.
	Directories []Directory `json:"directories,omitempty"`
	// ListenerFailure is the reason why the listeners that were set at run time are not in force.
	ListenerFailure string `json:"listener_failure,omitempty"`
	// Refusals has the reasons for which the machine has made requests fail in the last minute.
	Refusals []Refusal `json:"refusals,omitempty"`
	// Limits has the limits that fill up over time. Releases up to 0.10.0 leave it out, also when they
	// collect the reports of later ones.
	Limits []capacity.Use `json:"limits,omitempty"`
	// FailedKeytabs has the listeners whose keytab cannot be used.
	FailedKeytabs []string `json:"failed_keytabs,omitempty"`
	// Scrub is nil in releases up to 0.4.0.
	Scrub *Scrub `json:"scrub,omitempty"`
	// Compaction is nil in releases up to 0.9.0.
	Compaction *Compaction `json:"compaction,omitempty"`
	// Rebalancing has the groups that keep rebalancing. Releases up to 0.9.0 leave it out.
	Rebalancing []RebalancingGroup `json:"rebalancing,omitempty"`
	// Demotions has the demoted nodes in the metadata of this node, which ends at MetadataOffset.
	Demotions      []Demotion `json:"demotions,omitempty"`
	MetadataOffset int64      `json:"metadata_offset,omitempty"`
	// DemotionLagMs says how far this node is behind its leaders, from its demotion until it is back in
	// the ISRs. Releases up to 0.5.0 leave it out.
	DemotionLagMs int64 `json:"demotion_lag_ms,omitempty"`
	// BrokenPaths has the broken network paths that this node has found, or has heard of as a voter.
	BrokenPaths []Path `json:"broken_paths,omitempty"`
	// Truncations has records of this node that their leaders lack, until an operator accepts the loss.
	Truncations []Truncation `json:"truncations,omitempty"`
	// Unsendable has the logs that this node cannot send to a follower. Releases up to 0.10.0 leave it out.
	Unsendable []Unsendable `json:"unsendable,omitempty"`
	// Unconfirmed has the replicas that may have lost committed records in a crash, and lead only with
	// a second witness. Their partitions are offline.
	Unconfirmed []Replica `json:"unconfirmed,omitempty"`
	// Elections says why partitions with a replica on this node have no leader, or why that replica
	// does not follow its leader yet. Releases up to 0.8.0 leave it out.
	Elections []Election `json:"elections,omitempty"`
	// ShortLogs has the replicas of partitions without a leader that know that they have lost
	// records. Releases up to 0.9.0 leave it out.
	ShortLogs []Replica `json:"short_logs,omitempty"`
	// Level is the level of the cluster in the metadata of this node. Releases up to 0.7.0 leave it out.
	Level int16 `json:"level,omitempty"`
	// Clocks has the nodes whose clocks this one knows to be wrong, possibly itself.
	Clocks []Clock `json:"clocks,omitempty"`
	// Links has the cluster links. Releases up to 0.5.0 leave it out.
	Links []Link `json:"links,omitempty"`
	// Releases up to 0.6.0 leave Load and Fsyncs out, also when they collect the reports of later ones.
	Load   *Load      `json:"load,omitempty"`
	Fsyncs []DiskSync `json:"fsyncs,omitempty"` // for Query.ProbeDisks
	// OldClients has the clients of the last hour. Releases up to 0.6.0 leave it out.
	OldClients []OldClient `json:"old_clients,omitempty"`
	// Produce and Fetch have the times of requests, without the wait of a fetch for records.
	Produce metric.Counts `json:"produce"`
	Fetch   metric.Counts `json:"fetch"`
}

// Clock is a wall clock that its node does not trust.
type Clock = struct {
	Node    int32 `json:"node"`
	Jumped  bool  `json:"jumped,omitempty"` // The clock has jumped. Otherwise it disagrees with other nodes.
	AheadMs int64 `json:"ahead_ms"`         // This is the size of the jump, or the difference.
}

// Topic is the part of a topic that is on one broker. A report of the cluster has one for each
// broker with a replica.
type Topic struct {
	Name string `json:"name"`
	Node int32  `json:"node"`
	Traffic
	Leaders int   `json:"leaders"`
	Size    int64 `json:"size"` // bytes of the replicas on this broker
}

// Client is one open connection that has written or read records.
type Client struct {
	Node       int32  `json:"node"`
	Connection uint64 `json:"connection"` // unique for one start of the node
	ID         string `json:"id"`         // see ShortClientID
	Principal  string `json:"principal"`
	Address    string `json:"address"`
	BytesIn    int64  `json:"bytes_in"`  // bytes of produce requests
	BytesOut   int64  `json:"bytes_out"` // bytes of fetch responses
	// Writes and Reads have up to four topics of recent requests.
	Writes []string `json:"writes,omitempty"`
	Reads  []string `json:"reads,omitempty"`
}

// ShortClientID returns the part of a client.id that reports have. It splits no character.
func ShortClientID(id string) string {
	const longest = 64
	if len(id) <= longest {
		return id
	}
	end := longest
	for end > longest-(utf8.UTFMax-1) && !utf8.RuneStart(id[end]) {
		end--
	}
	return id[:end]
}

// Record is a place in a partition. Timestamp is that of the first record there, in ms since 1970.
// It is NoRecord if only markers and aborted records follow.
type Record struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	Timestamp int64  `json:"timestamp,omitempty"`
}

// NoRecord is the Timestamp of a place behind the last record.
const NoRecord = -1

// Group is a group with committed offsets.
type Group struct {
	Name    string       `json:"name"`
	State   string       `json:"state"`
	Members int          `json:"members"`
	Topics  []GroupTopic `json:"topics,omitempty"`
}

// GroupTopic is the progress of a group in one topic.
type GroupTopic struct {
	Topic      string      `json:"topic"`
	Partitions []Committed `json:"partitions"`
	// Recent covers the last 30 seconds and Longer the last 5 minutes, as far as they are known.
	Recent  Flow       `json:"recent"`
	Longer  Flow       `json:"longer"`
	History []LagPoint `json:"history,omitempty"` // points, the oldest first
}

// Committed is the progress of a group in one partition.
type Committed struct {
	Partition int32 `json:"partition"`
	Offset    int64 `json:"offset"` // committed offset; at most the end of the partition
	Lag       int64 `json:"lag"`    // records; -1: unknown
	// Age is the age of the oldest unread record. It is 0 without one, and -1 if it is unknown.
	// Markers and aborted records count in Lag, but not here.
	Age time.Duration `json:"age_ns"`
	// Done is the number of records that a share group has finished behind its start offset.
	// Offset includes them, so the oldest unread record is at Offset - Done.
	Done int64 `json:"done,omitempty"`
}

// Flow has the rates of a group, in records per second.
type Flow struct {
	In   float64       `json:"in"`      // rate of writes to the partitions
	Out  float64       `json:"out"`     // rate of commits by the group
	Over time.Duration `json:"over_ns"` // time of the measurement; 0: the rates are unknown
}

// LagPoint is the lag of a group at one time.
type LagPoint struct {
	At  int64 `json:"at"` // ms since 1970
	Lag int64 `json:"lag"`
}

// Path says that the broker From cannot reach the node To.
type Path struct {
	From int32 `json:"from"`
	To   int32 `json:"to"`
}
