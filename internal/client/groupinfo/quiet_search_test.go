package groupinfo_test

import (
	"testing"
	"time"

	"github.com/millrace/millrace/internal/client/groupinfo"
	"github.com/millrace/millrace/kafkatest"
)

// A search fails in this way while the bucket of a tiered topic is down.
func TestAMembersOwnCommitIsEnoughIfTheSearchByTimeFails(t *testing.T) {
	k := kafkatest.Start(t)
	k.Produce("busy", kafkatest.Record{Time: time.Now().Add(-time.Hour)})
	k.Produce("quiet", kafkatest.Record{})
	cl := connect(t, k.Addrs())
	quiet := func() [2]bool {
		groups := []groupinfo.Description{{Partitions: []groupinfo.PartitionLag{
			{Topic: "quiet", Member: "m", MemberID: "m", End: new(int64(1))},
			{Topic: "quiet", Member: "without-commit", MemberID: "without-commit", End: new(int64(1))},
			{Topic: "busy", Member: "m", MemberID: "m", Committed: new(int64(1))},
		}}}
		groups[0].Lag = new(int64)
		groupinfo.MarkQuiet(t.Context(), cl, groups, func(groupinfo.PartitionLag) bool { return true })
		return [2]bool{groups[0].Partitions[0].Quiet, groups[0].Partitions[1].Quiet}
	}
	if got := quiet(); got != [2]bool{} {
		t.Errorf("with an old commit: %v", got)
	}
	k.Fail(kafkatest.ListOffsets, "KAFKA_STORAGE_ERROR")
	cl.Timeout = 3 * time.Second
	if got := quiet(); got != [2]bool{true, false} {
		t.Errorf("with failing searches: %v", got)
	}
}
