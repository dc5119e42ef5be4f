package admin

import (
	"slices"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/internal/storage/iosched"
)

const uncleanElections = "Leaders elected that may lack acknowledged records, while this node was the active controller."

// native writes the state and the counters of the node under Millrace's own names.
func native(out *sink, n *broker.NodeStats, all *broker.PartitionStats) {
	out.gauge("millrace_build_info", "1, with the version of the binary.", 1, "version", n.Version)
	out.gauge("millrace_roles_info", "1, with the roles of this node.", 1, "roles", n.Roles)
	out.gauge("millrace_cluster_brokers", "Brokers of the cluster that are registered.", float64(len(n.Brokers)))
	for _, b := range n.Brokers {
		out.gauge("millrace_broker_fenced", "1 when this registered broker of the cluster is stopped or cannot reach the controller, else 0.",
			truth(b.Fenced), "id", number(b.ID))
	}
	out.gauge("millrace_controller_active", "1 when this node is the controller, else 0.", truth(n.Controller == n.ID))

	const partitions = "Partitions that this broker leads, by state; one may have several. " +
		"The active controller reports those of the cluster without a leader as offline."
	if n.IsBroker() {
		out.gauge("millrace_durability_info", "1, with the durability mode of topics that do not set their own.", 1, "mode", n.Durability)
		out.gauge("millrace_partitions", partitions, float64(all.Led), "state", "leader")
		out.gauge("millrace_partitions", partitions, float64(all.UnderReplicated), "state", "under_replicated")
		out.gauge("millrace_partitions", partitions, float64(all.UnderMinISR), "state", "under_min_isr")
		out.gauge("millrace_partitions", partitions, float64(all.AtMinISR), "state", "at_min_isr")
		out.gauge("millrace_records_checked_timestamp_seconds", "Beginning of the last check that has read all records of this broker; 0 before the first one.",
			float64(max(n.CheckedAt.Unix(), 0)))
		out.gauge("millrace_damaged_replicas", "Replicas of this broker with damaged or missing records that are not repaired yet.", float64(all.Damaged))
		out.counter("millrace_isr_shrinks_total", "Times a replica has left the ISR of a partition that this broker leads.", float64(n.Changes.Left))
		out.counter("millrace_isr_expands_total", "Times a replica has joined the ISR of a partition that this broker leads.", float64(n.Changes.Joined))
		out.counter("millrace_leader_elections_total", "Times this broker has become the leader of a partition, apart from new partitions.",
			float64(n.Changes.Elected))
		for code, bytes := range n.RejectedBytes {
			out.counter("millrace_rejected_bytes_total", "Bytes of batches that were refused for their size or their content.", float64(bytes), "error", code)
		}
		out.gauge("millrace_replication_additional_streams", "Connections that this broker has to its followers because one for each is too slow for the load.",
			float64(n.AdditionalStreams))
	}
	out.gauge("millrace_partitions", partitions, float64(all.Leaderless), "state", "offline")
	out.counter("millrace_unclean_elections_total", uncleanElections, float64(n.UncleanElections))

	out.gauge("millrace_raft_leader", "Node that leads the metadata quorum.", float64(n.Metadata.Leader))
	out.gauge("millrace_raft_epoch", "Term of the metadata quorum.", float64(n.Metadata.Epoch))
	out.gauge("millrace_raft_log_end_offset", "End of the metadata log; all below it is durable and applied.", float64(n.Metadata.LogEnd))
	out.histogram("millrace_raft_commit_seconds", "Time from a decision of the controller until it is durable.", &n.Metadata.Commits)

	out.gauge("millrace_log_tail_lost", "1 when this start may have lost records, as after a power cut or with a damaged journal; "+
		"else 0. In fsync mode a power cut loses no acknowledged record.", truth(n.TailLost))
	for _, d := range n.Directories {
		out.gauge("millrace_log_directory_offline", "1 when the log directory is offline after an I/O error, else 0.", truth(d.Offline), "directory", d.Path)
		out.gauge("millrace_log_directory_cordoned", "1 when the log directory is cordoned and gets no new replicas, else 0.", truth(d.Cordoned),
			"directory", d.Path)
		if d.Total >= 0 {
			out.gauge("millrace_disk_size_bytes", "Size of the volume that holds the log directory.", float64(d.Total), "directory", d.Path)
			out.gauge("millrace_disk_free_bytes", "Bytes of that volume that are free for the broker.", float64(d.Free), "directory", d.Path)
		}
		out.gauge("millrace_disk_limited", "1 while the disk counts as short of bandwidth or IOPS, so that new records stay in the page cache; else 0.",
			truth(d.Limited), "directory", d.Path)
		out.gauge("millrace_disk_bypass_mode", "1 while producers need over half of the disk's bandwidth, so that busy partitions "+
			"bypass the journal; else 0. The latency is higher than below half of the bandwidth.", truth(d.Bypassing), "directory", d.Path)
		out.gauge("millrace_disk_bandwidth_bytes_per_second", "Bandwidth of the disk, as learned when producers last saturated it; "+
			"0 before that. A load above about half of it starts the bypass mode at once.", d.Bandwidth, "directory", d.Path)
		out.gauge("millrace_disk_write_latency_seconds", "Typical duration of a small write without a queue; 0 before five such writes.",
			d.WriteLatency.Seconds(), "directory", d.Path)
		out.counter("millrace_disk_overloaded_seconds_total", "Seconds in which the disk was in the bypass mode, had a queue of 50 ms, or held producers back.",
			d.Overloaded.Seconds(), "directory", d.Path)
		out.gauge("millrace_disk_late_seconds", "Age of the oldest record that the disk has not flushed, in partitions that use "+
			"millrace.fsync.replicas=all-but-one. Beyond one second producers wait.", d.Lateness.Now.Seconds(), "directory", d.Path)
		out.histogram("millrace_disk_late_flush_seconds", "That age at the end of each flush of such a partition. "+
			"It shows the pauses that producers were spared.",
			&d.Lateness.Flushes, "directory", d.Path)
		diskWork(out, d.Path, &d.IO)
	}
	out.histogram("millrace_fsync_seconds", "Duration of the flushes of partitions; one flush covers everything appended before it, often of many partitions.",
		&n.Flushes)
	out.counter("millrace_journal_flushes_total", "Flushes of the journal, which makes appends to many partitions durable together.", float64(n.Journal.Groups))
	out.counter("millrace_journal_async_flushes_total", "Flushes of the journal through Linux AIO, which a light load uses where it is allowed.",
		float64(n.Journal.Submitted))
	out.counter("millrace_journal_written_bytes_total", "Bytes written to the journal.", float64(n.Journal.Bytes))
	out.gauge("millrace_journal_size_bytes", "Size of the journal's files, which grows with the load.", float64(n.Journal.Size))
	out.counter("millrace_journal_backpressure_total", "Times that a partition has waited for room in a full journal.", float64(n.Journal.Waits))
	out.gauge("millrace_journal_budget_bytes", "The most new bytes of a partition that a flush of the journal takes; more bypass it.",
		float64(n.Journal.Budget))
	out.gauge("millrace_page_cache_budget_bytes", "The budget for records in memory, from millrace.page.cache.bytes; 0 if it is switched off.",
		float64(n.Cache.Budget))
	out.gauge("millrace_page_cache_bytes", "Bytes of records that the broker has put into the page cache and not given back.", float64(n.Cache.Pages))
	out.counter("millrace_page_cache_dropped_bytes_total", "Bytes of the page cache that the broker has given back.", float64(n.Cache.Dropped))
	out.gauge("millrace_direct_buffer_bytes", "Memory of the write buffers, which keep appends out of the page cache; 0 while they are not in use.",
		float64(n.Cache.Buffers))
	out.counter("millrace_direct_written_bytes_total", "Bytes of records that have bypassed the page cache.", float64(n.Cache.Direct))
	if _, written, ok := diskBytes(); ok {
		out.counter("millrace_disk_written_bytes_total", "Bytes that the process has written to disks, the journal included. "+
			"Divided by the bytes that came in, they are the write amplification.", float64(written))
	}
	const waiting = "Requests that wait: fetches for bytes or a timeout, produce requests for the high watermark."
	out.gauge("millrace_purgatory_size", waiting, float64(n.ParkedFetches), "api", "Fetch")
	out.gauge("millrace_purgatory_size", waiting, float64(n.WaitingProduces), "api", "Produce")
	out.gauge("millrace_producers", "Idempotent producers that the open partitions remember, counted once for each partition.", float64(n.Producers.Remembered))
	out.counter("millrace_producers_evicted_total", "Producers that a partition has forgotten before their expiry, because there were too many. "+
		"A later retry of such a producer is written twice.", float64(n.Producers.Evicted))
	out.counter("millrace_producers_refused_total", "Batches of new producers that were refused, because too many producers had written within five minutes.",
		float64(n.Producers.Refused))
	shareGroups(out, &n.Shares)
	out.gauge("millrace_transactional_ids", "Transactional ids that this broker coordinates.", float64(n.TransactionalIDs))
	groupKinds(out, n)
}

// controllers writes the state of the separate controllers, which only the active controller knows.
func controllers(out *sink, all []broker.ControllerStats, silent []int32) {
	for _, c := range all {
		out.gauge("millrace_controller_down", "1 when the active controller has not heard from this node with only the controller role for 3 s, else 0. "+
			"Only the active controller reports it.", truth(slices.Contains(silent, c.ID)), "id", number(c.ID))
	}
}

// groupKinds writes the series of the group coordinator that do not grow with the number of groups.
func groupKinds(out *sink, n *broker.NodeStats) {
	for _, k := range n.GroupKinds {
		out.gauge("millrace_group_members", "Members of the consumer, share or streams groups that this broker coordinates.",
			float64(k.Members), "type", k.Kind)
		out.counter("millrace_group_assignments_total", "Target assignments that this broker has computed. A steady rise shows members that come and go.",
			float64(k.Assignments), "type", k.Kind)
		out.counter("millrace_group_members_expired_total", "Members that were removed because their session or their rebalance time-out had ended.",
			float64(k.Expired), "type", k.Kind)
	}
	for _, m := range []struct {
		use string
		broker.MemoryStats
	}{{"members", n.GroupMemory}, {"offsets", n.OffsetMemory}} {
		out.gauge("millrace_group_memory_bytes", "Memory of the members, or of the committed offsets, of the groups that this broker coordinates.",
			float64(m.Used), "use", m.use)
		out.gauge("millrace_group_memory_limit_bytes", "Limit of that memory. At the limit new groups are refused.",
			float64(m.Limit), "use", m.use)
	}
}

// network writes the counters of the connections and of the event loops.
func network(out *sink, n *broker.NodeStats, from, now *moment) {
	for _, l := range n.Listeners {
		out.gauge("millrace_connections", "Connections that are open.", float64(l.Connections), "listener", l.Name)
	}
	out.gauge("millrace_listener_change_failed", "1 while the listeners that were set at run time are not in force, else 0.", truth(n.ListenerFailure != ""))
	for _, c := range n.Certificates {
		out.gauge("millrace_tls_certificate_expiry_seconds", "Time until the certificate of the listener expires.",
			time.Until(c.Expires).Seconds(), "listener", c.Listener)
		out.gauge("millrace_tls_reload_failed", "1 when the files of the certificates have changed and the new ones cannot be used, else 0.",
			truth(c.Failed), "listener", c.Listener)
	}
	for _, k := range n.Keytabs {
		out.gauge("millrace_kerberos_keytab_failed", "1 when the keytab of the listener cannot be used, else 0.", truth(k.Failed), "listener", k.Listener)
	}
	for _, l := range n.Logins {
		const logins = "SASL logins, also repeated ones on a live connection."
		out.counter("millrace_logins_total", logins, float64(l.Succeeded), "listener", l.Listener, "mechanism", l.Mechanism, "result", "succeeded")
		out.counter("millrace_logins_total", logins, float64(l.Failed), "listener", l.Listener, "mechanism", l.Mechanism, "result", "failed")
	}
	s := &n.Net
	out.counter("millrace_connections_accepted_total", "Connections accepted.", float64(s.Accepted))
	out.counter("millrace_connections_refused_total", "Connections refused because of a limit or a lack of file descriptors.", float64(s.Refused))
	out.counter("millrace_tls_handshakes_failed_total", "TLS handshakes of clients that have failed.", float64(s.Handshakes))
	const bytes = "Bytes on connections of clients."
	out.counter("millrace_network_bytes_total", bytes, float64(s.BytesIn), "dir", "in")
	out.counter("millrace_network_bytes_total", bytes, float64(s.BytesOut), "dir", "out")
	out.counter("millrace_sendfile_bytes_total", "Bytes of log files that the kernel has sent by itself.", float64(s.Sendfile.Bytes))
	const path = "Ranges of log files sent to clients: by the kernel itself, or from memory together with the bytes around them."
	out.counter("millrace_fetch_path_total", path, float64(s.Sendfile.Slices), "path", "sendfile")
	out.counter("millrace_fetch_path_total", path, float64(s.Copied.Slices), "path", "copy")
	out.counter("millrace_socket_stalls_total", "Times a client's socket was full.", float64(s.Stalls))
	out.gauge("millrace_request_memory_bytes", "Memory of requests and of responses that have not been sent, as counted against queued.max.request.bytes.",
		float64(s.Reserved))
	out.gauge("millrace_request_memory_waiters", "Connections that are not read because that memory is used up.", float64(s.BudgetWaiters))
	out.counter("millrace_loop_wakeups_total", "Times event loops were woken.", float64(s.Passes))
	out.histogram("millrace_loop_turn_seconds", "Time for which an event loop has worked without looking at its sockets.", n.Turns)
	out.histogram("millrace_loop_turn_cpu_seconds", "CPU time that an event loop has used without looking at its sockets, to about 2 ms.", n.TurnsCPU)
	for i, busy := range n.Busy {
		out.counter("millrace_loop_busy_seconds_total", "Time an event loop has worked.", busy.Seconds(), "loop", number(i))
		out.gauge("millrace_loop_busy_ratio", "Share of the last minutes that an event loop has worked.", 1-from.idle(now, i), "loop", number(i))
	}
}

func diskWork(out *sink, path string, stats *iosched.Stats) {
	for class := range iosched.Classes {
		labels := []string{"directory", path, "class", class.String()}
		out.counter("millrace_disk_io_requests_total", "I/O requests by class of work, one for each 256 KiB, without the file system's own. "+
			"Log directories on one device have the same values.", float64(stats[class].Requests), labels...)
		out.counter("millrace_disk_io_bytes_total", "Bytes that each class of work has read or written.", float64(stats[class].Bytes), labels...)
		out.counter("millrace_disk_io_queue_seconds_total", "Time that each class of work has waited in the I/O scheduler; commits never wait there.",
			float64(stats[class].QueuedNs)/1e9, labels...)
	}
}
