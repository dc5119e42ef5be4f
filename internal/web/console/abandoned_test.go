package console

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/concurrent"
	"github.com/millrace/millrace/internal/client/txninfo"
	"github.com/millrace/millrace/internal/testing/wait"
)

func TestAbandonedGroupsDoNotHideWorkingOnes(t *testing.T) {
	p := start(t)
	p.expect(200, "", "topics", object{"name": "t", "partitions": 50})
	p.expect(200, "", "send", object{"topic": "t", "partition": 0})
	var offsets kadm.Offsets
	for partition := range int32(50) {
		offsets.AddOffset("t", partition, 0, -1)
	}
	admin := kadm.NewClient(p.client())
	wait.ForNoError(t, "a commit", func() error { return admin.CommitAllOffsets(t.Context(), "working", offsets) })
	check(t, p.client(kgo.ConsumerGroup("working"), kgo.ConsumeTopics("t"), kgo.DisableAutoCommit()).PollRecords(t.Context(), 1).Err())
	const abandoned = 700 // a report has room for about 400 of them
	for i := range abandoned {
		check(t, admin.CommitAllOffsets(t.Context(), fmt.Sprintf("abandoned-%03d", i), offsets))
	}
	wait.ForNoError(t, "the list of groups", func() error {
		l := ask[list[groupRow]](p, "groups", nil)
		if l.Rows[0].Name != "working" || l.More != abandoned+1-listedRows || l.Problem != nil {
			return fmt.Errorf("first %s, %d more, problem %v", l.Rows[0].Name, l.More, l.Problem)
		}
		for i, row := range l.Rows {
			if i > 0 && row.Name != fmt.Sprintf("abandoned-%03d", i-1) {
				return fmt.Errorf("row %d has %s", i, row.Name)
			}
			if row.Progress == nil || row.Progress.Lag != 1 {
				return fmt.Errorf("%+v has no lag", row)
			}
		}
		return nil
	})
	p.expect(200, "idle groups are left out", "groups?sort=lag", nil)
	wait.ForNoError(t, "an overview without the list of all groups", func() error {
		if o := ask[overview](p, "overview", nil); len(o.Groups) != 1 || o.Groups[0].Name != "working" || o.MoreGroups != abandoned {
			return fmt.Errorf("%d groups and %d more", len(o.Groups), o.MoreGroups)
		}
		return nil
	})
}

func TestTransactionsPageCountsTheIDsThatItDoesNotDescribe(t *testing.T) {
	p := start(t)
	p.expect(200, "", "topics", object{"name": "t", "partitions": 1})
	open := p.client(kgo.TransactionalID("open"))
	check(t, open.BeginTransaction())
	check(t, open.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr())
	cl := p.client()
	check(t, concurrent.Each(listedRows+50, 16, func(i int) error {
		request := kmsg.NewPtrInitProducerIDRequest()
		request.TransactionalID, request.TransactionTimeoutMillis = new(fmt.Sprint("id-", i)), 60_000
		response, err := request.RequestWith(t.Context(), cl)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(response.ErrorCode)
	}))
	if l := ask[list[txninfo.Transaction]](p, "transactions", nil); l.Rows[0].ID != "open" || len(l.Rows) != listedRows || l.More != 51 {
		t.Errorf("first %q, %d rows, %d more", l.Rows[0].ID, len(l.Rows), l.More)
	}
}
