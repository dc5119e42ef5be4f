package bench

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Spec is one workload. WithDefaults replaces zero values by their defaults. A result contains the
// complete Spec.
type Spec struct {
	Name string `json:"name,omitempty"` // name of the cell, in tables and files

	// Mode is raw or kgo. raw sends batches that were encoded in advance over plain connections and
	// needs little of the machine. kgo uses franz-go, a real client.
	Mode string `json:"mode"`
	// Rate is the number of records a second of all producers together. 0: as fast as the broker
	// responds.
	Rate float64 `json:"rate,omitempty"`
	// Arrivals is constant, poisson, bursty:N (N records at a time) or trace:FILE. A trace holds
	// one time a line, in seconds since the start, and is repeated.
	Arrivals string `json:"arrivals"`
	// not measured, but produced, consumed and verified
	Warmup   time.Duration `json:"warmup_ns"`
	Duration time.Duration `json:"duration_ns"` // the measured window

	// Topic is an existing, empty topic. Default: a new topic, which is deleted after the run.
	Topic string `json:"topic,omitempty"`
	// Topics is the number of topics; 0 means one. Each topic has its own partitions, producers and
	// consumers, in the numbers below.
	Topics            int               `json:"topics,omitempty"`
	Partitions        int               `json:"partitions"`
	ReplicationFactor int               `json:"replication_factor"` // -1: the cluster's default
	TopicConfigs      map[string]string `json:"topic_configs,omitempty"`

	// each has its own connection (kgo: client) and schedule
	Producers int `json:"producers"`
	// Size is the number of bytes of a value: N, lognormal:MEDIAN:SIGMA or file:PATH. A file holds
	// one size a line, and sizes are drawn from it at random.
	Size string `json:"size"`
	Keys string `json:"keys"` // none, uniform:N, zipf:N:S
	// Data is random, the kind of generated text in a value (json, log or source), or file:PATH for
	// the bytes of a file. Only random data use Entropy.
	Data string `json:"data,omitempty"`
	// PayloadFile is a file whose lines are the values, in turn and unchanged. A header of the
	// record then holds the data for verification. Size, Data and Entropy do not apply.
	PayloadFile string `json:"payload_file,omitempty"`
	// Entropy is the share of random bytes in a value, above 0 and up to 1. 0 means the default, 1.
	// The rest is repeating text. See Load.Ratio for the resulting compression.
	Entropy float64 `json:"entropy"`
	// Codec is none, gzip, snappy, lz4 or zstd. Mode raw compresses its batches before the run,
	// unless Needs.Note says why it cannot.
	Codec      string `json:"codec"`
	Acks       string `json:"acks"`       // all, 1, 0
	Idempotent bool   `json:"idempotent"` // needs acks=all
	// BatchRecords is the number of records in a batch. In mode raw it is exact and the records are
	// due together. In mode kgo it is a maximum.
	BatchRecords int           `json:"batch_records"`
	Linger       time.Duration `json:"linger_ns"` // only for mode kgo
	InFlight     int           `json:"in_flight"` // outstanding produce requests of a connection
	// Transactions is the number of records in each transaction, for mode kgo. A producer commits a
	// transaction before it begins the next one, and consumers read only committed records. 0: no
	// transactions.
	Transactions int `json:"transactions,omitempty"`

	Groups int `json:"groups"` // number of groups; each reads and verifies every record
	// Consumers is the number of consumers in each group. They share the partitions evenly, or by
	// the group protocol if GroupProtocol is set.
	Consumers     int  `json:"consumers"`
	GroupProtocol bool `json:"group_protocol,omitempty"`
	// GroupType is consumer for the protocol of KIP-848, or share for a share group (KIP-932). Both
	// need GroupProtocol. "" is a classic group.
	GroupType string `json:"group_type,omitempty"`
	// Consume is live or after. live reads while the run produces and measures the end-to-end
	// latency. after reads when the window is over, only to verify.
	Consume       string        `json:"consume"`
	FetchMaxWait  time.Duration `json:"fetch_max_wait_ns"`
	FetchMinBytes int           `json:"fetch_min_bytes"`
	FetchMaxBytes int           `json:"fetch_max_bytes"` // limit of a partition and of a fetch

	// Backlog is produced before the window. Consumers begin to read it when the window begins, and
	// the run measures the time until they have caught up.
	Backlog int64 `json:"backlog_bytes,omitempty"`
	Idle    int   `json:"idle_connections,omitempty"` // connections held open during the run
	// Churn is the number of connections opened per second. Each sends an ApiVersions request and
	// is closed.
	Churn float64 `json:"churn,omitempty"`

	Seed uint64 `json:"seed"` // seed of all random choices except the run id
}

// WithDefaults replaces zero values by their defaults.
func (s Spec) WithDefaults() Spec {
	s.Mode = cmp.Or(s.Mode, usualMode)
	s.Arrivals = cmp.Or(s.Arrivals, "constant")
	if s.PayloadFile != "" {
		s.Size = "lines"
	}
	s.Size = cmp.Or(s.Size, "1000")
	s.Keys = cmp.Or(s.Keys, "none")
	s.Codec = cmp.Or(s.Codec, "none")
	s.Acks = cmp.Or(s.Acks, "all")
	s.Consume = cmp.Or(s.Consume, "live")
	if s.Data == "random" { // earlier results have no such field
		s.Data = ""
	}
	if s.GroupType == "classic" {
		s.GroupType = ""
	}
	if s.Topics == 1 {
		s.Topics = 0
	}
	s.Partitions = cmp.Or(s.Partitions, 1)
	s.ReplicationFactor = cmp.Or(s.ReplicationFactor, -1)
	s.Producers = cmp.Or(s.Producers, 1)
	s.BatchRecords = cmp.Or(s.BatchRecords, 1)
	s.InFlight = cmp.Or(s.InFlight, 5)
	s.Groups = cmp.Or(s.Groups, 1)
	s.Consumers = cmp.Or(s.Consumers, 1)
	s.FetchMinBytes = cmp.Or(s.FetchMinBytes, 1)
	s.FetchMaxBytes = cmp.Or(s.FetchMaxBytes, 1<<20)
	s.Duration = cmp.Or(s.Duration, 10*time.Second)
	s.FetchMaxWait = cmp.Or(s.FetchMaxWait, 500*time.Millisecond)
	s.Entropy = cmp.Or(s.Entropy, 1)
	s.Seed = cmp.Or(s.Seed, 1)
	return s
}

// Validate returns an error for each setting that cannot be run, with the limit and the remedy.
func (s Spec) Validate() error {
	one := func(what, value string, of ...string) error {
		if slices.Contains(of, value) {
			return nil
		}
		return fmt.Errorf("%s %q: want one of %s", what, value, strings.Join(of, ", "))
	}
	errs := []error{
		one("mode", s.Mode, "raw", "kgo"),
		one("codec", s.Codec, "none", "gzip", "snappy", "lz4", "zstd"),
		one("acks", s.Acks, "all", "1", "0"),
		one("consume", s.Consume, "live", "after"),
		one("group type", cmp.Or(s.GroupType, "classic"), "classic", "consumer", "share"),
	}
	if s.Data != "" && !strings.HasPrefix(s.Data, "file:") {
		errs = append(errs, one("data", s.Data, "random", "json", "log", "source", "file:PATH"))
	}
	for _, c := range []struct {
		bad bool
		say string
	}{
		{s.Rate != 0 && !(s.Rate >= slowest && s.Rate <= fastest), fmt.Sprintf("rate must be 0 or between %g and %g records/s", slowest, fastest)},
		{s.Duration <= 0 || s.Warmup < 0, "duration must be more than 0, warm-up not negative"},
		{!(s.Entropy >= 0 && s.Entropy <= 1), "entropy must be between 0 and 1"},
		{s.Data != "" && s.Data != "random" && s.Entropy != 1, "an entropy needs random data"},
		{s.PayloadFile != "" && ((s.Data != "" && s.Data != "random") || s.Entropy != 1),
			"the lines of a payload file are sent unchanged: omit data and entropy"},
		{s.Topics < 0, "topics must be at least 1"},
		{s.Topics > 1 && s.Topic != "", "a run with several topics creates them itself: omit the name of the topic"},
		{float64(s.topics())*float64(s.Producers) > mostProducers, fmt.Sprintf("a run has at most %d producers in all topics together", mostProducers)},
		{s.GroupType != "" && s.GroupType != "classic" && !s.GroupProtocol, "a group type needs the group protocol"},
		{s.GroupType == "share" && s.Transactions > 0, "share groups cannot be measured with transactions"},
		{s.Mode == "raw" && usualMode != "raw", "mode raw needs Linux; use mode kgo"},
		{s.Backlog > 0 && usualMode != "raw", "a backlog needs Linux"},
		{s.Idle < 0 || s.Backlog < 0 || s.Linger < 0, "idle connections, backlog and linger must not be negative"},
		{s.Churn != 0 && !(s.Churn >= slowest && s.Churn <= fastest), fmt.Sprintf("churn must be 0 or between %g and %g connections/s", slowest, fastest)},
		{s.FetchMaxWait < 0 || s.FetchMinBytes < 1 || s.FetchMaxBytes < 1, "fetch sizes must be at least 1 byte, and the fetch wait must not be negative"},
		{s.Idempotent && s.Acks != "all", "idempotence needs acks all"},
		{s.Idempotent && s.InFlight > 5, "idempotence allows at most 5 requests in flight"},
		{s.Idempotent && s.InFlight != 5 && s.Mode == "kgo", "idempotence in mode kgo requires exactly 5 requests in flight"},
		{s.GroupProtocol && s.Mode != "kgo", "the group protocol needs mode kgo"},
		{s.Transactions < 0, "the records of a transaction must not be negative"},
		{s.Transactions > 0 && (s.Mode != "kgo" || s.Acks != "all" || s.InFlight != 5), "transactions need mode kgo, acks all and 5 requests in flight"},
		{s.Transactions > 0 && s.Backlog > 0, "a backlog cannot be produced in transactions"},
		{s.Consumers > s.Partitions && s.GroupType != "share", "there are more consumers than partitions: some would be idle"},
		{s.Rate == 0 && s.Arrivals != "constant" && !strings.HasPrefix(s.Arrivals, "trace:"), "arrivals need a rate, except for a trace, which has its own"},
		{s.Partitions < 1 || s.Producers < 1 || s.BatchRecords < 1 || s.InFlight < 1 || s.Groups < 1 || s.Consumers < 1,
			"partitions, producers, records of a batch, requests in flight, groups and consumers must be at least 1"},
	} {
		if c.bad {
			errs = append(errs, errors.New(c.say))
		}
	}
	w, err := newWorkload(s, 0)
	if err == nil && s.Mode == "raw" && w.sizes.Mean()*float64(s.BatchRecords) > largestBatch {
		err = fmt.Errorf("a batch of %d records of %.0f bytes exceeds the limit of %d bytes: use fewer or smaller records",
			s.BatchRecords, w.sizes.Mean(), largestBatch)
	}
	return errors.Join(append(errs, err)...)
}

// topics returns the number of topics.
func (s *Spec) topics() int { return max(1, s.Topics) }

// MeanSize returns the mean number of bytes of a value. It reads the files that the Spec names.
func (s Spec) MeanSize() (float64, error) {
	w, err := newWorkload(s.WithDefaults(), 0)
	if err != nil {
		return 0, err
	}
	return w.sizes.Mean(), nil
}

// mostProducers is the number of producers that a short stamp can tell apart.
const mostProducers = 1<<23 - 1

// Limits of rates, per second. A lower rate would overflow the due times, and a higher one the
// number of due records.
const (
	slowest = 0.001
	fastest = 1e9
)

// largestBatch limits the memory of a run.
const largestBatch = 64 << 20
