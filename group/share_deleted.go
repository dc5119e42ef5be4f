package group

import (
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/storage/topicrecords"
)

// The leader of a partition does not learn that a share group was deleted, and a session may keep
// the old share partition in its memory. So a group that is created again continues behind the
// epochs of the deleted one. Its state epochs are then higher, and the share coordinator refuses
// all requests that stem from the deleted group.
//
// The last epoch is stored in the key of a tombstone, for the target of a member that does not
// exist. Other coordinators ignore it. Compaction keeps it for delete.retention.ms, and a leader
// checks a share partition that is in use far more often.
const (
	lastEpochPrefix = "millrace-deleted-at-epoch-"
	maxLastEpoch    = 1 << 30 // leaves room for the epochs of the new group
	// deletedBuckets limits the memory for deleted groups. Groups in one bucket share the highest of
	// their epochs, which only lets a new group begin at a higher one.
	deletedBuckets = 1 << 14
)

// deletedShares has the last epochs of deleted share groups, by a hash of their ids.
type deletedShares map[uint16]int32

func deletedBucket(groupID string) uint16 { return uint16(hashOf(0, groupID) % deletedBuckets) }

// nextEpoch returns the first epoch of a new share group.
func (d deletedShares) nextEpoch(groupID string) int32 {
	return max(firstEpoch, d[deletedBucket(groupID)]+1)
}

func (d deletedShares) add(groupID string, epoch int32) {
	at := deletedBucket(groupID)
	if epoch <= maxLastEpoch {
		d[at] = max(d[at], epoch)
	}
}

// replay notes the epoch in the key of a tombstone, if it has one.
func (d deletedShares) replay(k *recordKey) {
	if text, ok := strings.CutPrefix(k.name, lastEpochPrefix); ok && k.recordType == topicrecords.TypeShareTarget {
		if epoch, err := strconv.ParseInt(text, 10, 32); err == nil {
			d.add(k.group, int32(epoch))
		}
	}
}

// emitLastEpoch stores the epoch of a group that is about to be deleted.
func (g *shareGroup) emitLastEpoch() {
	g.emitRecord(topicrecords.TypeShareTarget, lastEpochPrefix+strconv.Itoa(int(g.epoch)), nil)
	g.shard.deletedShares.add(g.id, g.epoch)
}
