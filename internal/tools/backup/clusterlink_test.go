package backup

import (
	"context"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/node/linkapi"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

func (n *node) askLinks(request linkapi.Request) *linkapi.Response {
	n.t.Helper()
	conn, err := net.Dial("tcp", n.address)
	must(n.t, err)
	defer conn.Close()
	must(n.t, conn.SetDeadline(time.Now().Add(wait.Limit)))
	response, err := linkapi.Ask(conn, request)
	must(n.t, err)
	return response
}

func (n *node) wantNoProducers(topic string) {
	n.t.Helper()
	described, err := n.DescribeProducers(n.t.Context(), map[string]map[int32]struct{}{topic: {0: {}}})
	must(n.t, err)
	if p := described[topic].Partitions[0]; p.Err != nil || len(p.ActiveProducers) > 0 {
		n.t.Fatalf("%s has the producers %v: %v", topic, p.ActiveProducers, p.Err)
	}
}

// Before each request for end offsets, the link copies a commit marker that no coordinator of the
// saved cluster knows. Another transaction stays open at the source.
func TestARestoreKeepsCopiedCommitsAndEndsTheLink(t *testing.T) {
	t.Parallel()
	source, n := serve(t, t.TempDir()), serve(t, t.TempDir())
	dir := t.TempDir()
	ctx := t.Context()
	source.create("t", 1)
	link := &meta.ClusterLink{Name: "old", From: source.address}
	link.SourceCluster = n.askLinks(linkapi.Request{Plan: link}).Plan.SourceCluster
	n.askLinks(linkapi.Request{Change: &meta.LinkChange{Link: link.Name, Create: link}})

	begin := func(c *kgo.Client, value string) {
		must(t, c.BeginTransaction())
		must(t, c.ProduceSync(ctx, &kgo.Record{Topic: "t", Value: []byte(value)}).FirstErr())
	}
	open := source.connect(kgo.TransactionalID("open"), kgo.TransactionTimeout(10*time.Minute))
	begin(open, "open")
	busy := source.connect(kgo.TransactionalID("busy"))
	end := int64(1)
	commit := func() {
		begin(busy, "kept")
		must(t, busy.EndTransaction(ctx, kgo.TryCommit))
		end += 2
		wait.For(t, "the copy of a commit", func() bool {
			ends, err := n.ListEndOffsets(ctx, "t")
			return err == nil && ends["t"][0].Offset == end
		})
	}
	commit()
	n.wantNoProducers("t") // tools would take the open transaction for a hanging one
	_, _, err := n.save(ctx, dir, func(o *Options) {
		o.Source = n.connect(kgo.Dialer(func(ctx context.Context, _, address string) (net.Conn, error) {
			conn, err := o.Connect(ctx, address)
			return hookedConn{conn, func(frame []byte) {
				if frame[5] == byte(wire.KeyListOffsets) {
					commit()
				}
			}}, err
		}))
	})
	must(t, err)
	check := func() {
		t.Helper()
		data := t.TempDir()
		must(t, restoreTo(t, dir, data))
		r := serve(t, data)
		ends, err := r.ListEndOffsets(ctx, "t")
		must(t, err)
		commits := int(ends["t"][0].Offset)/2 - 1 // the open transaction has got its abort marker
		if got := r.read(); commits < 3 || strings.Count(got, "kept") != commits || strings.Contains(got, "open") {
			t.Errorf("of %d commits the restored node has %s", commits, got)
		}
		r.wantNoProducers("t")
		r.write("t", 0, "own=1")
		if links := r.askLinks(linkapi.Request{Status: &linkapi.StatusRequest{}}).Links; len(links) > 0 {
			t.Errorf("the restored node has the links %+v", links)
		}
	}
	check()

	// The same holds for a copy that only the backup still has.
	link.Exclude = []string{"t"}
	n.askLinks(linkapi.Request{Change: &meta.LinkChange{Link: link.Name, Alter: link}})
	_, err = n.DeleteTopic(ctx, "t")
	must(t, err)
	_, _, err = n.save(ctx, dir, func(o *Options) { o.KeepDeleted = new(time.Hour) })
	must(t, err)
	check()
}
