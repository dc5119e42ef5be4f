package e2e

import (
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
)

// answers counts the responses that a client has received, by API key.
type answers struct {
	mu  sync.Mutex
	key map[int16]float64
}

func (a *answers) OnBrokerE2E(_ kgo.BrokerMetadata, key int16, e kgo.BrokerE2E) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if e.ReadErr == nil && e.WriteErr == nil && e.BytesRead > 0 {
		a.key[key]++
	}
}

func (a *answers) of(key int16) float64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.key[key]
}

// /metrics of a running broker reflects the requests of real clients.
func TestMetricsTellWhatWasDone(t *testing.T) {
	t.Parallel()
	b := start(t, t.TempDir(), 0, "offsets.topic.num.partitions=1", "num.partitions=3")
	seen := &answers{key: map[int16]float64{}}
	producer := b.Client(kgo.DefaultProduceTopic("t"), kgo.WithHooks(seen), kgo.AllowAutoTopicCreation(),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))
	const records = 3000
	bytes := 0
	for i := range records {
		r := kgo.StringRecord(fmt.Sprintf("value-%05d", i))
		r.Partition = int32(i % 3)
		bytes += len(r.Value)
		producer.Produce(t.Context(), r, func(_ *kgo.Record, err error) {
			if err != nil {
				t.Error(err)
			}
		})
	}
	if err := producer.Flush(bounded(t)); err != nil {
		t.Fatal(err)
	}
	consumer := b.Client(kgo.ConsumeTopics("t"), kgo.ConsumerGroup("g"), kgo.DisableAutoCommit(), kgo.WithHooks(seen),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	for got := 0; got < records; {
		f := consumer.PollFetches(bounded(t))
		if err := f.Err(); err != nil {
			t.Fatal(err)
		}
		got += f.NumRecords()
	}
	var committed error
	consumer.CommitOffsetsSync(bounded(t), map[string]map[int32]kgo.EpochOffset{"t": {0: {Epoch: -1, Offset: 100}, 1: {Epoch: -1, Offset: 100}, 2: {Epoch: -1, Offset: 100}}},
		func(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, _ *kmsg.OffsetCommitResponse, err error) {
			committed = err
		})
	if committed != nil {
		t.Fatal(committed)
	}

	m := b.Scrape("/metrics")
	in := m[`millrace_topic_bytes_total{dir="in",topic="t"}`]
	for series, want := range map[string]float64{
		`millrace_topic_records_total{dir="in",topic="t"}`: records,
		// read once completely
		`millrace_topic_bytes_total{dir="out",topic="t"}`:                              in,
		`kafka_server_brokertopicmetrics_messagesin_total{topic="t"}`:                  records,
		`kafka_server_brokertopicmetrics_bytesin_total{topic="t"}`:                     in,
		`kafka_server_brokertopicmetrics_bytesout_total{topic="t"}`:                    in,
		`kafka_server_brokertopicmetrics_failedproducerequests_total{topic="t"}`:       0,
		`kafka_log_log_size{partition="",topic="t"}`:                                   in,
		`kafka_topic_partitions{topic="t"}`:                                            3,
		`kafka_topic_partition_current_offset{partition="",topic="t"}`:                 records,
		`kafka_topic_partition_oldest_offset{partition="",topic="t"}`:                  0,
		`kafka_consumergroup_current_offset{consumergroup="g",partition="",topic="t"}`: 300,
		`kafka_consumergroup_lag{consumergroup="g",partition="",topic="t"}`:            records - 300,
		`kafka_consumergroup_lag_sum{consumergroup="g",topic="t"}`:                     records - 300,
		`kafka_consumergroup_members{consumergroup="g"}`:                               1,
		`millrace_requests_total{api="Produce",error="NONE"}`:                          seen.of(0),
		`millrace_request_seconds_count{api="Produce",phase="total"}`:                  seen.of(0),
		`kafka_network_requestmetrics_totaltimems_count{request="JoinGroup"}`:          seen.of(11),
		`kafka_brokers`:                                       1,
		`millrace_partitions{state="leader"}`:                 4,
		`kafka_broker_info{address="` + b.Kafka + `",id="1"}`: 1,
	} {
		if got, ok := m[series]; !ok || got != want {
			t.Errorf("%s: %v, want %v", series, got, want)
		}
	}
	if in < float64(bytes) {
		t.Errorf("%v bytes in, the values alone are %d", in, bytes)
	}
	if got := m[`millrace_fsync_seconds_count`]; got < 1 {
		t.Errorf("%v flushes", got)
	}
	detail := b.Scrape("/metrics/detail")
	var sum float64
	for p := range 3 {
		sum += detail[fmt.Sprintf(`kafka_topic_partition_current_offset{partition="%d",topic="t"}`, p)]
	}
	if sum != records {
		t.Errorf("the partitions have %v records", sum)
	}
	b.Page("/readyz") // fails the test unless the status is 200
}

// The write amplification can be computed from the metrics: bytes that the journal and all files
// took, and bytes that came in.
func TestMetricsOfWrittenBytes(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	b := start(t, dir, 0)
	client := b.Client(kgo.DefaultProduceTopic("t"), kgo.AllowAutoTopicCreation(), kgo.ProducerLinger(0))
	produce := func() {
		t.Helper()
		brokertest.Produce(t, client, kgo.StringRecord("x"))
	}
	// The first journal file is made in the background. Until it can be used, each partition is synced
	// alone.
	wait.For(t, "the journal", func() bool {
		produce()
		return b.Scrape("/metrics")["millrace_journal_flushes_total"] > 0
	})
	before := b.Scrape("/metrics")
	produce()
	m := b.Scrape("/metrics")
	for name, least := range map[string]float64{"millrace_journal_flushes_total": 1, "millrace_journal_written_bytes_total": 4096, "millrace_disk_written_bytes_total": 4096} {
		if m[name]-before[name] < least {
			t.Errorf("%s has grown from %v to %v, want at least %v more", name, before[name], m[name], least)
		}
	}
}

// dashboardNames are the metrics of Kafka and of kafka_exporter in Strimzi's dashboards
// (strimzi-kafka, strimzi-kraft, strimzi-kafka-exporter) and alerts that apply to Millrace. The
// list omits the metrics of a JVM and its container, and kafka_server_raftchannelmetrics_* and
// kafka_server_raftmetrics_current_vote, which describe the connections between voters.
var dashboardNames = strings.Fields(`
kafka_broker_info kafka_topic_partitions kafka_topic_partition_current_offset kafka_topic_partition_oldest_offset kafka_topic_partition_replicas
kafka_topic_partition_in_sync_replica kafka_topic_partition_under_replicated_partition kafka_topic_partition_leader_is_preferred
kafka_consumergroup_lag kafka_consumergroup_current_offset kafka_cluster_partition_underminisr kafka_cluster_partition_atminisr
kafka_cluster_partition_replicascount kafka_log_log_size kafka_log_logmanager_offlinelogdirectorycount
kafka_server_replicamanager_leadercount kafka_server_replicamanager_partitioncount kafka_server_replicamanager_underreplicatedpartitions
kafka_server_replicamanager_underminisrpartitioncount kafka_controller_kafkacontroller_activecontrollercount
kafka_controller_kafkacontroller_offlinepartitionscount kafka_controller_controllerstats_uncleanleaderelections_total
kafka_server_brokertopicmetrics_bytesin_total kafka_server_brokertopicmetrics_bytesout_total kafka_server_brokertopicmetrics_messagesin_total
kafka_server_brokertopicmetrics_totalproducerequests_total kafka_server_brokertopicmetrics_totalfetchrequests_total
kafka_server_brokertopicmetrics_failedproducerequests_total kafka_server_brokertopicmetrics_failedfetchrequests_total
kafka_server_socket_server_metrics_connection_count kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent
kafka_network_socketserver_networkprocessoravgidle_percent kafka_server_kafkaserver_linux_disk_read_bytes
kafka_server_kafkaserver_linux_disk_write_bytes kafka_server_raftmetrics_current_state kafka_server_raftmetrics_current_leader
kafka_server_raftmetrics_current_epoch kafka_server_raftmetrics_high_watermark kafka_server_raftmetrics_log_end_offset
kafka_server_raftmetrics_commit_latency_avg kafka_server_raftmetrics_append_records_rate kafka_server_raftmetrics_fetch_records_rate
process_open_fds process_cpu_seconds_total
kafka_brokers kafka_topic_partition_leader kafka_consumergroup_lag_sum kafka_consumergroup_current_offset_sum kafka_consumergroup_members
kafka_server_replicamanager_isrshrinks_total kafka_server_replicamanager_isrexpands_total kafka_network_requestmetrics_totaltimems
`)

func TestNamesThatDashboardsUse(t *testing.T) {
	t.Parallel()
	b := start(t, t.TempDir(), 0)
	brokertest.Produce(t, b.Client(kgo.DefaultProduceTopic("t"), kgo.AllowAutoTopicCreation()), kgo.StringRecord("x"))
	var offsets kadm.Offsets
	offsets.Add(kadm.Offset{Topic: "t", At: 0, LeaderEpoch: -1})
	if _, err := kadm.NewClient(b.Client()).CommitOffsets(bounded(t), "g", offsets); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"/metrics", "/metrics/detail"} {
		body := b.Page(path)
		for _, name := range dashboardNames {
			if name == "kafka_topic_partition_leader" && path == "/metrics" {
				continue // the sum of broker ids has no meaning
			}
			if !strings.Contains(body, "\n"+name+"{") && !strings.Contains(body, "\n"+name+" ") {
				t.Errorf("%s: no %s", path, name)
			}
		}
	}
}

// Clients of the admin listener send garbage, send nothing or do not read. The broker and the
// listener continue to serve others.
func TestStrangersOnTheAdminListener(t *testing.T) {
	t.Parallel()
	b := start(t, t.TempDir(), 0)
	if _, err := kadm.NewClient(b.Client()).CreateTopic(bounded(t), 500, 1, nil, "many"); err != nil {
		t.Fatal(err)
	}
	var open []net.Conn
	defer func() {
		for _, c := range open {
			c.Close()
		}
	}()
	for i := range 200 {
		c, err := net.Dial("tcp", b.Admin)
		if err != nil {
			t.Fatal(err)
		}
		open = append(open, c)
		switch i % 4 {
		case 0: // sends nothing
		case 1:
			// the connection may already be closed, here and below
			_, _ = c.Write([]byte("\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03 garbage \x00\xff\r\n\r\n"))
		case 2:
			_, _ = c.Write([]byte("GET /metrics/detail HTTP/1.1\r\nHost: localhost\r\n\r\nGET /metrics/detail HTTP/1.1\r\nHost: localhost\r\n\r\n"))
		case 3:
			_, _ = c.Write([]byte("GET /metrics HTTP/1.1\r\nHost: localhost\r\nX: "))
		}
	}
	cl := b.Client(kgo.DefaultProduceTopic("many"))
	for range 100 {
		brokertest.Produce(t, cl, kgo.StringRecord("x"))
	}
	for _, c := range open {
		c.Close()
	}
	wait.For(t, "an answer of the admin listener", func() bool {
		_, err := brokertest.Page(b.Admin, "/readyz", 10*time.Second) // all connections may be in use
		return err == nil
	})
	if got := b.Scrape("/metrics")[`millrace_topic_records_total{dir="in",topic="many"}`]; got != 100 {
		t.Errorf("%v records", got)
	}
	b.Stop()
}
