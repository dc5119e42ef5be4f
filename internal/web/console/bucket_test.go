package console

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/storage/objstore/storetest"
	"github.com/millrace/millrace/internal/testing/wait"
)

// An empty response during a download must not look like the end of a partition.
func TestRecordsInASlowBucket(t *testing.T) {
	s3 := storetest.NewServer(t, storetest.NewMemory())
	storetest.SetEnv(t)
	p := start(t, "millrace.bucket="+s3.URL("p"), "millrace.bucket.endpoint="+s3.Endpoint)
	cl := p.client(kgo.ProducerBatchCompression(kgo.NoCompression()))
	settings := map[string]*string{"remote.storage.enable": new("true"), "segment.bytes": new("1048576"), "local.retention.bytes": new("1")}
	_, err := kadm.NewClient(cl).CreateTopic(t.Context(), 1, 1, settings, "t")
	check(t, err)
	began := time.Now().Add(-time.Hour).Truncate(time.Second)
	for i := range 4 { // each is a segment
		r := &kgo.Record{Topic: "t", Value: make([]byte, 600_000), Timestamp: began.Add(time.Duration(i) * time.Second)}
		check(t, cl.ProduceSync(t.Context(), r).FirstErr())
	}
	wait.For(t, "the uploads", func() bool {
		return strings.Contains(p.expect(http.StatusOK, "", "topic?topic=t", nil), `"start":0,"end":4,"tier":{"local_start":3,"bucket_end":3}`)
	})

	type result struct {
		Rows      []struct{ Offset int64 }
		Cursor    map[int32]int64
		Remaining int64
		Waiting   bool
	}
	s3.Hang()
	first := ask[result](p, "records", object{"topic": "t"})
	if got := fmt.Sprint(first); got != "{[{3}] map[0:3] 3 true}" {
		t.Fatalf("while the bucket hangs: %s", got)
	}
	s3.Release()
	for want, query := range map[string]object{
		"[{2} {1} {0}]": {"topic": "t", "cursor": first.Cursor},
		"[{1} {2} {3}]": {"topic": "t", "from": fmt.Sprint("@", began.Unix()+1)},
	} {
		var rows []struct{ Offset int64 }
		for page := (result{Waiting: true}); page.Waiting || page.Remaining > 0; query["cursor"] = page.Cursor {
			page = ask[result](p, "records", query)
			rows = append(rows, page.Rows...)
		}
		if fmt.Sprint(rows) != want {
			t.Errorf("%v: %v, want %s", query, rows, want)
		}
	}
}
