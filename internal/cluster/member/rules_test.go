package member

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// flushing is a controller with two brokers that have millrace.durability=os, and the topic t.
type flushing struct {
	t  *testing.T
	c  *Controller
	im *meta.Image
}

// newFlushing adds settings to the files of the brokers. The controller is broker 1.
func newFlushing(t *testing.T, level int16, files [2][]string) *flushing {
	f := &flushing{t: t, im: meta.Empty()}
	rs := append(meta.Bootstrap("c"), meta.FeatureLevelRecord{Name: meta.LevelFeature, Level: level}, meta.TopicRecord{Name: "t", ID: wire.UUID{1}})
	for i, file := range files {
		settings, err := config.Load("", append(file, "millrace.durability=os"))
		if err != nil {
			t.Fatal(err)
		}
		if i == 0 {
			f.c = &Controller{local: &local{id: 1}}
			f.c.o.Config = settings
		}
		b := meta.Broker{ID: int32(i + 1), Incarnation: wire.UUID{1}, Defaults: config.BrokerDefaults(settings)}
		rs = append(rs, meta.BrokerRegistrationRecord{Broker: b})
	}
	f.apply(rs)
	return f
}

// apply reports whether the records note a switch of the topic.
func (f *flushing) apply(rs []meta.Record) bool {
	var err error
	if f.im, err = f.im.Apply(rs, f.im.Index()+1); err != nil {
		f.t.Fatal(err)
	}
	return slices.Contains(rs, meta.Record(meta.TopicDurableRecord{TopicID: wire.UUID{1}}))
}

func (f *flushing) rules() *meta.Rules { return &meta.Rules{Topics: f.c.topicsUnder} }

func (f *flushing) isFsynced() bool { return f.c.topicsUnder(f.im)(f.im.TopicByName("t")).Fsync }

func (f *flushing) set(r meta.Resource, name, value string) (isSwitch bool) {
	change := meta.ResourceChange{Resource: r, Changes: []meta.ConfigChange{{Name: name, Value: value}}}
	rs, results := meta.AlterConfigs(f.im, []meta.ResourceChange{change}, 1, f.rules())
	if results[0].Code != wire.None {
		f.t.Fatalf("%+v", results[0])
	}
	return f.apply(rs)
}

func TestASwitchThroughTheFlushSettingsIsRecorded(t *testing.T) {
	topic, brokers := meta.Resource{Type: meta.TopicResource, Name: "t"}, meta.Resource{Type: meta.BrokerResource}
	for _, row := range []struct {
		resource    meta.Resource
		name, value string
		want        bool
	}{
		{topic, "flush.messages", "1", true},
		{topic, "flush.ms", "0", true},
		{brokers, "log.flush.interval.messages", "1", true},
		{brokers, "log.flush.interval.ms", "0", true},
		{topic, "flush.messages", "2", false},
		{topic, "flush.ms", "1", false},
		{meta.Resource{Type: meta.BrokerResource, Name: "1"}, "log.flush.interval.messages", "1", false},
	} {
		f := newFlushing(t, meta.FlushSettingsLevel, [2][]string{})
		if isSwitch := f.set(row.resource, row.name, row.value); isSwitch != row.want || f.isFsynced() != row.want {
			t.Errorf("%+v: a switch is recorded: %t, the topic is fsynced: %t", row, isSwitch, f.isFsynced())
		}
	}
}

func TestTheFlushSettingsOfAFileCountIfAllBrokersHaveThem(t *testing.T) {
	each := []string{"log.flush.interval.messages=1"}
	for i, files := range [][2][]string{{each, {"log.flush.interval.ms=0"}}, {each, nil}, {nil, each}} {
		if got := newFlushing(t, meta.FlushSettingsLevel, files).isFsynced(); got != (i == 0) {
			t.Errorf("with the files %q the topic is fsynced: %t", files, got)
		}
	}
}

func TestTheRaiseOfTheLevelIsTheSwitchOfAFlushedTopic(t *testing.T) {
	for _, level := range []int16{11, 12} {
		f := newFlushing(t, level, [2][]string{})
		if f.set(meta.Resource{Type: meta.TopicResource, Name: "t"}, "flush.messages", "1") || f.isFsynced() {
			t.Errorf("level %d relies on flush.messages", level)
		}
		s := meta.NewSessions(1000, 0)
		for id := int32(1); id <= 2; id++ {
			s.Touch(f.im, &meta.Heartbeat{Broker: id, Epoch: f.im.Broker(id).Epoch, Level: meta.NewestLevel}, 0)
		}
		if !f.apply(s.RaiseLevel(f.im, f.rules())) || !f.isFsynced() {
			t.Errorf("the raise from level %d records no switch", level)
		}
	}
}
