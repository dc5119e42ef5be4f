package backup

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/testing/wait"
)

// The partition keeps its copy of two records, and the groups go on to six records.
func TestOffsetsAboveTheRestoredRecordsAreLowered(t *testing.T) {
	t.Parallel()
	n := serve(t, t.TempDir())
	dir := t.TempDir()
	ctx := t.Context()
	n.create("t", 1)
	n, older := n.copyData()
	n.write("t", 0, "lost=1", "lost=2")
	n.mustSave(dir)
	n = serve(t, older)
	for range 6 {
		n.write("t", 0, "seen=1")
	}
	commit := func(group string, offset int64) {
		var offsets kadm.Offsets
		offsets.AddOffset("t", 0, offset, -1)
		wait.ForNoError(t, "a commit", func() error { return n.CommitAllOffsets(ctx, group, offsets) })
	}
	commit("ahead", 6)
	commit("at the end", 2)
	commit("reset", 6)
	commit("reset", 1)
	commit("deleted", 6)
	_, err := n.DeleteGroup(ctx, "deleted")
	must(t, err)
	for group, end := range map[string]kgo.TransactionEndTry{"committed": kgo.TryCommit, "aborted": kgo.TryAbort} {
		commit(group, 0)
		s, err := kgo.NewGroupTransactSession(kgo.SeedBrokers(n.address), kgo.TransactionalID(group), kgo.ConsumerGroup(group), kgo.ConsumeTopics("t"))
		must(t, err)
		must(t, s.Begin())
		for seen := 0; seen < 6; {
			seen += s.PollFetches(ctx).NumRecords()
		}
		_, err = s.End(ctx, end)
		s.Close()
		must(t, err)
	}
	// The first share group is done. The second one has accepted only the records 1 to 5.
	for group, first := range map[string]kgo.AckStatus{"done": kgo.AckAccept, "busy": kgo.AckRelease} {
		n.startAtEarliest(group)
		c := n.connect(kgo.ShareGroup(group), kgo.ConsumeTopics("t"))
		for seen := map[int64]bool{}; len(seen) < 6; {
			c.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
				seen[r.Offset] = true
				if r.Offset == 0 {
					r.Ack(first)
				} else {
					r.Ack(kgo.AckAccept)
				}
			})
		}
		must(t, c.FlushAcks(ctx))
		c.Close()
	}
	n.saveWith(dir, nil)

	r, result := restoreWith(t, dir, false)
	if got, want := fmt.Sprint(result.Lowered), "[{ahead false t 0 6 2} {busy true t 0 6 2} {committed false t 0 6 2} {done true t 0 6 2}]"; got != want {
		t.Errorf("the restore has lowered %s, want %s", got, want)
	}
	for group, want := range map[string]int64{"ahead": 2, "at the end": 2, "reset": 1, "committed": 2, "aborted": 0} {
		wait.ForNoError(t, "the offsets", func() error {
			offsets, err := r.FetchOffsets(ctx, group)
			if err = errors.Join(err, offsets.Error()); err == nil && offsets["t"][0].At != want {
				t.Errorf("group %s has the offsets %v, want %d", group, offsets, want)
			}
			return err
		})
	}
	r.write("t", 0, "a=1", "b=1", "c=1", "d=1", "last=1")
	for group, want := range map[string]string{"done": "2 3 4 5 6", "busy": "0 2 3 4 5 6"} {
		c, got := r.connect(kgo.ShareGroup(group), kgo.ConsumeTopics("t")), ""
		for !strings.HasSuffix(got, "6") {
			c.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got += fmt.Sprint(" ", r.Offset) })
		}
		if got[1:] != want {
			t.Errorf("share group %s gets the offsets%s, want %s", group, got, want)
		}
	}
}

func (n *node) startAtEarliest(group string) {
	n.t.Helper()
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "share.auto.offset.reset", Value: new("earliest")}}}}
	response, err := request.RequestWith(n.t.Context(), n.client)
	must(n.t, err)
	must(n.t, kerr.ErrorForCode(response.Resources[0].ErrorCode))
}
