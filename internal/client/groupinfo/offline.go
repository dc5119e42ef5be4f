package groupinfo

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
)

// offlineGroupPartitions returns the number of partitions of __consumer_offsets without a leader.
// No broker lists their groups. The number is 0 if the user may not describe the topic.
func offlineGroupPartitions(ctx context.Context, cl *client.Cluster) (offline int) {
	all, _ := cl.Partitions(ctx, "__consumer_offsets") // after an error the list is empty
	for i := range all {
		if all[i].Leader < 0 {
			offline++
		}
	}
	return offline
}

// NoteOffline tells the user if the list of all groups may be incomplete.
func NoteOffline(ctx context.Context, cl *client.Cluster) {
	if why := WhyIncomplete(ctx, cl); why != "" && cl.Note != nil {
		cl.Note(why)
	}
}

// WhyIncomplete returns the reason for which the list of all groups may be incomplete, or "".
func WhyIncomplete(ctx context.Context, cl *client.Cluster) string {
	n := offlineGroupPartitions(ctx, cl)
	if n == 0 {
		return ""
	}
	return "groups may be missing, because __consumer_offsets has " + text.Counted(n, "partition") + " without a leader"
}

// lacksCoordinator reports whether the partition of a group is offline, so that the group may exist
// although no broker lists it. The caller must know that __consumer_offsets exists, because the search
// for the coordinator would create it.
func lacksCoordinator(ctx context.Context, cl *client.Cluster, name string) bool {
	request := kmsg.NewPtrFindCoordinatorRequest()
	request.CoordinatorKey, request.CoordinatorKeys = name, []string{name}
	for _, b := range cl.Raw.DiscoveredBrokers() {
		if response, err := request.RequestWith(ctx, b); err == nil {
			code := response.ErrorCode
			if len(response.Coordinators) == 1 {
				code = response.Coordinators[0].ErrorCode
			}
			return code == kerr.CoordinatorNotAvailable.Code
		}
	}
	return true
}
