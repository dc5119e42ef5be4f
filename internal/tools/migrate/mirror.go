package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/config/foreign"
	"github.com/millrace/millrace/internal/fetch"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// mirrorNode is the node id of the copy: the default of a server without configuration.
const mirrorNode = 1

// MirrorOptions say which cluster to copy, and to which directory.
type MirrorOptions struct {
	Source  *kgo.Client
	Timeout time.Duration // longest wait for a leader that is missing or does not respond, if Run is to end
	Dir     string        // a new directory, or one of an earlier mirror
	Topics  []string      // nil: all topics and the offsets of groups
	Log     *slog.Logger  // warnings about the files
	Note    func(text string)
}

// Mirror copies a cluster. It keeps no state besides the logs themselves, whose ends are the
// progress of the copy.
type Mirror struct {
	options MirrorOptions
	source  *kadm.Client
	store   *store
	cfg     *config.Config
	noted   sync.Map // notes that were given

	deciding sync.Mutex // serialises changes of the metadata
	copies   map[string]*copied
	bytes    atomic.Int64 // bytes of the copied batches in this run
	records  atomic.Int64
	behind   atomic.Int64 // lag of the copy in records, as far as known
}

// copied is the copy of one partition. During a round it belongs to the goroutine of its leader.
type copied struct {
	topic       *meta.Topic
	number      int32
	log         *engine.Log
	config      engine.Config
	leader      int32
	epoch       int32     // leader epoch in our metadata, above all epochs in the log
	sourceEpoch int32     // leader epoch in the source
	sourceID    wire.UUID // zero if the source has no topic ids

	// start and end: last known start and end offset of the source; end is -1 before the first
	// response
	start, end int64
	deletedTo  int64 // the source has deleted the records below this offset on purpose; see confirmStarts
	lostTo     int64 // a loss has moved the start of the source to this offset; see confirmStarts
	keptTo     int64 // end of the last records of the copy for which the source is known to have fillers
	goal       int64 // end offset of the source in the first response
	// written is the end of the leader's log at the start of a run that is to end. Records above the
	// high watermark may be acknowledged, so the run waits for them until waitUntil.
	written    int64
	waitUntil  time.Time
	behind     int64 // part of Mirror.behind for this partition
	allowsGaps bool  // the log accepts gaps between offsets
	dirty      int64 // bytes since the last flush
	counted    int64 // records below this offset are copied again and do not count as progress

	deleteRetentionMs int64 // delete.retention.ms of the topic in the source
	// currentAt is the last time at which the copy is known to have had no record that the source
	// had removed, or to have had all records of the source. It is zero for an earlier call's copy.
	currentAt time.Time
	compared  bool // the copy was compared with the source since it last had all records
	// fedAt is the last time at which its leader has sent any records, or the copy has lacked none.
	fedAt time.Time

	unanswered error // the error of the last fetch from the present leader, if it got no response

	pace fetch.Pace
	// restUntil keeps a partition whose reads are slow out of the requests, while others have a backlog.
	restUntil time.Time
	slow      bool // the source has given up a read since the copy last had all records
	// verified means that the source still had the last batch of the copy. It matters without topic ids.
	verified       bool
	lossesCompared bool // compareLosses has run for the present leader
	omitsEpoch     bool // the source has lost the last offset of the copy; see endsInLoss
}

// done reports whether everything was copied that existed at the first response.
func (p *copied) done() bool {
	end := p.next()
	return p.end >= 0 && end >= p.goal && (end >= p.written || (end >= p.end && time.Now().After(p.waitUntil)))
}

func (p *copied) String() string { return fmt.Sprintf("%s-%d", p.topic.Name, p.number) }

// trim deletes the records that the source has deleted.
func (p *copied) trim() error {
	start := min(p.deletedTo, p.log.LogEnd())
	if start <= p.log.LogStart() {
		return nil
	}
	if err := p.log.DeleteBefore(start); err != nil {
		return err
	}
	_, err := p.log.Retain(time.Now().UnixMilli(), p.log.LogEnd())
	return err
}

// OpenMirror opens or creates the directory of the copy.
func OpenMirror(ctx context.Context, o MirrorOptions) (*Mirror, error) {
	m := &Mirror{options: o, source: kadm.NewClient(o.Source), copies: map[string]*copied{}}
	from, err := m.source.Metadata(ctx)
	if err != nil {
		return nil, err
	}
	if m.cfg, err = config.Load("", nil); err != nil {
		return nil, err
	}
	m.store, err = openStore(vfs.OS, o.Dir, mirrorNode, from.Cluster, o.Log)
	switch {
	case errors.Is(err, vfs.ErrLocked):
		return nil, &Error{"data_dir_in_use", err.Error(), "another server or mirror uses this directory; stop it first"}
	case errors.Is(err, engine.ErrForeign):
		return nil, &Error{"data_dir_foreign", err.Error(), "use a new or empty directory, or one of an earlier mirror"}
	case err != nil:
		return nil, &Error{"data_dir", err.Error(), "use a new or empty directory, or one of an earlier mirror of the same cluster"}
	}
	im := m.store.quorum.Image()
	if im.BrokerCount() > 0 {
		m.store.abandon()
		return nil, &Error{"served", "a server has run in " + o.Dir + ", so it is a separate cluster and may have other records", "use a new directory"}
	}
	if im.ClusterID() == "" {
		err = m.store.decide(meta.Bootstrap(m.store.dir.ClusterID()))
	}
	if err == nil {
		err = m.reserveProducerIDs(0)
	}
	if err != nil {
		m.store.abandon()
		return nil, err
	}
	return m, nil
}

// noteOnce gives a note, unless it was given before.
func (m *Mirror) noteOnce(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if _, said := m.noted.LoadOrStore(text, true); !said {
		m.options.Note(text)
	}
}

// lookEvery is the interval between two requests for topics and leaders.
const lookEvery = 10 * time.Second

// Run copies until the context ends, or with exit until everything was copied that existed at the
// start.
func (m *Mirror) Run(ctx context.Context, exit bool) error {
	stop := make(chan struct{})
	var beside sync.WaitGroup
	beside.Go(func() { m.tick(stop) })
	defer func() { close(stop); beside.Wait() }()
	for well := time.Now(); ; { // last time when all partitions had a leader
		there, err := m.readSource(ctx)
		if err == nil {
			if err := m.adopt(there); err != nil {
				return err
			}
			if err = m.leaderless(); exit && err == nil {
				if err = m.unanswered(); err == nil {
					err = m.readLogEnds(ctx)
				}
			}
			if exit && m.reached() {
				return nil
			}
		}
		switch {
		case err == nil:
		case ctx.Err() != nil:
			return ctx.Err()
		case len(m.copies) == 0 || (exit && time.Since(well) > m.options.Timeout):
			return err
		default: // the source may be restarting
			m.noteOnce("%v; trying again", err)
			pause(ctx)
		}
		if there != nil {
			if err := m.round(ctx, exit); errors.As(err, new(*engine.RefusalError)) {
				return &Error{"machine_limit", err.Error(), "then call the command again; it continues at the end of the copy"}
			} else if errors.Is(err, engine.ErrDiskFull) {
				return &Error{"no_space", "the disk of the copy is full: " + err.Error(),
					"free some space and call the command again; it continues at the end of the copy"}
			} else if err != nil {
				return err
			}
		}
		if err == nil { // on a slow link a round takes longer than the timeout
			well = time.Now()
		}
	}
}

// leaderless returns an error for a partition that cannot be copied now, because it has no leader.
func (m *Mirror) leaderless() error {
	for _, p := range m.copies {
		if p.leader < 0 {
			return &Error{"no_leader", p.String() + " has no leader", "millrace cluster health shows the cause"}
		}
	}
	return nil
}

// unanswered returns an error for an incomplete partition whose leader does not respond.
func (m *Mirror) unanswered() error {
	for _, p := range m.copies {
		if p.unanswered != nil && !p.done() {
			return &Error{"unreachable", fmt.Sprintf("broker %d, the leader of %s, does not respond: %v", p.leader, p, p.unanswered),
				"check the connection to that broker and call the command again; it continues at the end of the copy"}
		}
	}
	return nil
}

// reached reports whether everything was copied that existed at the start.
func (m *Mirror) reached() bool {
	for _, p := range m.copies {
		if !p.done() || p.waitUntil.IsZero() {
			return false
		}
	}
	return true
}

// round copies from each leader in a goroutine, until lookEvery has passed or a leader has changed.
func (m *Mirror) round(ctx context.Context, exit bool) error {
	byLeader := map[int32][]*copied{}
	for _, p := range m.copies {
		if p.leader >= 0 {
			byLeader[p.leader] = append(byLeader[p.leader], p)
		}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	until := time.Now().Add(lookEvery)
	var changed atomic.Bool
	more := func() bool { return ctx.Err() == nil && !changed.Load() && time.Now().Before(until) }
	var leaders sync.WaitGroup
	for leader, list := range byLeader {
		slices.SortFunc(list, func(a, b *copied) int {
			return cmp.Or(strings.Compare(a.topic.Name, b.topic.Name), cmp.Compare(a.number, b.number))
		})
		leaders.Go(func() {
			switch err := m.follow(ctx, leader, list, more, exit); {
			case errors.Is(err, errSourceChanged):
				pause(ctx) // the source may not be ready
				changed.Store(true)
			case err != nil:
				cancel(err)
			}
		})
	}
	leaders.Wait()
	if len(byLeader) == 0 && !exit {
		_ = clock.Sleep(ctx, time.Second) // the cause is returned
	}
	return context.Cause(ctx)
}

// origin has the topics and settings of the source cluster.
type origin struct {
	topics   kadm.TopicDetails // all topics
	chosen   []string          // topics to copy
	settings map[string]map[string]string
	// deleteRetentionMs has the value of each topic, also if it is the default of the brokers.
	deleteRetentionMs map[string]int64
	groups            map[string]map[string]string // settings by group id; nil if they are not copied
}

// readSource reads the topics, settings and leaders of the source cluster.
func (m *Mirror) readSource(ctx context.Context) (*origin, error) {
	from, err := m.source.Metadata(ctx)
	if err != nil {
		return nil, err
	}
	for _, name := range m.options.Topics {
		if _, ok := from.Topics[name]; !ok && len(m.copies) == 0 {
			return nil, UnknownTopicError(name)
		}
	}
	there := &origin{topics: from.Topics}
	for name, t := range from.Topics {
		if !m.isChosen(name) {
			continue
		}
		if t.Err != nil {
			return nil, fmt.Errorf("%s: %w", name, t.Err)
		}
		there.chosen = append(there.chosen, name)
	}
	slices.Sort(there.chosen)
	if err := m.readSettings(ctx, there); err != nil {
		return nil, err
	}
	if slices.Contains(there.chosen, meta.OffsetsTopic) || m.options.Topics == nil {
		if there.groups, err = m.readGroupSettings(ctx); err != nil {
			return nil, err
		}
	}
	return there, nil
}

// adopt updates our metadata to that of the source.
func (m *Mirror) adopt(there *origin) error {
	for _, name := range there.chosen {
		if err := m.topic(there.topics[name], there.settings[name], there.deleteRetentionMs[name]); err != nil {
			return err
		}
	}
	for name, p := range m.copies {
		if t, ok := there.topics[p.topic.Name]; !ok || m.idOf(t) != p.topic.ID || int(p.number) >= len(t.Partitions) {
			m.noteOnce("topic %s was deleted in the source cluster; its copy stays", p.topic.Name)
			m.behind.Add(-p.behind)
			delete(m.copies, name)
		}
	}
	return m.updateGroups(there.groups)
}

// readSettings reads the settings that were set on the chosen topics themselves, and the defaults
// that keep more records than ours.
func (m *Mirror) readSettings(ctx context.Context, there *origin) error {
	all := map[string]map[string]string{}
	there.settings, there.deleteRetentionMs = all, map[string]int64{}
	if len(there.chosen) == 0 {
		return nil
	}
	response, err := m.source.DescribeTopicConfigs(ctx, there.chosen...)
	if err != nil {
		return err
	}
	ours := map[string]string{}
	for _, e := range m.cfg.DescribeTopic(nil) {
		ours[e.Name] = e.Value
	}
	for _, t := range response {
		if t.Err != nil {
			return fmt.Errorf("settings of %s: %w", t.Name, t.Err)
		}
		for _, c := range t.Configs {
			if c.Value != nil {
				translated := foreign.Translate(c.Key, *c.Value)
				if translated.Inexact && c.Source == kmsg.ConfigSourceDynamicTopicConfig {
					m.noteOnce("%s: the setting %s=%s was changed to %s, the nearest value that Millrace accepts", t.Name, c.Key, *c.Value, translated.Text)
				}
				c.Value = &translated.Text
			}
			if c.Key == "delete.retention.ms" {
				// Without a number the mirror expects that tombstones are removed at once.
				there.deleteRetentionMs[t.Name], _ = strconv.ParseInt(c.MaybeValue(), 10, 64)
			}
			// Without the default of the source's brokers, the copy might remove records that they keep.
			if own, known := ours[c.Key]; c.Source != kmsg.ConfigSourceDynamicTopicConfig &&
				(!known || c.Value == nil || KeepingMost(c.Key, own, *c.Value) == own) {
				continue
			}
			if c.Key == tieredSetting && strings.EqualFold(strings.TrimSpace(c.MaybeValue()), "true") {
				m.noteOnce("%s is tiered in the source; the copy has all its records on this disk, and is not tiered", t.Name)
				continue
			}
			if _, err := m.cfg.TopicConfig(map[string]string{c.Key: c.MaybeValue()}); err != nil {
				m.noteOnce("%s: the setting %s=%s was ignored: %v", t.Name, c.Key, c.MaybeValue(), err)
				continue
			}
			if all[t.Name] == nil {
				all[t.Name] = map[string]string{}
			}
			all[t.Name][c.Key] = c.MaybeValue()
		}
	}
	return nil
}

// topic updates the metadata and the copies of one topic.
func (m *Mirror) topic(t kadm.TopicDetail, settings map[string]string, deleteRetentionMs int64) error {
	want := &meta.Topic{Name: t.Topic, ID: m.idOf(t), Config: settings, Partitions: make([]meta.Partition, len(t.Partitions))}
	for _, p := range t.Partitions.Sorted() {
		if int(p.Partition) >= len(want.Partitions) {
			return fmt.Errorf("the metadata does not contain all partitions of %s", t.Topic)
		}
		want.Partitions[p.Partition].LeaderEpoch = max(p.LeaderEpoch, 0)
	}
	if err := m.updateTopic(want); err != nil {
		return err
	}
	here := m.store.quorum.Image().TopicByID(want.ID)
	c, err := m.cfg.TopicConfig(settings)
	if err != nil {
		return fmt.Errorf("%s: %w", t.Topic, err)
	}
	for _, detail := range t.Partitions {
		key := fmt.Sprintf("%s-%d", t.Topic, detail.Partition)
		p := m.copies[key]
		if p == nil || p.topic.ID != here.ID {
			p = &copied{number: detail.Partition, end: -1}
			m.copies[key] = p
		}
		// The log accepts gaps under every cleanup policy, because older records may have been
		// compacted.
		p.config = engine.Config{SegmentBytes: c.SegmentBytes, SegmentIndexBytes: c.SegmentIndexBytes, RetentionMs: -1, Compacted: true, Standby: true}
		p.log, p.deleteRetentionMs = m.store.dir.Log(t.Topic, here.ID, detail.Partition, p.config), deleteRetentionMs
		if p.leader != detail.Leader && p.behind > 0 {
			p.currentAt, p.compared = time.Time{}, false // each replica compacts by itself
		}
		if p.leader != detail.Leader || p.sourceEpoch != detail.LeaderEpoch {
			p.verified = false
			p.unanswered = nil
			p.lossesCompared, p.omitsEpoch = false, false
		}
		p.sourceID = wire.UUID(t.ID)
		p.topic = here
		p.leader = detail.Leader
		p.epoch = here.Partitions[detail.Partition].LeaderEpoch
		p.sourceEpoch = detail.LeaderEpoch
		if err := WhenReady(p.log, p.log.Ready); err != nil {
			return fmt.Errorf("%s: %w", p, err)
		}
		if err := p.trim(); err != nil {
			return fmt.Errorf("%s: %w", p, err)
		}
	}
	return nil
}

// updateTopic updates the metadata of a topic. Each partition gets a leader epoch above all epochs
// in its log, because a server that starts here leads in that epoch. A changed topic is removed and
// created again in one decision.
func (m *Mirror) updateTopic(want *meta.Topic) error {
	m.deciding.Lock()
	defer m.deciding.Unlock()
	im := m.store.quorum.Image()
	var records []meta.Record
	if have := im.TopicByName(want.Name); have != nil {
		if have.ID != want.ID {
			m.noteOnce("topic %s was deleted and created again in the source cluster, and so is its copy", want.Name)
		}
		same := have.ID == want.ID && maps.Equal(have.Config, want.Config) && len(have.Partitions) == len(want.Partitions)
		for i := range want.Partitions {
			if have.ID == want.ID && i < len(have.Partitions) {
				same = same && want.Partitions[i].LeaderEpoch < have.Partitions[i].LeaderEpoch
				want.Partitions[i].LeaderEpoch = max(want.Partitions[i].LeaderEpoch, have.Partitions[i].LeaderEpoch-1)
			}
		}
		if same {
			return nil
		}
		records = append(records, meta.RemoveTopicRecord{ID: have.ID})
	}
	return m.store.decide(append(records, topicRecords(want, mirrorNode, wire.UUID{})...))
}

// tick calls the periodic work of the logs, as a broker does.
func (m *Mirror) tick(stop chan struct{}) {
	clock := time.NewTicker(time.Second)
	defer clock.Stop()
	for {
		select {
		case <-stop:
			return
		case now := <-clock.C:
			_ = m.store.dir.Tick(now.UnixMilli()) // the next append returns the error
		}
	}
}

// Progress returns the copied records and bytes of this run, and the lag in records.
func (m *Mirror) Progress() (records, bytes, behind int64) {
	return m.records.Load(), m.bytes.Load(), m.behind.Load()
}

// Close closes the directory cleanly, so that a server can start on it.
func (m *Mirror) Close() error {
	var err error
	for _, p := range m.copies {
		err = errors.Join(err, p.trim())
		if end := p.log.LogEnd(); p.log.LastStable(end) < end {
			m.noteOnce("%s has an open transaction: the server ends it if its coordinator knows it; otherwise millrace txn abort --hanging ends it there", p)
		}
	}
	return errors.Join(err, m.store.close())
}

type (
	// MirroredPartition is the state of the copy of a partition.
	MirroredPartition struct {
		Topic     string `json:"topic"`
		Partition int32  `json:"partition"`
		Start     int64  `json:"start_offset"`
		End       int64  `json:"end_offset"`
		Behind    int64  `json:"behind"`
		// Unreadable counts the offsets that the leader had at the start of a run with an end, and that
		// have stayed above the high watermark.
		Unreadable int64 `json:"unreadable"`
	}
	// MirrorResult has the schema millrace.log.mirror/v1.
	MirrorResult struct {
		Schema     string              `json:"schema"`
		To         string              `json:"to"`
		Records    int64               `json:"records"`
		Bytes      int64               `json:"bytes"`
		Behind     int64               `json:"behind"`
		Partitions []MirroredPartition `json:"partitions"`  // sorted by name and number
		LeftBehind []LeftBehind        `json:"left_behind"` // The caller sets it from Mirror.LeftBehind.
	}
)

// Result returns the state of the copy. It is called when Run has returned.
func (m *Mirror) Result() *MirrorResult {
	r := &MirrorResult{"millrace.log.mirror/v1", m.store.dir.Path(), m.records.Load(), m.bytes.Load(), m.behind.Load(), []MirroredPartition{}, nil}
	for _, p := range m.copies {
		r.Partitions = append(r.Partitions,
			MirroredPartition{p.topic.Name, p.number, p.log.LogStart(), p.log.LogEnd(), p.behind, max(p.written-max(p.end, p.next()), 0)})
	}
	slices.SortFunc(r.Partitions, func(a, b MirroredPartition) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return r
}
