package meta

import (
	"math/rand/v2"
	"testing"
)

// A single node raises its level for each setting that needs it, and must end at the highest one.
func TestSettingsOfSeveralLevelsInOneRequest(t *testing.T) {
	protected, late := ConfigValue{Name: DeletionProtectionSetting, Value: "true"}, ConfigValue{Name: FsyncReplicasSetting, Value: "all"}
	create := func(im *Image, a, b []ConfigValue) *Image {
		rs, _ := CreateTopics(im, []NewTopic{{Name: "a", Partitions: 1, ReplicationFactor: 1, Configs: a}, {Name: "b", Partitions: 1, ReplicationFactor: 1, Configs: b}},
			&Rules{}, rand.NewPCG(1, 2).Uint64)
		return mustApply(t, im, rs)
	}
	if im := create(cluster(t, 1), []ConfigValue{protected}, []ConfigValue{late}); im.Level() != protectionLevel {
		t.Errorf("after CreateTopics the level is %d", im.Level())
	}
	im := create(cluster(t, 1), nil, nil)
	rs, _ := AlterConfigs(im, []ResourceChange{
		{Resource: Resource{TopicResource, "a"}, Changes: []ConfigChange{{Name: protected.Name, Value: protected.Value}}},
		{Resource: Resource{TopicResource, "b"}, Changes: []ConfigChange{{Name: late.Name, Value: late.Value}}},
	}, 1, &Rules{})
	if im = mustApply(t, im, rs); im.Level() != protectionLevel {
		t.Errorf("after AlterConfigs the level is %d", im.Level())
	}
}
