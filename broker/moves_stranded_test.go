package broker

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/wire"
)

// The source disk of a move is lost. The start names the offline partition, and the copy stays until
// its topic is deleted.
func TestCopyOfALostReplicaEndsWithItsTopic(t *testing.T) {
	t.Parallel()
	d, n, c, _ := startWithRecords(t)
	moveTo(t, c, d.b, "t", wire.None)
	awaitMoved(t, n, "t", d.b)
	wait.For(t, "the old folder is retired", func() bool { return foldersLike(d.a, "*-moved") == nil })
	one := "1"
	set(t, n, kmsg.ConfigResourceTypeBroker, "1", moveRate, &one)
	moveTo(t, c, d.a, "t", wire.None)
	stopNode(t, n)
	if err := os.RemoveAll(d.b); err != nil {
		t.Fatal(err)
	}
	messages, err := os.Create(filepath.Join(t.TempDir(), "messages"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = messages.Close() })
	logged := func(text string) bool {
		b, _ := os.ReadFile(messages.Name())
		return strings.Contains(string(b), text)
	}
	n = tryStart(t, Options{FS: d.fs, Log: slog.New(slog.NewTextHandler(messages, nil))}, "log.dirs="+d.a+","+d.b)
	if !logged("partitions=1 example=t-0") {
		t.Error("the start has not named the offline partition")
	}
	wait.For(t, "the warning about the copy", func() bool { return logged("its copy is kept") })
	if foldersLike(d.a, "*-future") == nil {
		t.Fatal("the copy is gone")
	}
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.Version = 5
	req.TopicNames = []string{"t"}
	req.TimeoutMillis = 10_000
	wantCode(t, ask[*kmsg.DeleteTopicsResponse](dial(t, n), req).Topics[0].ErrorCode, wire.None)
	wait.For(t, "the copy is deleted", func() bool { return foldersLike(d.a, "*-future") == nil })
}
