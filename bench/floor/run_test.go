package floor_test

import (
	"context"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/floor"
	"github.com/millrace/millrace/internal/testing/effort"
)

// Several runs can append to one topic, and a run can leave its records unread.
func TestRunsShareATopic(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		ended <- floor.Serve(ctx, listener, floor.Options{Variant: floor.Variants[0], Dir: t.TempDir()})
	}()
	defer func() { cancel(); <-ended }()
	target := bench.Target{Brokers: []string{listener.Addr().String()}}
	admin, err := kadm.NewOptClient(kgo.SeedBrokers(target.Brokers...))
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close()
	if _, err := admin.CreateTopic(ctx, 1, 1, nil, "shared"); err != nil {
		t.Fatal(err)
	}
	spec := bench.Spec{Mode: "raw", Topic: "shared", Rate: 1000, Consume: "after", Duration: time.Second / 2}
	for _, unread := range []bool{true, false} {
		r, err := bench.Run(ctx, bench.Setup{Target: target, Append: true, Unread: unread}, spec)
		if err != nil {
			t.Fatal(err)
		}
		want := r.Load.Acked
		if unread {
			want = 0
		}
		if !r.Verdict.Intact() || r.Errors > 0 || r.Load.Acked == 0 || r.Load.Consumed != want {
			t.Errorf("unread %v: %v; %d errors, %d acknowledged, %d read", unread, r.Verdict, r.Errors, r.Load.Acked, r.Load.Consumed)
		}
	}
	if _, err := bench.Run(ctx, bench.Setup{Target: target}, spec); err == nil {
		t.Error("a run without Append accepts a topic with records")
	}
}

// A benchmark can run against each variant and verifies every record.
func TestABenchmarkRuns(t *testing.T) {
	for i, variant := range floor.Variants {
		for j, spec := range []bench.Spec{
			{Mode: "raw", Rate: 2000, Idempotent: true, Partitions: 3, Producers: 2, Groups: 2},
			{Mode: "kgo", Rate: 2000, Idempotent: true, Partitions: 3},
			{Mode: "raw", BatchRecords: 64, Consume: "after"},
		} {
			if (!effort.Full() && i != j) || (testing.Short() && spec.Rate == 0) {
				continue // the quick level runs each load on one variant
			}
			t.Run(fmt.Sprintf("%s/%s at rate %v", variant, spec.Mode, spec.Rate), func(t *testing.T) {
				listener, err := net.Listen("tcp", "127.0.0.1:0")
				if err != nil {
					t.Fatal(err)
				}
				ctx, cancel := context.WithCancel(t.Context())
				ended := make(chan error, 1)
				go func() { ended <- floor.Serve(ctx, listener, floor.Options{Variant: variant, Dir: t.TempDir()}) }()
				spec.Duration = time.Second // a busy machine may send nothing in less time
				r, err := bench.Run(ctx, bench.Setup{Target: bench.Target{Brokers: []string{listener.Addr().String()}}}, spec)
				if err != nil {
					t.Fatal(err)
				}
				if !r.Verdict.Intact() || r.Load.Acked == 0 {
					t.Errorf("%v; %d acknowledged", r.Verdict, r.Load.Acked)
				}
				cancel()
				if err := <-ended; err != nil {
					t.Error(err)
				}
			})
		}
	}
}
