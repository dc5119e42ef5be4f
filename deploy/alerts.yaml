# Alerts for Prometheus. Each cluster needs a job of its own, with "millrace" in its name.
# A rolling restart fires none of them, if topics have three replicas and each node is back within five minutes.
groups:
  - name: millrace
    rules:
      - alert: MillraceNoController
        # The first line remembers a cluster whose targets have all disappeared.
        expr: |
          group by (job) (last_over_time(millrace_controller_active[60m]))
          unless max by (job) (millrace_controller_active) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no controller, so no partition can get a new leader."
          description: Start the voters that are down, or repair the network between them, until a majority runs.

      - alert: MillracePartitionsOffline
        expr: sum by (job) (millrace_partitions{state="offline"}) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} have no leader and serve no client."
          description: Run `millrace cluster health`, and start the brokers that it names.

      - alert: MillraceUnderMinISR
        expr: sum by (job) (millrace_partitions{state="under_min_isr"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} refuse producers with acks=all."
          description: Run `millrace cluster health`, and start or repair the brokers whose replicas are not in sync.

      - alert: MillraceLogDirectoryOffline
        expr: millrace_log_directory_offline == 1
        labels: {severity: critical}
        annotations:
          summary: "The log directory {{ $labels.directory }} of {{ $labels.instance }} has failed."
          description: Read the error in the log of the node, repair or replace the disk, and restart the node.

      - alert: MillraceUncleanElection
        # A node may hold the election before its first scrape, so that no increase is seen.
        expr: |
          group by (job) (
            increase(millrace_unclean_elections_total[30m]) > 0
            or millrace_unclean_elections_total > 0 and on (job, instance) time() - process_start_time_seconds < 1800
          )
        labels: {severity: critical}
        annotations:
          summary: "An election in {{ $labels.job }} may have lost acknowledged records."
          description: Find the partitions in the log of the controller, and tell the owners of their topics.

      - alert: MillraceBucketBacklogFillsDisk
        # Followers keep the backlog of all leaders, so the sum is compared with the fullest disk of a broker.
        expr: |
          sum by (job) (deriv(millrace_bucket_backlog_bytes[15m])) * 7200
          > min by (job) (millrace_disk_free_bytes unless on (job, instance) millrace_roles_info{roles="controller"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Segments that {{ $labels.job }} has not uploaded may fill a disk within two hours."
          description: Run `millrace cluster health` for the reason. Until it is gone, enlarge the volumes or slow the producers.

      - alert: MillraceBucketObjectsLost
        expr: sum by (job) (millrace_bucket_lost_objects) > 0
        labels: {severity: critical}
        annotations:
          summary: "Objects in the bucket of {{ $labels.job }} are missing or damaged, and their readers stop."
          description: List them with `millrace bucket status --verify`. Restore them, or delete their records with `millrace topic trim`.

      - alert: MillraceBrokerDown
        # Only the controller counts, because a node that is cut off has an old view.
        expr: |
          max by (job, id) (millrace_broker_fenced and on (job, instance) millrace_controller_active == 1) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Broker {{ $labels.id }} of {{ $labels.job }} is down, or cannot reach the controller."
          description: Start the node, or take it out with `millrace cluster decommission` if it is lost for good.

      - alert: MillraceControllerDown
        expr: max by (job, id) (millrace_controller_down) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Controller {{ $labels.id }} of {{ $labels.job }} is down, or cannot reach the active controller."
          description: Start the node, or take it out with `millrace cluster decommission` if it is lost for good.

      - alert: MillraceScrapeFailing
        expr: up{job=~".*millrace.*"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus gets no metrics from {{ $labels.instance }}, so other alerts may be missing."
          description: If the node runs, read the error on Prometheus' page of targets, and check certificate and password.

      - alert: MillraceNodeRestarting
        expr: changes(process_start_time_seconds{job=~".*millrace.*"}[30m]) >= 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has restarted {{ $value }} times in half an hour."
          description: Read the end of the log of its previous process, and check whether it ran out of memory.

      - alert: MillraceNodeDemoted
        expr: max by (job, id, cause) (millrace_node_demoted{cause!="operator"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.id }} of {{ $labels.job }} is demoted because it is slow ({{ $labels.cause }})."
          description: New records have one copy less. `millrace cluster health` shows the evidence and the backlog.

      - alert: MillraceUnderReplicated
        # A rolling restart of many nodes has such partitions all the time, so each start resets the alert.
        # A demoted node has its own alert, unless several nodes are demoted in turns.
        expr: |
          sum by (job) (millrace_partitions{state="under_replicated"}) > 0
          unless on (job) changes(process_start_time_seconds{job=~".*millrace.*"}[10m]) > 0
          unless on (job) ALERTS{alertname="MillraceNodeDemoted", alertstate="firing"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} have a replica that is not in sync."
          description: Run `millrace cluster health`, and check the disk and the network of the brokers that it names.

      - alert: MillraceDiskFilling
        expr: millrace_disk_free_bytes / millrace_disk_size_bytes < 0.15
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.directory }} of {{ $labels.instance }} has {{ $value | humanizePercentage }} of its space left."
          description: Enlarge the volume or shorten the retention of large topics, because a full disk refuses producers.

      - alert: MillraceDiskOverloaded
        expr: rate(millrace_disk_overloaded_seconds_total[10m]) > 0.1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.directory }} of {{ $labels.instance }} is overloaded for {{ $value | humanizePercentage }} of the time."
          description: Producers need more than it can take, and wait longer. Give the volume more bandwidth or IOPS, or add a log directory on a second one.

      - alert: MillraceCertificateExpiring
        expr: min by (job, instance) (millrace_tls_certificate_expiry_seconds) < 14 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          description: Renew the certificate or its CA, and check `millrace_tls_reload_failed` afterwards.

      - alert: MillraceTransactionHanging
        expr: sum by (job) (kafka_server_replicamanager_partitionswithlatetransactionscount{job=~".*millrace.*"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "An old open transaction blocks readers of committed records in {{ $value }} partitions of {{ $labels.job }}."
          description: Find it with `millrace txn list`, and end it with `millrace txn abort`.

      - alert: MillraceConsumerGroupStalled
        # The series of a group move with its coordinator, so the label instance is dropped first.
        # The last line leaves out a lag that has only markers and aborted records of transactions.
        expr: |
          max by (job, consumergroup, topic) (kafka_consumergroup_lag_sum{job=~".*millrace.*"}) > 0
          and
            max by (job, consumergroup, topic) (kafka_consumergroup_current_offset_sum)
            == max by (job, consumergroup, topic) (kafka_consumergroup_current_offset_sum offset 5m)
          unless max by (job, consumergroup, topic) (millrace_group_catch_up_seconds) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.consumergroup }} commits nothing, and {{ $value }} records of {{ $labels.topic }} wait."
          description: Check its consumers with `millrace group lag`, or delete the group if it is no longer used.

      - alert: MillraceSeriesMissing
        expr: max by (job, instance, of) (millrace_metrics_omitted) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no series for {{ $value }} {{ $labels.of }}, so no alert can fire for them."
          description: Raise millrace.metrics.cardinality.limit, or delete unused {{ $labels.of }}. `millrace group delete --match` deletes many groups at once.

      - alert: MillraceGroupKeepsRebalancing
        expr: max by (job, consumergroup) (millrace_group_keeps_rebalancing) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.consumergroup }} of {{ $labels.job }} keeps rebalancing, which pauses its consumers."
          description: Run `millrace cluster health` for the client, the cause and the remedy.

      - alert: MillraceCompactionStuck
        # The cause of a partition may change while it waits, so it is no label of the alert.
        expr: sum by (job, instance) (millrace_compaction_stuck_partitions) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not compact {{ $value }} partitions, so they keep growing."
          description: Run `millrace cluster health` for the partitions, the cause and the remedy.

      - alert: MillraceLimitNearlyReached
        # A broker counts with the most that it would take over from one failed broker.
        expr: |
          max by (job, limit) (
            (millrace_limit_used + on (job, limit, broker) group_left () max by (job, limit, broker) (millrace_limit_failover))
            / millrace_limit_capacity
          ) >= 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A broker of {{ $labels.job }} uses {{ $value | humanizePercentage }} of its limit of {{ $labels.limit }}, or would if another one failed."
          description: Run `millrace cluster health` for the broker and the remedy.

      - alert: MillraceBucketFailing
        expr: millrace_bucket_failing == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot use its bucket, so tiered topics grow on the disks and their old records wait."
          description: Run `millrace cluster health` for the message of the store and its remedy.

      - alert: MillraceBucketUploadsStalled
        # An open transaction may hold a segment back for 15 minutes.
        expr: millrace_bucket_stalled_seconds > 900
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A partition of {{ $labels.instance }} has uploaded no segment for {{ $value | humanizeDuration }}."
          description: Run `millrace cluster health` for the partition and the reason.

      - alert: MillraceBucketSegmentsNearLimit
        expr: max by (job) (millrace_bucket_segments / millrace_bucket_segments_limit) > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has {{ $value | humanizePercentage }} of the segments at which uploads stop."
          description: Lower the retention of tiered topics, and raise their segment.bytes and segment.ms.

      - alert: MillraceBucketBackupOld
        # A cluster without any backup in its bucket may have them elsewhere.
        expr: |
          max by (job) ((millrace_bucket_backup_age_seconds < +Inf) > millrace_bucket_delete_delay_seconds)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The last backup in the bucket of {{ $labels.job }} is {{ $value | humanizeDuration }} old, and may lack segments."
          description: Find out why the schedule of `millrace backup` does not run, or fails.

      - alert: MillraceLinkStopped
        expr: max by (job, link) (millrace_link_topics{state="stopped"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "The link {{ $labels.link }} of {{ $labels.job }} no longer copies {{ $value }} of its topics."
          description: Run `millrace link status` for the reason and the remedy.

      - alert: MillraceLinkBehind
        # The group offsets also age while the source cannot be reached. That does not matter any more
        # when all topics were taken over.
        expr: |
          (max by (job, link) (millrace_link_behind_seconds) > 60 or max by (job, link) (millrace_link_offsets_age_seconds) > 60)
          and max by (job, link) (millrace_link_topics{state=~"copying|following|promoting"}) > 0
        for: 4m
        labels: {severity: warning}
        annotations:
          summary: "The link {{ $labels.link }} of {{ $labels.job }} is {{ $value | humanizeDuration }} behind its source."
          description: A failover would lose records or repeat work of that time. Run `millrace link status` for the reason.

      - alert: MillraceLinkProblem
        expr: |
          max by (job, link) (millrace_link_problems) > 0
          unless on (job, link) ALERTS{alertname=~"MillraceLink(Stopped|Behind)", alertstate="firing"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The link {{ $labels.link }} of {{ $labels.job }} has a problem that needs an operator."
          description: Run `millrace link status` for the reason and the remedy.
