package forward

import (
	"bytes"
	"errors"
	"testing"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// cluster has two nodes. Its decisions are final at once, and its image passes through a snapshot.
type cluster struct {
	t       *testing.T
	im      *meta.Image
	effects int
}

func newCluster(t *testing.T, level int16) (*cluster, *Sender) {
	c := &cluster{t: t, im: meta.Empty()}
	c.commit(meta.FeatureLevelRecord{Name: meta.LevelFeature, Level: level}, meta.NodeRecord{Node: meta.Node{ID: 1}}, meta.NodeRecord{Node: meta.Node{ID: 2}})
	return c, c.start(1)
}

func (c *cluster) start(life byte) *Sender {
	c.commit(meta.BrokerRegistrationRecord{Broker: meta.Broker{ID: 2, Incarnation: wire.UUID{life}}})
	return NewSender(2, wire.UUID{life})
}

func (c *cluster) commit(records ...meta.Record) {
	c.t.Helper()
	im, err := c.im.Apply(records, c.im.Index()+1)
	if err == nil {
		c.im, err = meta.DecodeSnapshot(im.AppendSnapshot(nil))
	}
	if err != nil {
		c.t.Fatal(err)
	}
}

// deliver decides a copy, which has an effect unless there is a refusal.
func (c *cluster) deliver(id *ID, refusal error, response []byte) (result error) {
	propose := func(decide func(*meta.Image, int64) ([]meta.Record, error), done func(*meta.Image, error)) {
		records, err := decide(c.im, 0)
		c.commit(records...)
		done(c.im, err)
	}
	Once(propose, id, func(error) []byte { return response })(func(*meta.Image, int64) ([]meta.Record, error) {
		if refusal != nil {
			return nil, refusal
		}
		c.effects++
		return []meta.Record{meta.FeatureLevelRecord{Name: "effects", Level: int16(c.effects)}}, nil
	}, func(_ *meta.Image, err error) { result = err })
	return result
}

func (c *cluster) want(effects, remembered int) {
	c.t.Helper()
	if got := max(len(c.im.Forwarded()[2])-1, 0); c.effects != effects || got != remembered {
		c.t.Fatalf("%d effects and %d remembered requests, want %d and %d", c.effects, got, effects, remembered)
	}
}

func (c *cluster) wantResult(id *ID, want error) {
	c.t.Helper()
	if err := c.deliver(id, nil, []byte("new")); !errors.Is(err, want) {
		c.t.Fatalf("the copy %+v gets %v, want %v", id, err, want)
	}
}

func TestALateCopyFollowsARefusedRepetition(t *testing.T) {
	c, s := newCluster(t, Level)
	r := s.Begin(c.im)
	first := r.ID()
	r.Unanswered()
	if err := c.deliver(r.ID(), wire.UnknownTopicOrPartition, []byte("refused")); err != wire.UnknownTopicOrPartition {
		t.Fatal(err)
	}
	if before, ok := errors.AsType[*Decided](c.deliver(first, nil, []byte("new"))); !ok || string(before.Response) != "refused" {
		t.Fatalf("the late copy gets %v", before)
	}
	if s.DueRelease(c.im) != nil {
		t.Error("an open request is released")
	}
	r.End()
	c.commit(Release(c.im, s.DueRelease(c.im))...)
	c.wantResult(first, ErrUnknown)
	c.want(0, 0)
	if s.DueRelease(c.im) != nil {
		t.Error("the release is repeated")
	}
}

func TestAFirstCopyWithoutEffectWritesNothing(t *testing.T) {
	c, s := newCluster(t, Level)
	r, index := s.Begin(c.im), c.im.Index()
	err := c.deliver(r.ID(), wire.TopicAuthorizationFailed, []byte("denied"))
	r.End()
	if err != wire.TopicAuthorizationFailed || c.im.Index() != index || s.DueRelease(c.im) != nil {
		t.Errorf("%v:\n%s", err, c.im)
	}
}

func TestARequestThatWasGivenUpIsRefused(t *testing.T) {
	c, s := newCluster(t, Level)
	r := s.Begin(c.im)
	late := r.ID()
	r.Unanswered()
	r.End()
	c.commit(Release(c.im, s.DueRelease(c.im))...)
	c.wantResult(late, ErrUnknown)
}

func TestTheRequestsOfADeadBrokerAreForgotten(t *testing.T) {
	c, s := newCluster(t, Level)
	r := s.Begin(c.im)
	c.wantResult(r.ID(), nil)
	var e Expiry
	c.commit(e.Due(c.im, 5)...)
	c.commit(e.Due(c.im, 4+forgetAfter)...)
	c.want(1, 1)
	c.commit(e.Due(c.im, 5+forgetAfter)...)
	c.wantResult(r.ID(), ErrUnknown)
	c.want(1, 0)

	undecided := s.Begin(c.im)
	next := c.start(2).Begin(c.im)
	c.commit(e.Due(c.im, 6+forgetAfter)...)
	if len(c.im.Forwarded()) > 0 {
		t.Errorf("after a restart:\n%s", c.im)
	}
	c.wantResult(undecided.ID(), ErrUnknown)
	c.wantResult(next.ID(), nil) // It has the number of r.
	c.want(2, 1)
}

func TestTheMemoryHasLimits(t *testing.T) {
	c, s := newCluster(t, Level)
	large := bytes.Repeat([]byte{1}, MaxBytes/2+1)
	a, b := s.Begin(c.im), s.Begin(c.im)
	if err := errors.Join(c.deliver(a.ID(), nil, large), c.deliver(b.ID(), nil, large)); err != nil {
		t.Fatal(err)
	}
	c.wantResult(b.ID(), errResponseLost)
	c.want(2, 2)
	for range Window - 2 {
		if r := s.Begin(c.im); !r.Numbered() {
			t.Fatal("a request within the window has no number")
		}
	}
	beyond := s.Begin(c.im)
	beyond.Unanswered()
	if beyond.MayRepeat() {
		t.Error("a request beyond the window may be repeated")
	}
	id := a.ID()
	id.Sequence += Window
	c.wantResult(id, ErrUnknown)
}

func TestNoRecordsBelowTheLevelOrForOneNode(t *testing.T) {
	old, oldSender := newCluster(t, Level-1)
	single, singleSender := newCluster(t, Level)
	single.commit(meta.RemoveNodeRecord{ID: 1})
	for c, s := range map[*cluster]*Sender{old: oldSender, single: singleSender} {
		r := s.Begin(c.im)
		c.wantResult(r.ID(), nil)
		r.Unanswered()
		r.End()
		if r.MayRepeat() || s.DueRelease(c.im) != nil || len(c.im.Forwarded()) > 0 {
			t.Errorf("the request may be repeated, or is remembered:\n%s", c.im)
		}
	}
}
