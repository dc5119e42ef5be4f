package clusterlink

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/group"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/internal/node/clusterlink/diff"
	"github.com/millrace/millrace/internal/node/clusterlink/source"
	"github.com/millrace/millrace/internal/node/linkapi"
	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// world has the services of two brokers in a synctest bubble, with the controller's real decisions.
// The source, the copiers and the coordinators are fakes. Each topic has one partition.
type world struct {
	*testing.T
	services map[int32]*Service
	image    atomic.Pointer[meta.Image]
	leader   atomic.Int32
	silent   atomic.Int32 // a broker that responds to no other
	open     atomic.Int32 // copiers and clients of the source

	mu          sync.Mutex // the test holds it, except in pass and ask
	topics      map[string]*fakeTopic
	acls        []meta.ACL
	sourceErr   error
	groupsErr   error
	stableReads int
	storeCode   wire.Code
	movedGroups []string
}

type fakeTopic struct {
	// These fields are the state at the source.
	end       source.End
	committed int64 // offset of the group "billing"
	settings  map[string]string
	hidden    bool
	aboveCut  string

	copy   linkapi.Partition
	stored []int64 // the changes of the group's offset here
}

// write sets the end of a topic at the source, and lets the group commit it.
func (t *fakeTopic) write(end int64) {
	t.end.Offset = end
	t.committed = end
}

func (t *fakeTopic) copyTo(end int64) {
	t.copy = linkapi.Partition{LastStable: end, HighWatermark: end, LogEnd: end, SourceEnd: t.end.Offset}
}

var testRules = &meta.Rules{ReplicationFactor: 1, CheckConfig: func(map[string]string) error { return nil }}

// twoBrokers returns the image of a cluster whose nodes have reached a level.
func twoBrokers(t testing.TB, level int16) *meta.Image {
	rs := []meta.Record{meta.ClusterRecord{ID: "target"}, meta.FeatureLevelRecord{Name: meta.LevelFeature, Level: level}}
	for id := int32(1); id <= 2; id++ {
		rs = append(rs, meta.BrokerRegistrationRecord{Broker: meta.Broker{ID: id, Epoch: 1}})
	}
	im, err := meta.Empty().Apply(rs, 10)
	if err != nil {
		t.Fatal(err)
	}
	return im
}

// inWorld runs a test on a cluster without a link.
func inWorld(t *testing.T, test func(w *world)) {
	settings, err := config.Load("", nil)
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		w := &world{T: t, services: map[int32]*Service{}, topics: map[string]*fakeTopic{}}
		w.image.Store(twoBrokers(t, meta.LinkLevel))
		w.leader.Store(1)
		for id := int32(1); id <= 2; id++ {
			s := New(Options{NodeID: id, Config: settings, Image: w.image.Load, Leader: w.leader.Load, Rules: func() *meta.Rules { return testRules },
				Authorizer: true, Controller: w, Groups: w, Call: w.call, Log: slog.New(slog.DiscardHandler)})
			s.openSource = func(*meta.ClusterLink) sourceReader {
				w.open.Add(1)
				return w
			}
			s.startCopier = func(string) recordCopier {
				w.open.Add(1)
				return fakeCopier{w, id}
			}
			w.services[id] = s
			s.Start()
			defer s.Stop()
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		test(w)
	})
}

// withLink runs a test on a link whose topics "in" and "out" follow at offset 0.
func withLink(t *testing.T, test func(w *world, in, out *fakeTopic)) {
	inWorld(t, func(w *world) {
		in, out := w.addTopic("in"), w.addTopic("out")
		w.change(meta.LinkChange{Create: testLink()})
		w.wantState("in", meta.Following)
		w.wantStored(in, 0)
		test(w, in, out)
	})
}

func testLink() *meta.ClusterLink {
	return &meta.ClusterLink{Name: "old", From: "source.invalid:9092", SourceCluster: "source", Exclude: []string{"tmp"}}
}

func (w *world) addTopic(name string) *fakeTopic {
	w.topics[name] = &fakeTopic{settings: map[string]string{}}
	return w.topics[name]
}

// pass lets the services run for some time.
func (w *world) pass(d time.Duration) {
	w.mu.Unlock()
	defer w.mu.Lock()
	time.Sleep(d)
	synctest.Wait()
}

// ask sends a request to broker 2, as a client that lacks some rights.
func (w *world) ask(q linkapi.Request, lacks ...meta.ACLOperation) (r linkapi.Response) {
	w.Helper()
	w.mu.Unlock()
	defer w.mu.Lock()
	body, _ := json.Marshal(q)
	body, err := w.services[2].ServeClient(body, nil, func(op meta.ACLOperation) bool { return !slices.Contains(lacks, op) })
	if err := errors.Join(err, json.Unmarshal(body, &r)); err != nil {
		w.Fatal(err)
	}
	synctest.Wait()
	return r
}

func (w *world) change(c meta.LinkChange) {
	w.Helper()
	c.Link = "old"
	if r := w.ask(linkapi.Request{Change: &c}); r.Code != wire.None {
		w.Fatal(r.Message)
	}
}

func (w *world) step(topic string, kinds ...meta.StepKind) {
	w.Helper()
	for _, kind := range kinds {
		w.change(meta.LinkChange{Step: &meta.LinkStep{Kind: kind, Topics: []meta.StepTopic{{ID: w.here(topic).ID, Fence: true, Cuts: []int64{0}}}}})
	}
}

// round begins or polls a round, and returns its progress a moment later.
func (w *world) round(id int64, copying bool) linkapi.Round {
	q := linkapi.Request{Round: &linkapi.RoundRequest{Link: "old", ID: id, Copying: copying}}
	w.ask(q)
	w.pass(commandPoll)
	return *w.ask(q).Round
}

func (w *world) status(partitions ...string) linkapi.Link {
	return w.ask(linkapi.Request{Status: &linkapi.StatusRequest{Partitions: partitions}}).Links[0]
}

func (w *world) here(topic string) *meta.Topic { return w.image.Load().TopicByName(topic) }

func (w *world) wantState(topic string, state meta.CopyState) {
	w.Helper()
	if t := w.here(topic); t == nil || t.Copy.State != state {
		w.Fatalf("%s is not %s: %+v", topic, state, w.status())
	}
}

func (w *world) wantStored(t *fakeTopic, offsets ...int64) {
	w.Helper()
	if !slices.Equal(t.stored, offsets) {
		w.Fatalf("the stored offsets are %v, want %v", t.stored, offsets)
	}
}

// wantTexts expects one text for each of the parts.
func (w *world) wantTexts(texts []string, parts ...string) {
	w.Helper()
	if !slices.EqualFunc(texts, parts, strings.Contains) {
		w.Fatalf("got %q, want %q", texts, parts)
	}
}

func (w *world) call(node int32, _ nodecall.API, body []byte, done func([]byte, error)) {
	if node != w.silent.Load() {
		done(w.services[node].ServeNode(body))
	}
}

func (w *world) decide(decision func(im *meta.Image) []meta.Record) {
	w.mu.Lock()
	defer w.mu.Unlock()
	im := w.image.Load()
	rs := decision(im)
	if len(rs) == 0 {
		return
	}
	im, err := im.Apply(rs, im.Index()+int64(len(rs)))
	if err != nil {
		panic(err)
	}
	w.image.Store(im)
	for _, s := range w.services {
		s.Changed()
	}
}

func (w *world) ChangeLink(c *meta.LinkChange, _ *events.Client, done func(map[string]string, error)) {
	var reasons map[string]string
	var err error
	w.decide(func(im *meta.Image) (rs []meta.Record) {
		rs, reasons, err = meta.ChangeLink(im, c, testRules, rand.NewPCG(uint64(im.Index()), 1).Uint64)
		return rs
	})
	done(reasons, err)
}

// CreateOffsetsTopic makes broker 2 the coordinator of all groups.
func (w *world) CreateOffsetsTopic(done func(error)) {
	w.decide(func(*meta.Image) []meta.Record {
		id := wire.UUID{9}
		return []meta.Record{meta.TopicRecord{Name: meta.OffsetsTopic, ID: id},
			meta.PartitionRecord{TopicID: id, Partition: meta.Partition{Replicas: []int32{2}, ISR: []int32{2}, Leader: 2}}}
	})
	done(nil)
}

func (w *world) CatchUp(done func(error)) {
	if w.leader.Load() != meta.NoLeader {
		done(nil)
	}
}

func (w *world) NoteReturned(context.Context, *meta.Image, []group.LinkedOffsets) []group.LinkedResult {
	return nil
}

func (w *world) StoreLinked(_ context.Context, _ *meta.Image, groups []group.LinkedOffsets) (results []group.LinkedResult) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, g := range groups {
		for _, linked := range g.Topics {
			t := w.topics[linked.Name]
			t.stored = slices.Compact(append(t.stored, linked.Partitions[0].Offset))
		}
		results = append(results, group.LinkedResult{Code: w.storeCode, Moved: slices.Contains(w.movedGroups, g.Group)})
	}
	return results
}

func (w *world) OwnOffsets(context.Context, []int32, []string) (own []group.OwnOffsets, _ error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, name := range w.movedGroups {
		own = append(own, group.OwnOffsets{LinkedOffsets: group.LinkedOffsets{Group: name}})
	}
	return own, nil
}

func (w *world) Groups(_ context.Context, requireStable bool, wanted func(string) bool) (map[string][]source.Offset, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if requireStable {
		w.stableReads++
	}
	var offsets []source.Offset
	for name, t := range w.topics {
		if wanted(name) && !t.hidden {
			offsets = append(offsets, source.Offset{Topic: name, Offset: t.committed})
		}
	}
	if err := errors.Join(w.sourceErr, w.groupsErr); err != nil {
		return nil, err
	}
	return map[string][]source.Offset{"billing": offsets}, nil
}

func (w *world) Read(context.Context, *meta.Image, *meta.ClusterLink) (*diff.Source, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := &diff.Source{Cluster: "source", At: time.Now().UnixMilli(), Topics: map[string]*diff.Topic{}, ACLs: w.acls}
	for name, t := range w.topics {
		s.Topics[name] = &diff.Topic{Partitions: make([]diff.Partition, 1), Configs: t.settings, Missing: t.settings == nil}
		if t.hidden {
			s.Topics[name].Unreadable = fmt.Sprint(name, " is hidden")
		}
	}
	return s, w.sourceErr
}

func (w *world) Ends(_ context.Context, _ *diff.Source, topics []string) map[string][]source.End {
	w.mu.Lock()
	defer w.mu.Unlock()
	ends := map[string][]source.End{}
	for _, name := range topics {
		ends[name] = []source.End{w.topics[name].end}
	}
	return ends
}

func (w *world) AboveCuts(_ context.Context, _ *diff.Source, promoted []*meta.Topic) map[string]string {
	w.mu.Lock()
	defer w.mu.Unlock()
	problems := map[string]string{}
	for _, t := range promoted {
		problems[t.Name] = w.topics[t.Name].aboveCut
	}
	return problems
}

func (w *world) Close() { w.open.Add(-1) }

type fakeCopier struct {
	*world
	node int32
}

func (fakeCopier) Apply(*meta.Image) {}

func (c fakeCopier) Report() map[wire.UUID][]linkapi.Partition {
	c.mu.Lock()
	defer c.mu.Unlock()
	led := map[wire.UUID][]linkapi.Partition{}
	for _, t := range c.image.Load().LinkedTopics("old") {
		if t.Partitions[0].Leader == c.node {
			p := c.topics[t.Name].copy
			p.State = t.Copy.State
			led[t.ID] = []linkapi.Partition{p}
		}
	}
	return led
}
