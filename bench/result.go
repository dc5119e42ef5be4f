package bench

import (
	"strings"
	"time"

	"github.com/millrace/millrace/bench/host"
)

// ResultSchema is the version of a result file. New fields may be added to a version, but no field
// changes its meaning.
const ResultSchema = "millrace.bench/v1"

// Result describes one run of one workload against one target, and the conditions of the
// measurement.
type Result struct {
	Schema  string    `json:"schema"`
	Version string    `json:"version"` // version of the generator
	Started time.Time `json:"started"`
	Command []string  `json:"command,omitempty"` // command line that repeats the run
	Target  Target    `json:"target"`
	Spec    Spec      `json:"spec"`

	// A run counts when its records are intact and it is neither invalid nor disturbed. See Sound.
	Verdict Verdict `json:"verdict"`
	// reasons why the figures describe the generator and not the broker
	Invalid []string `json:"invalid,omitempty"`
	// Interrupted is set if the run was ended early. The figures cover Load.Elapsed, Verdict does
	// not tell lost records, and Invalid has one reason that says so.
	Interrupted bool `json:"interrupted,omitempty"`
	// Saturated is set if the rate was not reached. The result is sound, but its latencies are those
	// of a queue. trial.LimitOf says whether the broker or the in-flight window was the limit.
	Saturated bool `json:"saturated,omitempty"`
	// activity of the machine that exceeded the limits
	Disturbed []string `json:"disturbed,omitempty"`

	// Notes lists what a reader must know about the workload, such as settings without an effect.
	Notes []string `json:"notes,omitempty"`
	// Part is set in the result of a shard, whose Verdict lacks the lost records. See Merge.
	Part *Part `json:"part,omitempty"`
	// ClocksDiffer is set if a record of another shard arrived before it was due. The end-to-end
	// latencies may then be too low.
	ClocksDiffer bool `json:"clocks_differ,omitempty"`
	// Shards is the number of shards in a merged result.
	Shards int `json:"shards,omitempty"`

	// GoneAfter is set when a broker became unavailable: the number of seconds it had responded,
	// warm-up included.
	GoneAfter float64 `json:"broker_gone_after_s,omitempty"`

	// Errors counts failed requests and connections. The first few are among the verdict's
	// examples.
	Errors int64 `json:"errors,omitempty"`
	// Busy is the share of the window in which the generator's busiest thread did not wait.
	Busy float64 `json:"generator_busy"`
	// NetworkWait is the share of the window in which requests waited for the network, although the
	// broker had room for them. It is measured in mode raw without TLS and without a rate.
	NetworkWait float64 `json:"network_wait,omitempty"`

	Load    Load                     `json:"load"`
	Latency map[string]*Distribution `json:"latency"` // distributions by the Latency names below
	Series  []Second                 `json:"series"`
	// in the window; only the brokers with a known process or metrics
	Brokers []host.Usage `json:"brokers,omitempty"`
	Own     host.Usage   `json:"generator"`
	Machine host.Machine `json:"machine"` // all processes, in the window
	// Hiccups is the lateness of a thread that only sleeps. It shows the delays of the machine
	// itself.
	Hiccups *Distribution `json:"hiccups"`
	// Figures holds the results of cells without a load: first_ack (ms), create (ms),
	// anon_per_partition (bytes) and others.
	Figures map[string]float64 `json:"figures,omitempty"`
	Host    host.Fingerprint   `json:"host"`

	intervals []interval // intervals of the series, for WriteHlog; not stored in a file
}

// Names of latency distributions. They cover the window without the warm-up.
const (
	// LatencyProduce lasts from the due time of a record until its acknowledgement was read.
	// Without a rate it begins when the record is sent.
	LatencyProduce = "produce"
	// LatencyEndToEnd lasts from the due time of a record until a consumer received it.
	LatencyEndToEnd = "e2e"
	// LatencyService lasts from writing a request until its acknowledgement was read.
	LatencyService = "service"
	// LatencyCatchUp is like LatencyEndToEnd, for records that arrived while the consumer was still
	// reading the backlog. LatencyEndToEnd does not include them.
	LatencyCatchUp = "catchup"
	// LatencySlip lasts from the due time of a record until the generator was ready to send it.
	// This lateness of the generator is part of the first two.
	LatencySlip = "slip"
	// LatencyCommit lasts from the last record of a transaction until its commit was acknowledged.
	// It includes the wait for the acknowledgements of its records.
	LatencyCommit = "commit"
)

// Target describes the measured cluster.
type Target struct {
	Name      string   `json:"name,omitempty"` // name chosen by the user
	Brokers   []string `json:"brokers"`
	ClusterID string   `json:"cluster_id"`
	Software  string   `json:"software,omitempty"` // the broker's software, as far as it can be detected
	// when records are acknowledged, see Durability
	Durability string `json:"durability"`
	// settings of the brokers that differ from the defaults
	Configs map[string]string `json:"configs,omitempty"`
	Pids    []int             `json:"pids,omitempty"`
	// Metrics has URLs with the Prometheus metrics of the brokers that are not among Pids.
	Metrics []string `json:"-"`
	// Addresses has the address of a broker by its process id or its URL, as far as it is known.
	Addresses map[string]string `json:"-"`
	Nodes     int               `json:"nodes,omitempty"` // number of brokers in the cluster
}

// Load holds the requested and the achieved load. The counts cover the window unless stated
// otherwise.
type Load struct {
	Attempted int64 `json:"attempted"` // whole run; attempted = acked + failed
	Acked     int64 `json:"acked"`     // whole run
	Failed    int64 `json:"failed"`    // whole run
	Consumed  int64 `json:"consumed"`  // whole run, sum of all groups
	// Unsent counts records that were due and never sent, because the broker was too far behind.
	// See Result.Saturated.
	Unsent int64 `json:"unsent,omitempty"`

	Elapsed time.Duration `json:"elapsed_ns"`
	// Due counts the records that were due by the schedule. Random arrivals deviate from Asked x
	// Elapsed. 0: no schedule.
	Due              int64   `json:"due,omitempty"`
	Records          int64   `json:"records"` // records acknowledged in the window
	Bytes            int64   `json:"bytes"`   // size of the keys and values of Records
	Requests         int64   `json:"requests"`
	Fetched          int64   `json:"fetched_records"`
	FetchedBytes     int64   `json:"fetched_bytes"`
	Fetches          int64   `json:"fetches"`
	Asked            float64 `json:"asked_per_second"` // 0: as fast as possible
	Achieved         float64 `json:"achieved_per_second"`
	MegabytesASecond float64 `json:"mb_per_second"` // 10^6 bytes of keys and values acknowledged
	// highest number of records due and not acknowledged
	PeakBacklog int64 `json:"peak_backlog"`
	// bytes before compression divided by bytes sent
	Ratio         float64       `json:"compression_ratio,omitempty"`
	CaughtUpAfter time.Duration `json:"caught_up_after_ns,omitempty"`
	Churned       int64         `json:"connections_churned,omitempty"`
	// PreparedBatches is the number of different batches that were compressed before the run. It is
	// 0 without compression, and if each batch was compressed while the run sent it.
	PreparedBatches int `json:"prepared_batches,omitempty"`
	// Redelivered counts the records that a share group delivered again, in the whole run.
	Redelivered int64 `json:"redelivered,omitempty"`
}

// Kept reports whether the records that were due in the window were acknowledged in it.
func (l *Load) Kept() bool { return l.Due > 0 && float64(l.Records) >= heldShare*float64(l.Due) }

// Distribution is a latency histogram with its percentiles in milliseconds.
type Distribution struct {
	LatencySummary
	P9999 float64 `json:"p99_99_ms"`
	Mean  float64 `json:"mean_ms"`
	// Samples is the number of independent samples, by which a percentile can be trusted. Releases up
	// to 0.6.0 leave it out, so use Result.Samples.
	Samples int64 `json:"independent_samples,omitempty"`
	// Histogram is in microseconds, in HdrHistogram V2 format with zlib and base64. Histograms can
	// be merged without loss.
	Histogram string `json:"histogram"`
}

// Second holds the figures of one second.
type Second struct {
	Second   int     `json:"second"` // seconds since the start of the window; negative in the warm-up
	Asked    float64 `json:"asked"`
	Acked    int64   `json:"acked"`
	Consumed int64   `json:"consumed"`
	Bytes    int64   `json:"bytes"`
	Backlog  int64   `json:"backlog"` // records due and not acknowledged at the end

	Produce  map[string]float64 `json:"produce_ms,omitempty"` // p50, p99, p99.9, max
	EndToEnd map[string]float64 `json:"e2e_ms,omitempty"`
	// counts by HeatBounds, of e2e or else of produce
	Heat   []int64 `json:"heat,omitempty"`
	Slip   float64 `json:"slip_p99_ms,omitempty"`
	Hiccup float64 `json:"hiccup_max_ms"`

	BrokerCPU  float64 `json:"broker_cpu,omitempty"` // cores
	BrokerAnon int64   `json:"broker_rss_anon,omitempty"`
	OwnCPU     float64 `json:"generator_cpu"`
}

// Late reports whether the lateness of the generator in this second exceeds the limit. See
// Result.Invalid.
func (s *Second) Late() bool { return s.Slip > mayBeLate(s.Produce["p99"]) }

// Sound reports whether the result may be quoted.
func (r *Result) Sound() bool {
	return r.Part == nil && !r.Interrupted && r.Verdict.Intact() && r.Errors == 0 && len(r.Invalid)+len(r.Disturbed) == 0
}

// coldShare is the share of a broker's processor time from which its JIT compiler distorts a run.
const coldShare = 0.1

// Compiling returns the share of the brokers' processor time that the JIT compiler of a JVM used.
// cold is set if the share distorts the figures. Only brokers on this machine are seen.
func (r *Result) Compiling() (share float64, cold bool) {
	var compiler time.Duration
	for _, b := range r.Brokers {
		for name, d := range b.Threads {
			if strings.Contains(name, " CompilerThre") { // the kernel cuts the name
				compiler += d
			}
		}
	}
	if compiler == 0 {
		return 0, false
	}
	share = float64(compiler) / float64(r.BrokerCPU())
	return share, share >= coldShare
}

// BrokerCPU returns the processor time that all broker processes used in the window.
func (r *Result) BrokerCPU() (sum time.Duration) {
	for i := range r.Brokers {
		sum += r.Brokers[i].CPU()
	}
	return sum
}

// CPUPer returns the brokers' processor time in seconds divided by n. ok is false if n is 0.
func (r *Result) CPUPer(n int64) (seconds float64, ok bool) {
	return r.BrokerCPU().Seconds() / float64(n), n > 0
}
