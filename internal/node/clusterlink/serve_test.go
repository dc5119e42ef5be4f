package clusterlink

import (
	"bytes"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/node/linkapi"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

func TestNoGoroutineRunsWithoutALink(t *testing.T) {
	running := func() bool {
		stacks := make([]byte, 1<<20)
		return bytes.Contains(stacks[:runtime.Stack(stacks, true)], []byte("clusterlink.(*Service)"))
	}
	inWorld(t, func(w *world) {
		w.ask(linkapi.Request{Status: &linkapi.StatusRequest{}})
		before := running()
		w.change(meta.LinkChange{Create: testLink()})
		during := running()
		w.change(meta.LinkChange{Delete: true})
		if before || !during || running() || w.open.Load() != 0 {
			w.Errorf("goroutines before, with and after a link: %t, %t, %t; %d parts are open", before, during, running(), w.open.Load())
		}
	})
}

func TestStatusReportsEachProblemOnce(t *testing.T) {
	effort.Costly(t)
	for problem, cause := range map[string]func(w *world, in *fakeTopic){
		"in has stopped: the topic was deleted":   func(_ *world, in *fakeTopic) { in.settings = nil },
		"cannot copy in-0: the disk is full":      func(_ *world, in *fakeTopic) { in.copy.Problem = "the disk is full" },
		"up to 2 min behind the source in in":     func(_ *world, in *fakeTopic) { in.copy.BehindMs = 120_000 },
		"old: newer ones wait for in-0":           func(_ *world, in *fakeTopic) { in.write(1) },
		"old: no groups":                          func(w *world, _ *fakeTopic) { w.groupsErr = errors.New("no groups") },
		"is known for 2 min: EOF":                 func(w *world, _ *fakeTopic) { w.sourceErr = errors.New("EOF") },
		"in is read-only here, and may be fenced": func(w *world, _ *fakeTopic) { w.step("in", meta.BeginPromotion) },
		"in: read-only here and fenced":           func(_ *world, in *fakeTopic) { in.settings["max.message.bytes"] = config.FenceMaxMessageBytes },
		"absent: selected but not copied":         func(w *world, _ *fakeTopic) { w.addTopic("absent").settings = nil },
		"a record above the cut": func(w *world, in *fakeTopic) {
			w.step("in", meta.BeginPromotion, meta.CompletePromotion)
			in.aboveCut = "a record above the cut"
		},
	} {
		withLink(t, func(w *world, in, _ *fakeTopic) {
			w.wantTexts(w.status().Problems)
			cause(w, in)
			w.pass(2 * time.Minute)
			w.wantTexts(w.status().Problems, problem)
		})
	}
}

func TestASourceMayBeGoneForAMomentOrWhenNoTopicFollows(t *testing.T) {
	withLink(t, func(w *world, _, _ *fakeTopic) {
		w.sourceErr = errors.New("connection refused")
		w.pass(roundEvery)
		w.wantTexts(w.status().Problems)
		w.wantTexts(w.status().Notes, "connection refused")
		w.leader.Store(2) // the new acting broker cannot know that the outage is short
		w.pass(time.Second)
		w.wantTexts(w.status().Problems, "connection refused")
		w.step("in", meta.FailOver)
		w.step("out", meta.BeginPromotion, meta.CompletePromotion)
		w.pass(2 * staleAfter)
		w.wantTexts(w.status().Problems)
	})
}

func TestANewActingBrokerClaimsNoContact(t *testing.T) {
	withLink(t, func(w *world, _, _ *fakeTopic) {
		w.pass(10*time.Minute + 30*time.Second)
		w.sourceErr = errors.New("connection refused")
		w.pass(5 * time.Minute)
		w.leader.Store(2)
		status := w.status()
		if status.ContactAgeMs != 330_000 || status.OffsetsAgeMs != linkapi.Unknown {
			w.Errorf("five minutes after the end of the source, the link is %+v", status)
		}
		w.wantTexts(status.Problems, "No contact")
	})
}

func TestStatusSaysWhatItCannotSee(t *testing.T) {
	withLink(t, func(w *world, in, out *fakeTopic) {
		in.copy.SourceEnd = 7
		out.copy.SourceEnd = 7
		w.silent.Store(1)
		w.leader.Store(meta.NoLeader)
		began := time.Now()
		status := w.status("in", "out")
		w.wantTexts(status.Problems, "No broker is copying", "Broker 1 does not respond", "may be out of date")
		if took := time.Since(began); took > 5*time.Second || status.OffsetsAgeMs != linkapi.Unknown {
			w.Errorf("after %v the status is %+v", took, status)
		}
		for _, topic := range status.Topics {
			want := map[int32]int64{1: linkapi.Unknown, 2: 7}[w.here(topic.Name).Partitions[0].Leader]
			if topic.Lag != want || topic.Partitions[0].SourceEnd != want {
				w.Errorf("want the lag %d: %+v", want, topic)
			}
		}
	})
}

func TestRefusedRequests(t *testing.T) {
	inWorld(t, func(w *world) {
		want := func(code wire.Code, q linkapi.Request, lacks ...meta.ACLOperation) {
			w.Helper()
			if r := w.ask(q, lacks...); r.Code != code {
				w.Errorf("got %+v, want %v", r, code)
			}
		}
		status := linkapi.Request{Status: &linkapi.StatusRequest{}}
		want(wire.None, status, meta.OpAlter)
		want(wire.ClusterAuthorizationFailed, status, meta.OpDescribe)
		want(wire.ResourceNotFound, linkapi.Request{Status: &linkapi.StatusRequest{Link: "none"}})
		want(wire.ResourceNotFound, linkapi.Request{Round: &linkapi.RoundRequest{Link: "none"}})
		want(wire.InvalidRequest, linkapi.Request{Change: &meta.LinkChange{Findings: &meta.LinkFindings{}}})
		want(wire.InvalidRequest, linkapi.Request{Plan: &meta.ClusterLink{Name: "../old"}})

		w.image.Store(twoBrokers(w, meta.LinkLevel-1))
		want(wire.None, status)
		for _, q := range []linkapi.Request{{Plan: testLink()}, {Change: &meta.LinkChange{Delete: true}},
			{Round: &linkapi.RoundRequest{}}, {OwnOffsets: &linkapi.OwnOffsetsRequest{}}} {
			want(wire.ClusterAuthorizationFailed, q, meta.OpAlter)
			want(wire.UnsupportedVersion, q)
		}
		upgraded := twoBrokers(w, meta.LinkLevel)
		time.AfterFunc(time.Second, func() { w.image.Store(upgraded) })
		want(wire.None, linkapi.Request{Change: &meta.LinkChange{Delete: true}})

		for _, body := range []string{"", "{}", `{"status":{},"change":{}}`, `{"Store":{"Link":"old"}}`,
			`{"status":{"partitions":[` + strings.Repeat(`"",`, 500_000) + `""]}}`} {
			if _, err := w.services[1].ServeClient([]byte(body), nil, func(meta.ACLOperation) bool { return true }); err == nil {
				w.Errorf("%.40s was accepted", body)
			}
		}
	})
}

// FuzzLinkRequest gives a client's change to the controller. It runs no service, which would
// connect to the addresses in its input.
func FuzzLinkRequest(f *testing.F) {
	decide := func(t testing.TB, im *meta.Image, c *meta.LinkChange) *meta.Image {
		rs, _, err := meta.ChangeLink(im, c, testRules, rand.NewPCG(1, 2).Uint64)
		if err != nil || len(rs) == 0 {
			return im
		}
		if im, err = im.Apply(rs, im.Index()+int64(len(rs))); err != nil {
			t.Fatal(err)
		}
		if again, err := meta.DecodeSnapshot(im.AppendSnapshot(nil)); err != nil || again.Hash() != im.Hash() {
			t.Fatalf("a snapshot does not keep the image: %v", err)
		}
		return im
	}
	im := decide(f, twoBrokers(f, meta.LinkLevel), &meta.LinkChange{Create: testLink()})
	im = decide(f, im, &meta.LinkChange{Link: "old", Findings: &meta.LinkFindings{SourceCluster: "source", New: []meta.NewCopy{{Name: "in", Partitions: 1}}}})
	id := im.TopicByName("in").ID
	im = decide(f, im, &meta.LinkChange{Link: "old", Findings: &meta.LinkFindings{SourceCluster: "source", Changed: []meta.CopyChange{{ID: id, CaughtUp: true}}}})
	topics := []meta.StepTopic{{ID: id, Fence: true, Saved: map[string]string{"max.message.bytes": "1000"}, Cuts: []int64{5}}}
	for _, q := range []linkapi.Request{
		{Status: &linkapi.StatusRequest{Link: "old", Partitions: []string{"in"}}},
		{Round: &linkapi.RoundRequest{Link: "old", ID: 1}},
		{Change: &meta.LinkChange{Link: "old", Create: testLink()}},
		{Change: &meta.LinkChange{Link: "old", Alter: testLink()}},
		{Change: &meta.LinkChange{Link: "old", Delete: true}},
		{Change: &meta.LinkChange{Link: "old", Step: &meta.LinkStep{Kind: meta.BeginPromotion, Topics: topics}}},
		{Change: &meta.LinkChange{Link: "old", Step: &meta.LinkStep{Kind: meta.FailOver, Topics: topics}}},
	} {
		body, _ := json.Marshal(q)
		f.Add(body)
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		q, err := linkapi.DecodeRequest(body)
		if err != nil || q.Change == nil || q.Change.Findings != nil {
			return
		}
		if q.Operation() != meta.OpAlter {
			t.Fatal("a change does not need the right to alter the cluster")
		}
		decide(t, decide(t, im, q.Change), q.Change)
	})
}
