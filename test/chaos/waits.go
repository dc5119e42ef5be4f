package main

import (
	"flag"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// maxWaitAfterKill is the longest time for which a producer may go without an acknowledgement.
	maxWaitAfterKill = 1500 * time.Millisecond
	// metadataAge is a little more than the default MetadataMinAge of franz-go. A client with younger
	// metadata does not ask again, whatever the brokers do.
	metadataAge = 5200 * time.Millisecond
)

// waits is the command `chaos waits`. It kills the leader of a partition while a producer of each client
// library writes to it with its default settings. A wait above maxWaitAfterKill is an anomaly.
func waits(args []string) error {
	f := flag.NewFlagSet("chaos waits", flag.ExitOnError)
	kills := f.Int("kills", 6, "number of kills; each takes about 7 s")
	dir := f.String("dir", filepath.Join("dist", "chaos", "waits"), "directory for the files of a failed run")
	seed := f.Uint64("seed", uint64(time.Now().UnixNano()), "name of the run; the kills are not random")
	s := subjectFlags(f)
	_ = f.Parse(args)
	if *kills < 1 {
		return fmt.Errorf("-kills is %d, but must be at least 1", *kills)
	}
	return run(fmt.Sprint("waits -kills ", *kills), *seed, *dir, s, func(h *history, dir string, say func(string, ...any)) ([]string, error) {
		return runWaits(h, *kills, dir, s, say)
	})
}

func runWaits(h *history, kills int, dir string, s *subject, say func(string, ...any)) (anomalies []string, err error) {
	c, err := newCluster(dir, s, false)
	if c != nil {
		defer c.close()
	}
	if err == nil {
		err = c.create(topic, 1)
	}
	if err != nil {
		return nil, err
	}
	var metadata metadataReads
	producer, err := kgo.NewClient(kgo.SeedBrokers(c.at.Clients...), kgo.DefaultProduceTopic(topic), kgo.WithHooks(&metadata))
	if err != nil {
		return nil, err
	}
	programs, err := startPrograms(h, c, dir, nil, nil, say)
	if err != nil {
		return nil, err
	}
	clients := append(programs, startFranzProducer(h, c, period, producer))
	if err := awaitProducers(h, len(clients)); err != nil {
		return nil, err
	}
	all := map[string][]time.Duration{}
	for i := range kills {
		victims, what, err := c.nextVictims(&metadata, i%2 == 1)
		if err != nil {
			return nil, err
		}
		killed := time.Now()
		c.kill(victims...)
		if err := awaitProducers(h, len(clients)); err != nil {
			return nil, fmt.Errorf("after kill %d: %w", i+1, err)
		}
		longest := longestWaits(h.all(), killed, time.Now())
		var texts []string
		for _, who := range slices.Sorted(maps.Keys(longest)) {
			wait := longest[who].Round(time.Millisecond)
			all[who] = append(all[who], wait)
			texts = append(texts, fmt.Sprint(who, " ", wait))
			if wait > maxWaitAfterKill {
				anomalies = append(anomalies, fmt.Sprintf("slow: %s waited %s after kill %d", who, wait, i+1))
			}
		}
		say("kill %d, %s: %s", i+1, what, strings.Join(texts, ", "))
		if err := c.restart(victims...); err != nil {
			return nil, err
		}
	}
	for _, who := range slices.Sorted(maps.Keys(all)) {
		slices.Sort(all[who])
		say("%s: median %s, longest %s", who, all[who][kills/2], all[who][kills-1])
	}
	for _, cl := range clients {
		if err := cl.stopProducing(); err != nil {
			return nil, err
		}
		if err := cl.stopConsuming(); err != nil {
			return nil, err
		}
	}
	if n := h.count(failed); n > 0 {
		anomalies = append(anomalies, fmt.Sprintf("failed: the producers have given up %d orders", n))
	}
	return anomalies, nil
}

// nextVictims waits until the cluster and franz-go are ready for a kill. It returns the leader of the
// partition, and with controllerToo the controller, which becomes the leader if it is a broker.
func (c *cluster) nextVictims(metadata *metadataReads, controllerToo bool) (victims []int, what string, err error) {
	if err := c.awaitInSync(topic, time.Minute); err != nil {
		return nil, "", err
	}
	controller, err := c.controller()
	if err == nil && controllerToo && controller < nodes {
		err = c.makeLeader(topic, controller)
	}
	if err != nil {
		return nil, "", err
	}
	if err := waitFor(time.Minute, func() bool { return metadata.age() > metadataAge }); err != nil {
		return nil, "", fmt.Errorf("franz-go keeps asking for metadata: %w", err)
	}
	all, err := c.partitions(topic)
	if err != nil {
		return nil, "", err
	}
	leader := int(all[0].Leader) - 1
	switch {
	case leader == controller:
		return []int{leader}, "leader and controller", nil
	case controllerToo && controller >= nodes:
		return []int{leader, controller}, "leader and controller", nil
	}
	return []int{leader}, "leader", nil
}

// awaitProducers waits for a new acknowledgement of each producer. It ignores those of the first
// 100 ms, which may still come from a leader that has been killed.
func awaitProducers(h *history, producers int) error {
	seen, since := len(h.all()), time.Now().Add(100*time.Millisecond)
	if err := waitFor(time.Minute, func() bool { return len(longestWaits(h.all()[seen:], since, time.Now())) == producers }); err != nil {
		return fmt.Errorf("some producer gets no acknowledgement: %w", err)
	}
	return nil
}

// metadataReads is a hook of franz-go that notes the time of the last Metadata response.
type metadataReads struct{ last atomic.Int64 } // ns since 1970

func (m *metadataReads) OnBrokerRead(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if key == kmsg.Metadata.Int16() {
		m.last.Store(time.Now().UnixNano())
	}
}

func (m *metadataReads) age() time.Duration { return time.Since(time.Unix(0, m.last.Load())) }
