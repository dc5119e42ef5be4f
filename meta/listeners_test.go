package meta

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/wire"
)

func TestWhoMayChangeListeners(t *testing.T) {
	broker := Resource{BrokerResource, "1"}
	set := ConfigChange{Name: "listeners", Value: "B://:2"}
	remove := func(name string) ConfigChange { return ConfigChange{Op: DeleteConfig, Name: name} }
	all := []ConfigChange{remove("listeners"), remove("advertised.listeners"), remove("listener.name.a.max.connections")}
	for name, c := range map[string]struct {
		level     int16
		self      int32
		checkedBy string
		changes   []ConfigChange
		replace   bool
		want      wire.Code
	}{
		"the broker itself":           {ListenerLevel, 1, "1", []ConfigChange{set}, false, wire.None},
		"with an older release":       {ListenerLevel - 1, 1, "1", []ConfigChange{set}, false, wire.UnsupportedVersion},
		"forwarded by another broker": {ListenerLevel, 1, "2", []ConfigChange{set}, false, wire.InvalidRequest},
		"sent to a controller":        {ListenerLevel, 1, "", []ConfigChange{set}, false, wire.InvalidRequest},
		"another deletes all":         {ListenerLevel, 2, "2", all, false, wire.None},
		"another deletes one":         {ListenerLevel, 2, "2", all[:1], false, wire.InvalidRequest},
		"another deletes more":        {ListenerLevel, 2, "2", append(all[:2:2], remove("log.retention.ms")), false, wire.InvalidRequest},
		"a replacement drops one":     {ListenerLevel, 1, "2", []ConfigChange{{Name: "listeners", Value: "A://:1"}}, true, wire.InvalidRequest},
		"a change of another setting": {ListenerLevel, 1, "2", []ConfigChange{{Name: "log.retention.ms", Value: "1"}}, false, wire.None},
	} {
		im := followedBy(t, cordonCluster(t, c.level), []Record{
			ConfigRecord{Resource: broker, Name: "listeners", Value: "A://:1"}, ConfigRecord{Resource: broker, Name: "advertised.listeners", Value: "A://a:1"}})
		rs, results := AlterConfigs(im, []ResourceChange{{broker, c.changes, c.replace}}, c.self, &Rules{CheckedBy: c.checkedBy})
		if results[0].Code != c.want || (len(rs) > 0) != (c.want == wire.None) {
			t.Errorf("%s: %+v with the records %v", name, results[0], rs)
		}
	}

	alone := followedBy(t, Empty(), append(Bootstrap("c"), BrokerRegistrationRecord{Broker{ID: 1}}))
	rs, _ := AlterConfigs(alone, []ResourceChange{{Resource: broker, Changes: []ConfigChange{set}}}, 1, &Rules{CheckedBy: "1"})
	if level := followedBy(t, alone, rs).Level(); level != ListenerLevel {
		t.Errorf("a single node has the level %d, so an older release would ignore its listeners", level)
	}
}

func TestChangedEndpointsKeepTheRegistration(t *testing.T) {
	between, other := Endpoint{Name: "BROKERS", Host: "a", Port: 1}, Endpoint{Name: "NEW", Host: "a", Port: 2}
	im := followedBy(t, Empty(), append(Bootstrap("c"),
		BrokerRegistrationRecord{Broker{ID: 1, Rack: "r", InterBroker: between.Name, Endpoints: []Endpoint{between}}}))
	epoch := im.Broker(1).Epoch
	change := &EndpointChange{1, epoch, []Endpoint{between, other}}
	rs, err := ChangeEndpoints(im, change)
	im = followedBy(t, im, rs)
	if b := im.Broker(1); err != nil || b.Epoch != epoch || b.Fenced || b.Rack != "r" || !slices.Equal(b.Endpoints, change.Endpoints) {
		t.Fatalf("%s, %v", b, err)
	}
	if rs, err := ChangeEndpoints(im, change); rs != nil || err != nil {
		t.Errorf("the repeated request gives %v, %v", rs, err)
	}
	for _, refused := range []EndpointChange{{1, epoch + 1, []Endpoint{between}}, {2, epoch, []Endpoint{between}}, {1, epoch, []Endpoint{other}}} {
		if rs, err := ChangeEndpoints(im, &refused); rs != nil || err == nil {
			t.Errorf("%+v gives %v, %v", refused, rs, err)
		}
	}
}

func TestListenersEndWithTheRegistration(t *testing.T) {
	broker := Resource{BrokerResource, "1"}
	im := followedBy(t, Empty(), append(Bootstrap("c"), BrokerRegistrationRecord{Broker{ID: 1, Fenced: true}},
		ConfigRecord{Resource: broker, Name: "advertised.listeners", Value: "A://old:1"}, ConfigRecord{Resource: broker, Name: "log.retention.ms", Value: "1"}))
	rs, err := UnregisterBroker(im, 1, &Rules{})
	if left := followedBy(t, im, rs).Config(broker); err != nil || len(left) != 1 || left["log.retention.ms"] == "" {
		t.Errorf("a new broker 1 would get %v; %v", left, err)
	}
}
