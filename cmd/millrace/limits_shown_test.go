package main

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/node/observe"
	releases "github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/kafkatest"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestDoctorAndTopMeasureEachLogDirectory(t *testing.T) {
	t.Parallel()
	dirs := []string{t.TempDir(), t.TempDir()}
	server := brokertest.NewNode(t, binary, "--port", "0", "-o", "log.dirs="+dirs[0]+","+dirs[1]).StartAndAwait()
	commands := tool(t, "-b", server.Kafka)
	out, _, _ := commands.Run("", "doctor") // the limits of this machine decide the exit code
	for _, dir := range dirs {
		for _, name := range []string{"fsync latency +", "broker fsync latency +broker 1: .*"} {
			if !regexp.MustCompile(`(?m)^(ok|warn) +` + name + `(more than )?[\d.]+ \S?s in ` + regexp.QuoteMeta(dir)).MatchString(out) {
				t.Errorf("doctor has no line %q for %s:\n%s", name, dir, out)
			}
		}
		wait.For(t, "the probes to remove their files", func() bool {
			left, _ := filepath.Glob(filepath.Join(dir, "millrace-fsync-*"))
			return left == nil
		})
	}
	if !regexp.MustCompile(`(?m)^skip +check of records`).MatchString(out) {
		t.Errorf("doctor judges records that no scrub has read:\n%s", out)
	}

	producer := server.Client(kgo.AllowAutoTopicCreation(), kgo.DefaultProduceTopic("pay"))
	go func() {
		for t.Context().Err() == nil {
			producer.ProduceSync(t.Context(), kgo.StringRecord("one"))
		}
	}()
	wait.ForNoError(t, "top to show the load", func() error {
		var top struct {
			Brokers []struct{ Load observe.LoadRate }
		}
		out := commands.Must(cli.ExitOK, "top --interval 200ms -o json")
		if err := json.Unmarshal([]byte(out), &top); err != nil {
			return err
		}
		l := top.Brokers[0].Load
		if l.CPU <= 0 || l.Cores < 1 || l.Flush.P50 <= 0 || len(l.Disks) != 2 || l.Disks[0].Busy <= 0 || l.Disks[0].IOPS <= 0 {
			return fmt.Errorf("%+v", l)
		}
		return nil
	})
}

// Each of these requests takes a whole timeout while one broker is silent.
func TestDoctorAsksForSettingsNoMoreOftenThanAnEarlierRelease(t *testing.T) {
	effort.Costly(t)
	t.Parallel()
	k := kafkatest.Start(t)
	requests := func(program string) int {
		counted := k.Fail(kafkatest.API(kmsg.DescribeConfigs), "")
		defer counted.Stop()
		if out, said, _ := (brokertest.Tool{T: t, Program: program}).Run("", "doctor", "--only", "cluster", "-b", k.Addr()); !strings.Contains(out, "unclean elections") {
			t.Fatalf("%s%s", out, said)
		}
		return counted.Hits()
	}
	if before, now := requests(releases.Release(t, "0.10.0")), requests(binary); now > before {
		t.Errorf("%d requests instead of %d", now, before)
	}
}
