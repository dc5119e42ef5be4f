//go:build compat

package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/storage/objstore/storetest"
	"github.com/millrace/millrace/internal/testing/brokertest"
)

func TestConsoleShowsATieredTopic(t *testing.T) {
	s3 := storetest.NewServer(t, storetest.NewMemory())
	s := brokertest.NewNode(t, millrace, "--port", "0", "--data-dir", t.TempDir(), "--bucket", s3.URL("p"))
	s.Env = s3.Env()
	cl := consoleClient(t, s.StartAndAwait().Kafka, kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	settings := map[string]*string{"remote.storage.enable": new("true"), "segment.bytes": new("1048576"), "local.retention.bytes": new("1700000")}
	if _, err := kadm.NewClient(cl).CreateTopic(t.Context(), 3, 1, settings, "history"); err != nil {
		t.Fatal(err)
	}
	began := time.Now().Add(-time.Hour).Truncate(time.Second)
	for partition, records := range []int{9, 3} { // each is a segment
		for i := range records {
			value := fmt.Sprintf("record %d of %d %s", i, partition, strings.Repeat(".", 600_000))
			brokertest.Produce(t, cl, &kgo.Record{Topic: "history", Partition: int32(partition), Value: []byte(value), Timestamp: began.Add(time.Duration(i) * time.Second)})
		}
	}
	p := openConsole(t, "http://"+s.Admin+"/")
	p.visit("topic?topic=history&tab=partitions")
	const first = "6 offsets only in the bucket; 2 offsets in the bucket and on disk; 1 offset only on disk, not yet uploaded"
	p.until(fmt.Sprintf(`document.querySelector('[aria-label=%q]')`, first))
	p.audit("a tiered topic")
	if dir := os.Getenv("MILLRACE_SCREENSHOTS"); dir != "" {
		if err := os.WriteFile(filepath.Join(dir, "tiers.png"), p.screenshot(), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	// The search by time runs into its time-out, and the page asks again.
	s3.Hang()
	p.visit(fmt.Sprintf("topic?topic=history&partition=0&start=time&at=%d", began.Unix()+2))
	p.expect("[role=status]", "Waiting for the bucket")
	s3.Release()
	p.expect("tbody tr:first-child td", "record 2 of 0")
	p.expect("[role=status]", "7 records")
}
