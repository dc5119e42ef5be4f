package admin

import (
	"bytes"
	"os"
	"strconv"

	"github.com/millrace/millrace/broker"
)

// mbeans writes the state of the node under the names that the JMX exporter gives to Kafka's
// MBeans. In Kafka every controller reports offline partitions and unclean elections. Here only the
// active controller does, because dashboards add up the nodes.
func mbeans(out *sink, n *broker.NodeStats, all *broker.PartitionStats, from, now *moment) {
	out.gauge("kafka_controller_kafkacontroller_activecontrollercount", "1 when this node is the controller, else 0.", truth(n.Controller == n.ID))
	out.gauge("kafka_controller_kafkacontroller_offlinepartitionscount",
		"Partitions of the cluster without a leader, as reported by the active controller; 0 on other nodes.", float64(all.Leaderless))
	out.gauge("kafka_controller_kafkacontroller_globaltopiccount", "Topics of the cluster.", float64(n.Topics))
	out.gauge("kafka_controller_kafkacontroller_globalpartitioncount", "Partitions of the cluster.", float64(n.Partitions))
	out.counter("kafka_controller_controllerstats_uncleanleaderelections_total", uncleanElections, float64(n.UncleanElections))

	if n.IsBroker() { // dashboards count brokers by these series, which Kafka's controllers lack
		replicaManager(out, n, all)
	}
	for _, l := range n.Listeners {
		out.gauge("kafka_server_socket_server_metrics_connection_count", "Connections that are open.", float64(l.Connections), "listener", l.Name)
	}
	var idle float64
	for i := range n.Busy {
		idle += from.idle(now, i) / float64(len(n.Busy))
	}
	// The same loops read from the network and handle requests.
	out.gauge("kafka_network_socketserver_networkprocessoravgidle_percent", "Share of the last minutes that the event loops had nothing to do, from 0 to 1.",
		idle)
	out.gauge("kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent",
		"Share of the last minutes that the event loops had nothing to do, from 0 to 1.", idle)
	if read, written, ok := diskBytes(); ok {
		out.gauge("kafka_server_kafkaserver_linux_disk_read_bytes", "Bytes that the process has read from disks.", float64(read))
		out.gauge("kafka_server_kafkaserver_linux_disk_write_bytes", "Bytes that the process has written to disks.", float64(written))
	}
	raft(out, n, from, now)
}

func replicaManager(out *sink, n *broker.NodeStats, all *broker.PartitionStats) {
	out.gauge("kafka_server_replicamanager_leadercount", "Partitions that this broker leads.", float64(all.Led))
	out.gauge("kafka_server_replicamanager_partitioncount", "Partitions that this broker has a replica of.", float64(all.Here))
	out.gauge("kafka_server_replicamanager_underreplicatedpartitions", "Partitions led here with replicas that are not in sync.", float64(all.UnderReplicated))
	out.gauge("kafka_server_replicamanager_underminisrpartitioncount", "Partitions led here whose ISR is smaller than min.insync.replicas.",
		float64(all.UnderMinISR))
	out.gauge("kafka_server_replicamanager_atminisrpartitioncount", "Partitions led here whose ISR is as large as min.insync.replicas asks for.",
		float64(all.AtMinISR))
	out.gauge("kafka_server_replicamanager_partitionswithlatetransactionscount",
		"Partitions led here with a transaction that its coordinator should have ended.", float64(all.LateTransaction))
	out.gauge("kafka_server_replicamanager_offlinereplicacount", "Replicas here that cannot be used.", float64(all.Unusable))
	out.counter("kafka_server_replicamanager_isrshrinks_total", "Times this broker has taken replicas out of an ISR because they had fallen behind.",
		float64(n.Changes.Shrinks))
	out.counter("kafka_server_replicamanager_isrexpands_total", "Times this broker has taken a replica into an ISR.", float64(n.Changes.Expands))
	out.gauge("kafka_log_logmanager_offlinelogdirectorycount", "Log directories that are offline after an I/O error.", float64(n.Offline()))

	out.counter("kafka_server_addpartitionstotxnmanager_verificationfailurerate_total",
		"Partitions that the transaction coordinator has not confirmed when a producer wrote to them.", float64(n.FailedVerifications))
}

func raft(out *sink, n *broker.NodeStats, from, now *moment) {
	state := "follower"
	switch {
	case n.Metadata.Leader == n.ID:
		state = "leader"
	case !n.Votes:
		state = "observer"
	}
	out.gauge("kafka_server_raftmetrics_current_state", "1, with the state of this node in the metadata quorum.", 1, "current_state", state)
	out.gauge("kafka_server_raftmetrics_current_leader", "Node that leads the metadata quorum.", float64(n.Metadata.Leader))
	out.gauge("kafka_server_raftmetrics_current_epoch", "Term of the metadata quorum.", float64(n.Metadata.Epoch))
	out.gauge("kafka_server_raftmetrics_high_watermark", "First offset of the metadata log that is not durable.", float64(n.Metadata.LogEnd))
	out.gauge("kafka_server_raftmetrics_log_end_offset", "End of the metadata log.", float64(n.Metadata.LogEnd))
	commits := now.commits.Since(&from.commits)
	some := commits.Count() > 0
	mean := commits.Sum / max(commits.Count(), 1)
	out.gauge("kafka_server_raftmetrics_commit_latency_avg", "Mean time until a decision was durable, in milliseconds, over the last minutes.",
		milliseconds(mean, some))
	rate := 0.0
	if took := (now.at - from.at).Seconds(); took > 0 {
		rate = float64(now.logEnd-from.logEnd) / took
	}
	appended, fetched := rate, 0.0
	if state != "leader" {
		appended, fetched = 0, rate
	}
	out.gauge("kafka_server_raftmetrics_append_records_rate",
		"Records a second that this node has appended to the metadata log as its leader, over the last minutes.", appended)
	out.gauge("kafka_server_raftmetrics_fetch_records_rate",
		"Records a second that this node has got from the leader of the metadata log, over the last minutes.", fetched)
}

// diskBytes returns the bytes that the process has read from and written to disks. Like Kafka it
// takes them from /proc.
func diskBytes() (read, written int64, ok bool) {
	text, err := os.ReadFile("/proc/self/io")
	if err != nil {
		return 0, 0, false
	}
	for line := range bytes.Lines(text) {
		name, value, _ := bytes.Cut(bytes.TrimSpace(line), []byte(": "))
		n, err := strconv.ParseInt(string(value), 10, 64)
		switch {
		case err != nil:
		case string(name) == "read_bytes":
			read = n
		case string(name) == "write_bytes":
			written, ok = n, true
		}
	}
	return read, written, ok
}
