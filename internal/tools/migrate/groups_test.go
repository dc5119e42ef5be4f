package migrate

import (
	"context"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/testing/wait"
)

// changeGroup sets a setting of the group q, or removes it if value is nil.
func changeGroup(ctx context.Context, t *testing.T, c *kgo.Client, name string, value *string) {
	t.Helper()
	change := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: value}
	if value == nil {
		change.Op = kmsg.IncrementalAlterConfigOpDelete
	}
	r := kmsg.NewPtrIncrementalAlterConfigsRequest()
	r.Resources = []kmsg.IncrementalAlterConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "q", Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{change}}}
	answer, err := r.RequestWith(ctx, c)
	must(t, err)
	must(t, kerr.ErrorForCode(answer.Resources[0].ErrorCode))
}

// A share group keeps its start offset and its settings through a mirror, an export and an import.
// A second call of the mirror removes a setting that the source has lost.
func TestAShareGroupIsCopied(t *testing.T) {
	root := t.TempDir()
	source := filepath.Join(root, "source")
	mirrored := filepath.Join(root, "mirrored")
	imported := filepath.Join(root, "imported")
	served(t, source, 60_000, func(ctx context.Context, address string) {
		c := connect(t, address)
		_, err := kadm.NewClient(c).CreateTopic(ctx, 1, 1, nil, "jobs")
		must(t, err)
		must(t, c.ProduceSync(ctx, &kgo.Record{Topic: "jobs"}, &kgo.Record{Topic: "jobs"}).FirstErr())
		changeGroup(ctx, t, c, "share.delivery.count.limit", new("3"))
		changeGroup(ctx, t, c, "share.isolation.level", new("read_committed"))
		var start kadm.Offsets
		start.AddOffset("jobs", 0, 1, -1)
		wait.ForNoError(t, "the start offset", func() error {
			answer, err := kadm.NewClient(c).AlterShareGroupOffsets(ctx, "q", start)
			if err == nil {
				err = answer.Error()
			}
			return err
		})
		_, err = mirror(ctx, t, address, mirrored, func() {})
		must(t, err)
		changeGroup(ctx, t, c, "share.isolation.level", nil)
		_, err = mirror(ctx, t, address, mirrored, func() {})
		must(t, err)
	})
	must(t, apply(t, PlanExport, optionsFor(mirrored, imported+" export")))
	must(t, apply(t, PlanImport, optionsFor(imported+" export", imported)))
	served(t, imported, 60_000, func(ctx context.Context, address string) {
		c := connect(t, address)
		r := kmsg.NewPtrDescribeConfigsRequest()
		r.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "q"}}
		answer, err := r.RequestWith(ctx, c)
		must(t, err)
		own := ""
		for _, s := range answer.Resources[0].Configs {
			if s.Source == kmsg.ConfigSourceGroupConfig {
				own += s.Name + "=" + *s.Value
			}
		}
		if own != "share.delivery.count.limit=3" {
			t.Errorf("the settings of the copy are %q", own)
		}
		wait.For(t, "start offset 1", func() bool {
			offsets, _ := kadm.NewClient(c).DescribeShareGroupOffsets(ctx, "q")
			o, ok := offsets["q"].Offsets.Lookup("jobs", 0)
			return ok && o.Err == nil && o.StartOffset == 1
		})
	})
}
