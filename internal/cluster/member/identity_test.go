package member

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"io"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/internal/base/tcpport"
	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/internal/peer"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/quorum"
)

// linksAt returns the Links of a node in the cluster "ours".
func linksAt(t *testing.T, level int16, log io.Writer) *Links {
	im, err := meta.Empty().Apply(append(meta.Bootstrap("ours"), meta.FeatureLevelRecord{Name: meta.LevelFeature, Level: level}), 1)
	if err != nil {
		t.Fatal(err)
	}
	ls := &Links{
		image: func() *meta.Image { return im }, dialer: new(peer.Dialer), log: slog.New(slog.NewTextHandler(log, nil)),
		offerTo: func(context.Context, int32, *nodeLinks) {},
	}
	ls.all.Store(&map[int32]*nodeLinks{})
	return ls
}

func TestAConnectionToTheWrongNodeIsReplaced(t *testing.T) {
	for _, wrong := range []*quorum.Introduction{{Node: 3, ClusterID: "ours"}, {Node: 2, ClusterID: "theirs"}} {
		listener, err := tcpport.Listen("127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		var who atomic.Pointer[quorum.Introduction]
		var dropped atomic.Bool
		var serving sync.WaitGroup
		who.Store(wrong)
		serving.Go(func() {
			for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
				serving.Go(func() {
					defer conn.Close()
					response, _ := json.Marshal(&controllerResponse{Who: who.Load()})
					_, _ = conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(response))), response...))
					_, _ = io.Copy(io.Discard, conn)
					dropped.Store(true)
				})
			}
		})
		var logged strings.Builder
		l := linksAt(t, meta.StreamLevel, &logged).newControllerLinks(2, listener.Addr().String())
		wait.For(t, "the end of a connection", dropped.Load)
		if l.raft.Connected() || l.ask.Connected() {
			t.Errorf("connected to %+v", wrong)
		}
		who.Store(&quorum.Introduction{Node: 2, ClusterID: "ours"})
		l.eachLane(func(link *peer.Link) { wait.For(t, "the right node", link.Connected) })
		l.close()
		_ = listener.Close()
		serving.Wait()
		if strings.Count(logged.String(), "another node responds") != 1 {
			t.Errorf("log: %s", &logged)
		}
	}
}

func TestAGreetingNamesItsBroker(t *testing.T) {
	frame := nodecall.Greeting.Frame(linksAt(t, meta.StreamLevel, io.Discard).greetingFor(2))
	if !IsPeerGreeting(frame) || CheckGreeting(frame, 2, "ours") != nil {
		t.Error("the right broker refuses the greeting")
	}
	if CheckGreeting(frame, 3, "ours") == nil || CheckGreeting(frame, 2, "theirs") == nil {
		t.Error("another broker accepts the greeting")
	}
	frame = nodecall.Greeting.Frame(linksAt(t, meta.StreamLevel-1, io.Discard).greetingFor(2))
	if len(frame) != 2 || !IsPeerGreeting(frame) || CheckGreeting(frame, 2, "ours") != nil {
		t.Errorf("the greeting for release 0.5.0 is %q", frame)
	}
}
