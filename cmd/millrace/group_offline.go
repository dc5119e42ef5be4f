package main

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// offlineGroupPartitions returns the number of partitions of __consumer_offsets without a leader. No
// broker lists their groups. The number is 0 if the user may not describe the topic.
func (cl *cluster) offlineGroupPartitions(ctx context.Context) (offline int) {
	all, _ := cl.partitions(ctx, "__consumer_offsets") // after an error the list is empty
	for i := range all {
		if all[i].leader < 0 {
			offline++
		}
	}
	return offline
}

// noteOfflineGroups tells the user if the list of all groups may be incomplete.
func (cl *cluster) noteOfflineGroups(ctx context.Context) {
	if n := cl.offlineGroupPartitions(ctx); n > 0 {
		tell("note: groups may be missing, because __consumer_offsets has %s without a leader", counted(n, "partition"))
	}
}

// lacksCoordinator reports whether the partition of a group is offline, so that the group may exist
// although no broker lists it.
func (cl *cluster) lacksCoordinator(ctx context.Context, name string) bool {
	if cl.offlineGroupPartitions(ctx) == 0 {
		return false // the search for the coordinator could create __consumer_offsets
	}
	request := kmsg.NewPtrFindCoordinatorRequest()
	request.CoordinatorKey, request.CoordinatorKeys = name, []string{name}
	for _, b := range cl.raw.DiscoveredBrokers() {
		if answer, err := request.RequestWith(ctx, b); err == nil {
			code := answer.ErrorCode
			if len(answer.Coordinators) == 1 {
				code = answer.Coordinators[0].ErrorCode
			}
			return code == kerr.CoordinatorNotAvailable.Code
		}
	}
	return true
}
