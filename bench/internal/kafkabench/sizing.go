//go:build linux

package main

import (
	"context"
	"errors"
	"log"
	"os"
	"slices"
	"time"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/internal/summary"
	"github.com/millrace/millrace/bench/trial"
)

// sizedLoad is a workload whose CPU time is measured at several rates, without Kafka.
type sizedLoad struct {
	name, label  string
	batchRecords int
	production   bool      // three replicas with TLS, for clients and between the nodes
	rates        []float64 // records a second
}

// The highest rates leave idle time on two cores.
var sizedLoads = []sizedLoad{
	{"batches", "batches of 16 KiB, one replica", 16, false, []float64{5000, 20_000, 50_000}},
	{"batches-production", "the same, three replicas with TLS", 16, true, []float64{5000, 10_000, 20_000}},
	{"single", "single records, one replica", 1, false, []float64{1000, 5000, 10_000}},
	{"single-production", "the same, three replicas with TLS", 1, true, []float64{500, 1000, 2000}},
}

func (s *session) sizingSteps() (steps []step) {
	for _, l := range sizedLoads {
		steps = append(steps, step{summary.SizingTable, l.name, 0, func(ctx context.Context) (summary.Table, error) { return s.measureCores(ctx, l) }})
	}
	// The name of this step makes the run check early that it can create volumes.
	return append(steps, step{summary.SizingTable, "volume", 0, s.measureReplicaIOPS})
}

// measureCores runs a load at each of its rates on a new cluster.
func (s *session) measureCores(ctx context.Context, sized sizedLoad) (t summary.Table, err error) {
	s.stopAll() // the brokers of earlier steps would disturb the runs
	l := load{secure: sized.production, spec: bench.Spec{BatchRecords: sized.batchRecords, Producers: 3, Partitions: 6, Warmup: time.Second}}
	nodes := 1
	if sized.production {
		nodes = 3
		l.spec.Warmup = trial.ReplicatedWarmup
		l.spec.TopicConfigs = map[string]string{"min.insync.replicas": "2"}
	}
	c := &cluster{name: s.names()[millrace], binary: s.binary, parent: os.TempDir(), secure: sized.production}
	if sized.production {
		c.settings = overloadSettings
	}
	defer c.stop()
	if err := c.start(ctx, nodes); err != nil {
		return t, err
	}
	if l.spec.Topic, _, err = createTopic(ctx, l, c); err != nil { // it ends with the cluster
		return t, err
	}
	l.spec.Duration = pick(s, 4*time.Second, 500*time.Millisecond)
	sizing := summary.Sizing{Label: sized.label, Batches: sized.batchRecords > 1}
	for _, rate := range sized.rates {
		l.spec.Rate = pick(s, rate, rate/20)
		r, err := c.run(ctx, l, bench.Setup{Append: true})
		if err != nil {
			return t, err
		}
		cores := brokerCores(r)
		log.Printf("  %.0f records/s: %.3f cores", rate, cores)
		if brokerBehind(r) {
			log.Print("  the machine did not keep up, so the table leaves this rate out")
			continue
		}
		sizing.Points = append(sizing.Points, summary.SizingPoint{Rate: rate, Cores: cores})
	}
	t.Sizings = []summary.Sizing{sizing}
	return t, nil
}

// busyReplicas is the number of partitions from which the IOPS of one are derived.
const busyReplicas = 3000

// measureReplicaIOPS measures the requests that a busy replica costs, as the difference between a
// broker with many and one with few. The records arrive in bursts, so that both brokers need
// about as many writes for their journals, and neither reaches the limit of its volume.
func (s *session) measureReplicaIOPS(ctx context.Context) (t summary.Table, err error) {
	s.stopAll()                // the brokers of earlier steps would disturb the runs
	rates := []float64{40, 20} // MB/s; the journal reaches its full size sooner at the higher one
	fewReplicas, manyReplicas := 12, pick(s, busyReplicas, 20)
	few, err := s.measureWrites(ctx, fewReplicas, rates, 10*time.Second)
	if err != nil {
		return t, err
	}
	many, err := s.measureWrites(ctx, manyReplicas, rates, 40*time.Second)
	if err != nil {
		return t, err
	}
	for i, rate := range rates {
		t.ReplicaIOPS = append(t.ReplicaIOPS, summary.IOPSPoint{Rate: rate, IOPS: (many[i] - few[i]) / float64(manyReplicas-fewReplicas)})
	}
	return t, nil
}

// measureWrites returns the write requests a second of a new broker on a volume, for each rate in
// MB/s. A run at the first rate warms it up.
func (s *session) measureWrites(ctx context.Context, partitions int, rates []float64, length time.Duration) (iops []float64, err error) {
	v, err := s.newVolume(pageProfile, "-volume-gib=12") // on a smaller one, the journal would stay below its full size
	if err != nil {
		return nil, err
	}
	defer closeVolume(v)
	c := &cluster{name: s.names()[millrace], binary: s.binary, parent: v.Path()}
	defer c.stop()
	if err := c.start(ctx, 1); err != nil {
		return nil, err
	}
	l := load{spec: bench.Spec{BatchRecords: 16, Arrivals: "bursty:160", Producers: 2, InFlight: 10, Partitions: partitions, Consume: "after"}}
	if l.spec.Topic, _, err = createTopic(ctx, l, c); err != nil { // it ends with the broker
		return nil, err
	}
	if err := c.writeToEachPartition(ctx, l.spec); err != nil {
		return nil, err
	}
	for _, rate := range slices.Concat(rates[:1], rates) {
		l.spec.Rate = rate * 1e6 / valueBytes
		l.spec.Duration = length
		before, errBefore := v.Writes()
		began := time.Now()
		_, errRun := c.run(ctx, load{spec: s.scaled(l.spec)}, bench.Setup{Append: true, Unread: true})
		after, errAfter := v.Writes()
		if err := errors.Join(errBefore, errRun, errAfter); err != nil {
			return nil, err
		}
		iops = append(iops, float64(after-before)/time.Since(began).Seconds())
		log.Printf("  %d partitions at %g MB/s: %.0f writes/s", partitions, rate, iops[len(iops)-1])
	}
	return iops[1:], nil
}

// brokerCores returns the cores that all brokers have used together.
func brokerCores(r *bench.Result) float64 { return r.BrokerCPU().Seconds() / r.Load.Elapsed.Seconds() }
