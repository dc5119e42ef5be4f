package config

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
)

// Durability is millrace.durability. It tells how safe a batch is when a request with acks=all is
// acknowledged.
type Durability uint8

const (
	Fsync      Durability = iota // every in-sync replica has called fdatasync
	Replicated                   // the record is in the page cache of each in-sync replica; a flush begins within 30 ms
	OS                           // the record is in the same page caches, but only the operating system flushes it
)

// Sentence describes the durability of an acknowledged batch, for banners and reports.
func (d Durability) Sentence() string {
	return [...]string{
		"acks=all is acknowledged after fdatasync on every in-sync replica",
		"acks=all is acknowledged from the page cache of every in-sync replica; a flush begins within 30 ms",
		"acks=all is acknowledged from the page cache of every in-sync replica, flushed by the operating system",
	}[d]
}

func (d Durability) String() string { return [...]string{"fsync", "replicated", "os"}[d] }

// TopicConfig has the parsed topic settings that a partition needs. Times are in milliseconds,
// sizes in bytes.
type TopicConfig struct {
	SegmentBytes         int32
	SegmentMs            int64
	SegmentJitterMs      int64
	SegmentIndexBytes    int32
	IndexIntervalBytes   int32
	Preallocate          bool
	RetentionMs          int64 // -1: no limit
	RetentionBytes       int64 // -1: no limit
	FileDeleteDelayMs    int64
	CleanupCompact       bool
	CleanupDelete        bool
	DeleteRetentionMs    int64
	MinCompactionLagMs   int64
	MaxCompactionLagMs   int64
	MinCleanableRatio    float64
	MaxMessageBytes      int32
	MaxDecompressedBytes int32 // largest size of one record
	Recompress           bool  // batches are stored with Codec, whatever codec the producer used
	Codec                int8  // Kafka's number: 0 none, 1 gzip, 2 snappy, 3 lz4, 4 zstd
	GzipLevel            int32
	LZ4Level             int32
	ZstdLevel            int32
	LogAppendTime        bool
	TimestampBeforeMaxMs int64
	TimestampAfterMaxMs  int64
	MinInsyncReplicas    int32
	UncleanElection      bool
	FlushMessages        int64
	FlushMs              int64
	Durability           Durability
	AllButOne            bool // millrace.fsync.replicas=all-but-one
	HeaderOnly           bool // millrace.batch.validation=header, and not compacted

	// Tiered is remote.storage.enable. A tiered topic is never compacted.
	Tiered       bool
	CopyDisabled bool
	// The limits of a tiered topic, with the values for which -2 and -1 stand. -1: no limit.
	LocalRetentionMs, LocalRetentionBytes int64
	CopyLagMs, CopyLagBytes               int64
}

// IsFsynced reports whether acks=all waits for an fsync. Users of Kafka ask for that with
// flush.messages=1 or flush.ms=0.
func (t TopicConfig) IsFsynced() bool {
	return t.Durability == Fsync || t.FlushMessages == 1 || t.FlushMs <= 0
}

// IsFsynced is TopicConfig.IsFsynced for the values of a topic's settings. A missing one asks for
// no fsync.
func IsFsynced(values map[string]string) bool {
	t := TopicConfig{Durability: OS, FlushMs: math.MaxInt64}
	for key, text := range values {
		t.apply(key, text)
	}
	return t.IsFsynced()
}

// TopicConfig returns the settings of a topic: its own settings, and for the others the defaults of
// the broker. The error has Kafka's wording. The result is valid after an error, too, and then has
// all settings that are valid.
func (c *Config) TopicConfig(set map[string]string) (TopicConfig, error) {
	st := c.state.Load()
	return st.topic.with(set, st.hasBucket())
}

// TopicsUnder returns a func that returns the settings of a topic under these dynamic broker
// settings. The controller uses it because its image may be newer than the settings in force here.
// Invalid settings of a topic are ignored.
func (c *Config) TopicsUnder(broker, cluster map[string]string) func(set map[string]string) TopicConfig {
	return c.state.Load().topicsUnder(broker, cluster)
}

// TopicsOfBroker is TopicsUnder for another broker, whose BrokerDefaults take the place of this
// node's file. If they are not known, its durability is taken to be the weakest.
func (c *Config) TopicsOfBroker(file, broker, cluster map[string]string) func(set map[string]string) TopicConfig {
	st := *c.state.Load()
	st.set, st.adopted = nil, file
	if file == nil {
		st.adopted = map[string]string{durability: OS.String()}
	}
	return st.topicsUnder(broker, cluster)
}

func (st state) topicsUnder(broker, cluster map[string]string) func(set map[string]string) TopicConfig {
	st.dynamic = [2]layer{{broker, DynamicBroker}, {cluster, DynamicDefaultBroker}}
	defaults := st.topicDefaults()
	return func(set map[string]string) TopicConfig {
		t, _ := defaults.with(set, st.hasBucket())
		return t
	}
}

func (t TopicConfig) with(set map[string]string, hasBucket bool) (TopicConfig, error) {
	if len(set) == 0 {
		return t, nil
	}
	var mistakes, unknown []error
	for _, key := range slices.Sorted(maps.Keys(set)) {
		text := set[key]
		switch err := refuseTopic(key, text); {
		case err == nil:
			t.apply(key, strings.TrimSpace(text))
		case lookup(Topic, key) == nil:
			unknown = append(unknown, err)
		default:
			mistakes = append(mistakes, err)
		}
	}
	mistakes = append(unknown, mistakes...) // Kafka checks the names first
	if t.MinCompactionLagMs > t.MaxCompactionLagMs {
		message := fmt.Sprintf("conflict topic config setting min.compaction.lag.ms (%d) > max.compaction.lag.ms (%d)",
			t.MinCompactionLagMs, t.MaxCompactionLagMs)
		mistakes = append(mistakes, refused(message))
	}
	if _, asked := set["millrace.batch.validation"]; asked && t.HeaderOnly && t.CleanupCompact {
		mistakes = append(mistakes, refused("Invalid value header for configuration millrace.batch.validation: a compacted topic needs its records checked"))
	}
	if err := t.settleTiering(set, hasBucket); err != nil {
		mistakes = append(mistakes, err)
	}
	t.HeaderOnly = t.HeaderOnly && !t.CleanupCompact
	if len(mistakes) > 0 {
		return t, mistakes[0]
	}
	return t, nil
}

// topicDefaults returns the settings of a topic that has none of its own.
func (st *state) topicDefaults() TopicConfig {
	var t TopicConfig
	for i := range Topic {
		text, _ := st.topicDefault(&Topic[i])
		t.apply(Topic[i].Name, strings.TrimSpace(text))
	}
	t.HeaderOnly = t.HeaderOnly && !t.CleanupCompact
	return t
}

// apply sets one field. The text has been checked.
func (t *TopicConfig) apply(key, text string) {
	long := func() int64 { n, _ := strconv.ParseInt(text, 10, 64); return n }
	truth := func() bool { return strings.EqualFold(text, "true") }
	switch key {
	case "segment.bytes":
		t.SegmentBytes = int32(long())
	case "segment.ms":
		t.SegmentMs = long()
	case "segment.jitter.ms":
		t.SegmentJitterMs = long()
	case "segment.index.bytes":
		t.SegmentIndexBytes = int32(long())
	case "index.interval.bytes":
		t.IndexIntervalBytes = int32(long())
	case "preallocate":
		t.Preallocate = truth()
	case "retention.ms":
		t.RetentionMs = max(long(), -1) // any negative value of the broker setting means no limit
	case "retention.bytes":
		t.RetentionBytes = long()
	case "file.delete.delay.ms":
		t.FileDeleteDelayMs = long()
	case "cleanup.policy":
		policies := splitList(text)
		t.CleanupCompact, t.CleanupDelete = slices.Contains(policies, "compact"), slices.Contains(policies, "delete")
	case "delete.retention.ms":
		t.DeleteRetentionMs = long()
	case "min.compaction.lag.ms":
		t.MinCompactionLagMs = long()
	case "max.compaction.lag.ms":
		t.MaxCompactionLagMs = long()
	case "min.cleanable.dirty.ratio":
		t.MinCleanableRatio, _ = parseDouble(text)
	case "max.message.bytes":
		t.MaxMessageBytes = int32(long())
	case "max.decompressed.message.bytes":
		t.MaxDecompressedBytes = int32(long())
	case "compression.type":
		codec := slices.Index([]string{"uncompressed", "gzip", "snappy", "lz4", "zstd"}, text)
		t.Recompress, t.Codec = codec >= 0, int8(max(codec, 0))
	case "compression.gzip.level":
		t.GzipLevel = int32(long())
	case "compression.lz4.level":
		t.LZ4Level = int32(long())
	case "compression.zstd.level":
		t.ZstdLevel = int32(long())
	case "message.timestamp.type":
		t.LogAppendTime = text == "LogAppendTime"
	case "message.timestamp.before.max.ms":
		t.TimestampBeforeMaxMs = long()
	case "message.timestamp.after.max.ms":
		t.TimestampAfterMaxMs = long()
	case "min.insync.replicas":
		t.MinInsyncReplicas = int32(long())
	case "unclean.leader.election.enable":
		t.UncleanElection = truth()
	case "flush.messages":
		t.FlushMessages = long()
	case "flush.ms":
		t.FlushMs = long()
	case "remote.storage.enable":
		t.Tiered = truth()
	case "remote.log.copy.disable":
		t.CopyDisabled = truth()
	case "local.retention.ms":
		t.LocalRetentionMs = long()
	case "local.retention.bytes":
		t.LocalRetentionBytes = long()
	case "remote.copy.lag.ms":
		t.CopyLagMs = long()
	case "remote.copy.lag.bytes":
		t.CopyLagBytes = long()
	case "millrace.durability":
		t.Durability = map[string]Durability{"fsync": Fsync, "replicated": Replicated, "os": OS}[text]
	case "millrace.fsync.replicas":
		t.AllButOne = text == "all-but-one"
	case "millrace.batch.validation":
		t.HeaderOnly = text == "header"
	}
}
