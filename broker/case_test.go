package broker

import (
	"errors"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/casefold"
	"github.com/millrace/millrace/internal/vfs"
)

func TestTopicsOnAVolumeThatIgnoresCase(t *testing.T) {
	t.Parallel()
	n := tryStart(t, Options{DataDir: t.TempDir(), FS: casefold.FS{FS: vfs.OS}})
	client := brokertest.Connect(t, kgo.SeedBrokers(n.testAddr()))
	for _, names := range [][]string{{"orders", "Orders"}, {"ORDERS"}, {"__Consumer_offsets"}, {"__CLUSTER_METADATA"}} {
		results, err := kadm.NewClient(client).CreateTopics(t.Context(), 1, 1, nil, names...)
		if r := results[names[len(names)-1]]; !errors.Is(r.Err, kerr.InvalidTopicException) || !strings.Contains(r.ErrMessage, "ignores case") {
			t.Fatalf("%v: %+v, %v", names, r, err)
		}
	}
	brokertest.Produce(t, client, &kgo.Record{Topic: "orders"})
	createTopic(t, n, "Orders", 1) // as a controller on another machine would
	if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "Orders"}).FirstErr(); !errors.Is(err, kerr.InvalidTopicException) {
		t.Errorf("a record for the second topic: %v", err)
	}
	brokertest.Produce(t, client, &kgo.Record{Topic: "orders"})
}
