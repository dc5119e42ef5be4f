// Package capacity has the table of a broker's limits that fill up over time. The metrics, the
// check of health and the events of refusals take their names and texts from it, so a new limit
// needs only a row here and a reading in broker.View.Limits.
package capacity

import (
	"fmt"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/events"
)

// WarnPercent is the use of a limit from which health warns. deploy/alerts.yaml has it, too.
const WarnPercent = 80

// Limit is a row of the table.
type Limit struct {
	Name    string // in JSON and in the label of the metrics, so it must stay
	Subject string // the things that are limited, in the plural
	IsBytes bool   // the limit is one of memory, and otherwise a count
	Effect  string // what happens at the limit
	Remedy  string
}

const deleteGroups = "find the abandoned groups with millrace group list, and delete them with millrace group delete --match REGEX"

// The rows of the table.
var (
	Groups      = &Limit{"groups", "groups", true, "new groups are refused", deleteGroups}
	Offsets     = &Limit{"offsets", "committed offsets", true, "new groups are refused", deleteGroups}
	ShareStates = &Limit{"share_states", "share states", true, "share groups get no further partitions", deleteGroups}

	TransactionalIDs = &Limit{"transactional_ids", "transactional ids", true, "new transactional ids are refused",
		"find the application with millrace txn list, and make it reuse its ids; to remove unused ones sooner, " +
			"restart the brokers with a lower transactional.id.expiration.ms"}
	Producers = &Limit{"producers", "idempotent producers", false, "idle producers are forgotten, and new ones may be refused",
		"make applications reuse their producers, or forget idle ones sooner with millrace config set brokers producer.id.expiration.ms=MS"}
	Schemas = &Limit{"schemas", "schemas", true, "new schemas are refused",
		"find unused subjects with millrace schema list, and delete them with millrace schema delete SUBJECT --permanent"}
	OpenPartitions = &Limit{"open_partitions", "open partitions", false, "requests for further partitions are refused",
		"raise the limit of open files (ulimit -n) and vm.max_map_count and restart the broker, or add a broker and run millrace cluster rebalance"}
	Mappings = &Limit{"mappings", "file mappings", false, "requests for further partitions and segments are refused",
		"raise vm.max_map_count with sysctl, and restart the broker"}
)

// Table has all limits, in the order in which health names them.
var Table = []*Limit{Groups, Offsets, TransactionalIDs, Producers, ShareStates, Schemas, OpenPartitions, Mappings}

// ShareStatesFull is the message with which a share coordinator refuses a state. The group
// coordinator recognises it, also from a node of an earlier release, so it must stay.
const ShareStatesFull = "The states of share groups fill their memory on this broker. Delete share groups that are not in use."

// Amount returns n with the unit of the limit.
func (l *Limit) Amount(n int64) string {
	if l.IsBytes {
		return text.Size(n)
	}
	return text.Thousands(n)
}

// Refusal returns the event for a refusal at this limit. what is a text such as "a new group". The
// caller adds the object and the client.
func (l *Limit) Refusal(what string) events.Event {
	return events.Event{Kind: events.LimitReached, Cause: fmt.Sprintf("%s was refused at the limit of %s; %s", what, l.Subject, l.Remedy)}
}

// Use is the state of a limit on one broker. Nodes and commands exchange it as JSON, so the names
// of the fields must stay.
type Use struct {
	Name     string `json:"name"`
	Used     int64  `json:"used"`
	Capacity int64  `json:"capacity"`
	// Failover has the part of Used that each other broker would take over if this one failed.
	Failover map[int32]int64 `json:"failover,omitempty"`
}

// Use returns a state of the limit without a failover.
func (l *Limit) Use(used, capacity int64) Use {
	return Use{Name: l.Name, Used: used, Capacity: capacity}
}
