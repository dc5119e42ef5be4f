package status

import (
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/node/reporter"
	"github.com/millrace/millrace/internal/storage/iosched"
)

func TestSlowBeginsWithASaturatedDisk(t *testing.T) {
	work := iosched.Stats{iosched.Commit: {Requests: 100, Bytes: 2e6}, iosched.Read: {Requests: 400, Bytes: 100e6}}
	report := observe.Report{Saturated: []observe.SaturatedDisk{reporter.NewSaturatedDisk(2, "/data", &work)}}
	const want = "now       the disk of /data on broker 2 is saturated; read 400 IOPS, 100.0 MB/s; commit 100 IOPS, 2.0 MB/s\n"
	if got := new(slowFilter).document(&report).text(time.Hour); !strings.HasPrefix(got, want) {
		t.Errorf("got %q, want it to begin with %q", got, want)
	}
}
