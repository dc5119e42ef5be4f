package broker

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/storage/objstore"
	"github.com/millrace/millrace/internal/storage/objstore/storetest"
)

// refuse makes the store refuse one kind of request for the objects whose names contain a text.
func (b *bucketNode) refuse(refused storetest.Kind, part string) {
	b.server.SetHook(func(kind storetest.Kind, name string) error {
		if kind == refused && strings.Contains(name, part) {
			return &objstore.Error{Problem: "the object is archived or locked", Denied: true}
		}
		return nil
	})
}

// problems returns the problems that a health check finds.
func (b *bucketNode) problems() (text string) {
	for _, f := range observe.AssessBuckets([]observe.Bucket{b.View().reportBucket(testContext(b.t), true)}) {
		if f.Problem {
			text += f.Text + "\n"
		}
	}
	return text
}

func TestHealthNamesARefusedObjectUntilItWasRead(t *testing.T) {
	t.Parallel()
	for _, suffix := range []string{".log", "index"} {
		b := startOnS3(t, Options{}, "remote.fetch.max.wait.ms=1")
		b.offloaded("t", 2, 1)
		object := b.names("t", suffix)[0]
		object = object[strings.Index(object, "/topics/"):]
		b.refuse(storetest.Get, object)
		b.until("the report", func() bool {
			wantValues(t, b.c.fetch(oneBatch("t", 0, 0)))
			return len(b.broker.tier.Status().Losses) > 0
		})
		b.c.wantWide("t", 1, 2)
		if got := b.problems(); !strings.Contains(got, "cannot read 1 object") || !strings.Contains(got, object) {
			t.Fatalf("the problems are %q", got)
		}

		// The reader has left, so the node reads the object itself.
		b.server.SetHook(nil)
		b.until("the end of the report", func() bool {
			b.skip.Add(5000)
			return b.problems() == ""
		})
	}
}

func TestTheSuccessOfOtherRequestsHidesNoRefusedDeletionOrUpload(t *testing.T) {
	t.Parallel()
	b := startOnS3(t, Options{}, "millrace.bucket.delete.delay.ms=0")
	b.offloaded("locked", 1, 1)
	b.offloaded("t", 1, 1)
	b.refuse(storetest.Delete, "/locked-")
	deleteTopic(t, b.Node, "locked")
	b.until("the report", func() bool { return b.broker.tier.Status().Failure != "" })
	b.c.trim("t", 1)
	b.until("the other deletion", func() bool { return b.image().RemoteDrops() == 1 })
	for range 20 {
		b.broker.tier.Tick()
		if b.problems() == "" {
			t.Fatal("health is silent about the refused deletion")
		}
	}
	b.refuse(storetest.Put, "/t-")
	b.until("the end of the report", func() bool { return b.image().RemoteDrops() == 0 && b.problems() == "" })

	b.addSegments("t", 1, 1)
	b.until("the reason of the backlog", func() bool {
		backlogs := b.broker.tier.Status().Backlogs
		return len(backlogs) == 1 && strings.Contains(backlogs[0].Problem, "the bucket fails")
	})
}
