package member

import (
	"log/slog"
	"testing"
	"time"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// startAlone starts the membership of a node that runs alone, without partitions. Settings have the
// form key=value.
func startAlone(t *testing.T, settings ...string) *Member {
	t.Helper()
	c, err := config.Load("", append([]string{"node.id=1", "listeners=PLAINTEXT://127.0.0.1:0"}, settings...))
	if err != nil {
		t.Fatal(err)
	}
	dir, err := engine.OpenDir(engine.DirOptions{Path: t.TempDir(), Go: func(job func()) { go job() }, NodeID: 1})
	if err != nil {
		t.Fatal(err)
	}
	m := New(Options{
		Config: c, Incarnation: wire.UUID{1}, FS: vfs.OS, Log: slog.New(slog.DiscardHandler), Now: func() int64 { return time.Now().UnixMilli() },
		Fatal:    func(err error) { t.Errorf("the node gave up: %v", err) },
		Metadata: dir, All: []*engine.Dir{dir}, Dirs: engine.Dirs{dir},
		OnImage: func(old, new *meta.Image) {},
	})
	m.AddBroker(BrokerOptions{})
	if err := m.Open(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := m.Close(); err != nil {
			t.Error(err)
		}
		if err := dir.Close(true); err != nil {
			t.Error(err)
		}
	})
	if err := m.Join(); err != nil {
		t.Fatal(err)
	}
	return m
}

// apply has the quorum apply records. It returns the image that contains them, and all earlier
// decisions.
func apply(t *testing.T, m *Member, rs ...meta.Record) *meta.Image {
	t.Helper()
	result := make(chan error, 1)
	m.quorum.Propose(func(*meta.Image, int64) ([]meta.Record, error) { return rs, nil }, func(_ *meta.Image, err error) { result <- err })
	if err := <-result; err != nil {
		t.Fatal(err)
	}
	return m.image()
}

// The controller fences a broker without heartbeats after broker.session.timeout.ms.
func TestABrokerWithoutHeartbeatsIsFenced(t *testing.T) {
	for setting, want := range map[string]int64{"broker.session.timeout.ms=2500": 2500, "broker.session.timeout.ms=7000": 7000} {
		m := startAlone(t, setting)
		s, began := m.Controller.newSessions(), m.o.Now()
		at := began
		for expired := false; !expired && at < began+60_000; {
			at += 100 // the controller looks as often
			_, expired = s.Expired(m.image(), at)
		}
		if at-began != want && at-began != want+100 { // the clock may have moved before the first look
			t.Errorf("%s: fenced after %d ms", setting, at-began)
		}
	}
}

// A new leader has committed entries in its log that it has not applied yet. Here a decision in
// progress stands for them.
func TestCatchUpWaitsForTheWholeLogOfTheLeader(t *testing.T) {
	m := startAlone(t)
	proceed, caughtUp := make(chan struct{}), make(chan *meta.Image, 1)
	m.quorum.Propose(func(*meta.Image, int64) ([]meta.Record, error) {
		<-proceed
		return meta.CreateSeparate(), nil
	}, func(*meta.Image, error) {})
	m.Client.CatchUp(func(err error) {
		if err != nil {
			t.Error(err)
		}
		caughtUp <- m.image()
	})
	close(proceed)
	if im := <-caughtUp; !im.CreatedSeparate() {
		t.Errorf("the image lacks the decision:\n%s", im)
	}
}
