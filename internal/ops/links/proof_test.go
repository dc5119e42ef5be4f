package links

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/fetch"
	"github.com/millrace/millrace/internal/node/linkapi"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire/record"
)

func TestOnlyACompleteAndStableCopyIsPromoted(t *testing.T) {
	for want, p := range map[string]linkapi.Partition{
		"":                                      {LastStable: 5, HighWatermark: 5, LogEnd: 5},
		"is not ready: a reset":                 {LastStable: 5, HighWatermark: 5, LogEnd: 5, Pending: "a reset"},
		"lacks 2 offsets":                       {LastStable: 3, HighWatermark: 3, LogEnd: 3},
		"ends at 6 here and at 5 at the source": {LastStable: 5, HighWatermark: 5, LogEnd: 6},
		"has an open transaction from offset 2": {LastStable: 2, HighWatermark: 5, LogEnd: 5},
		"waits for its followers":               {LastStable: 4, HighWatermark: 4, LogEnd: 5},
	} {
		if got := whyIncomplete(p, 5); got != want {
			t.Errorf("%+v: got %q, want %q", p, got, want)
		}
	}
}

func TestReturnNoticesCompaction(t *testing.T) {
	var builder record.Builder
	builder.Reset(record.BuildOptions{BaseOffset: 10})
	builder.Add(1, nil, nil)
	builder.Add(1, nil, nil)
	_, whole, err := builder.Build(nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		batch   record.Batch
		from    int64
		removed bool
	}{{whole, 10, false}, {whole, 11, false}, {whole, 9, true}, {record.AppendEmpty(nil, whole), 10, true}} {
		removed := false
		yieldBatch(fetch.Batch{Batch: c.batch}, c.from, func(_ entry, err error) bool {
			removed = removed || errors.Is(err, errRemoved)
			return true
		})
		if removed != c.removed {
			t.Errorf("%d records, read from offset %d: removed is %t", c.batch.Count(), c.from, removed)
		}
	}
}

func TestThePlanOfAFailoverSaysWhatIsMissing(t *testing.T) {
	link := &linkapi.Link{ContactAgeMs: 5000, OffsetsAgeMs: linkapi.Unknown, Topics: []linkapi.Topic{
		{Name: "a", Missed: 3, Copy: meta.TopicCopy{State: meta.Following, CurrentAt: 120_000}},
		{Name: "b", Copy: meta.TopicCopy{State: meta.Following, CurrentAt: 60_000}},
		{Name: "c", Copy: meta.TopicCopy{State: meta.Copying}},
	}}
	plan := newPlan(link, link.Topics)
	plan.warnOfAges(link, link.Topics)
	if !slices.EqualFunc(plan.Warnings, []string{"a lacks 3 offsets", "group offsets: unknown", "1970-01-01T00:01:00Z"}, strings.Contains) {
		t.Errorf("got %q", plan.Warnings)
	}
}

func TestUndoCommandQuotesForeignText(t *testing.T) {
	got := liftCommand("[::1]:9092", linkapi.Topic{Name: "orders", Copy: meta.TopicCopy{Saved: map[string]string{compressionType: "$HOME"}}})
	want := "kafka-configs.sh --bootstrap-server '[::1]:9092' --alter --entity-type topics --entity-name orders " +
		"--add-config 'compression.type=$HOME' --delete-config max.message.bytes"
	if got != want {
		t.Errorf("got %s", got)
	}
}
