package meta

import (
	"testing"

	"github.com/millrace/millrace/wire"
)

func TestSubscriptionsWaitForTheLevel(t *testing.T) {
	change := []ResourceChange{{Resource: Resource{SubscriptionResource, "s"}, Changes: []ConfigChange{{Name: "metrics", Value: "*"}}}}
	apply := func(im *Image, rs ...Record) *Image {
		next, err := im.Apply(rs, im.Index()+1)
		if err != nil {
			t.Fatal(err)
		}
		return next
	}
	alone := apply(Empty(), BrokerRegistrationRecord{Broker: Broker{ID: 1}}, FeatureLevelRecord{LevelFeature, TelemetryLevel - 1},
		ConfigRecord{Resource: Resource{Type: BrokerResource}, Name: "a"}, ConfigRecord{Resource: Resource{GroupResource, "g"}, Name: "a"})
	two := apply(alone, BrokerRegistrationRecord{Broker: Broker{ID: 2}})
	if rs, results := AlterConfigs(two, change, 1, new(Rules)); len(rs) > 0 || results[0].Code != wire.UnsupportedVersion {
		t.Errorf("a cluster below the level: %v, %v", rs, results)
	}
	rs, _ := AlterConfigs(alone, change, 1, new(Rules))
	if after := apply(alone, rs...); alone.HasSubscriptions() || !after.HasSubscriptions() || after.Level() != TelemetryLevel {
		t.Errorf("a single node gets %v", rs)
	}
}
