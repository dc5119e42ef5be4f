package backup

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/millrace/millrace/kafkatest"
)

// wantSettings checks values in force of a topic, each as name=value.
func (n *node) wantSettings(topic string, want ...string) {
	n.t.Helper()
	described, err := n.DescribeTopicConfigs(n.t.Context(), topic)
	must(n.t, err)
	var got []string
	for _, c := range described[0].Configs {
		got = append(got, c.Key+"="+c.MaybeValue())
	}
	for _, setting := range want {
		if !slices.Contains(got, setting) {
			n.t.Errorf("topic %s lacks %s: %v", topic, setting, got)
		}
	}
}

// restoreWith starts a single node from a backup.
func restoreWith(t *testing.T, backup string, keepAll bool) (*node, *Restored) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "data")
	r, err := Restore(t.Context(), RestoreOptions{Backup: backup, DataDir: dir, Node: Alone, KeepAll: keepAll, Log: slog.New(slog.DiscardHandler), Progress: noProgress})
	must(t, err)
	return serve(t, dir), r
}

func TestARestoreKeepsWhatEachOldNodeWouldHaveKept(t *testing.T) {
	t.Parallel()
	k := kafkatest.Start(t, kafkatest.Brokers(2), kafkatest.Properties(`
		log.retention.hours=1000
		log.cleanup.policy=compact,delete
		log.cleaner.min.compaction.lag.ms=5000000
		log.cleaner.delete.retention.ms=999999999
		log.cleaner.enable=false
		min.insync.replicas=2
		offsets.retention.minutes=99999`))
	n, dir := attach(t, k), t.TempDir()
	k.CreateTopic("plain", 1)
	k.CreateTopic("own", 1, "retention.ms=5000", "cleanup.policy=delete")
	set := func(brokers []int32, name, value string) {
		r, err := n.AlterBrokerConfigs(t.Context(), []kadm.AlterConfig{{Name: name, Value: &value}}, brokers...)
		must(t, err)
		must(t, r[0].Err)
	}
	// The single node gets the id 1, and with it the settings of that node.
	set([]int32{1}, "log.retention.ms", "60000")
	set([]int32{1}, "log.retention.bytes", "1000")
	set(nil, "message.max.bytes", "2000000")
	n.mustSave(dir)

	r, result := restoreWith(t, dir, false)
	r.wantSettings("plain", "retention.ms=3600000000", "retention.bytes=-1", "cleanup.policy=compact,delete", "min.compaction.lag.ms=5000000",
		"delete.retention.ms=999999999", "min.insync.replicas=1", "max.message.bytes=2000000")
	r.wantSettings("own", "retention.ms=5000", "cleanup.policy=delete")
	if _, set := result.Settings.Topics["max.message.bytes"]; set || fmt.Sprint(result.Settings.Start) != "[log.cleaner.enable=false offsets.retention.minutes=99999]" {
		t.Errorf("the restore reports %v", result.Settings)
	}
	all, other := restoreWith(t, dir, true)
	all.wantSettings("own", "retention.ms=-1", "retention.bytes=-1")
	if other.ClusterID == result.ClusterID {
		t.Error("nodes with and without retention can form one cluster")
	}
}

func TestSettingsOfNodesThatDiffer(t *testing.T) {
	got := nodeSettings{
		1: {"cleanup.policy": "compact", "retention.ms": "-1", "min.cleanable.dirty.ratio": "0.1", "segment.ms": "1", "log.cleaner.threads": "2"},
		2: {"cleanup.policy": "delete", "retention.ms": "5", "min.cleanable.dirty.ratio": "0.9", "segment.ms": "2", "log.cleaner.threads": "0"},
	}.merged()
	if want := "map[cleanup.policy: log.cleaner.threads:0 min.cleanable.dirty.ratio:0.9 retention.ms:-1 segment.ms:1]"; fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
}
