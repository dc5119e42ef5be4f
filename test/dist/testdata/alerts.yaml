# Cases for `promtool test rules`. A series has one value for each minute.
rule_files: [../../../deploy/alerts.yaml]
tests:
  - name: five nodes restart without a pause, and each is down for four minutes
    interval: 1m
    input_series:
      - {series: 'up{job="millrace", instance="n0"}', values: 1+0x9 0+0x3 1+0x46}
      - {series: 'process_start_time_seconds{job="millrace", instance="n0"}', values: 1+0x9 stale _x3 840+0x46}
      - {series: 'up{job="millrace", instance="n1"}', values: 1+0x13 0+0x3 1+0x42}
      - {series: 'process_start_time_seconds{job="millrace", instance="n1"}', values: 1+0x13 stale _x3 1080+0x42}
      - {series: 'up{job="millrace", instance="n2"}', values: 1+0x17 0+0x3 1+0x38}
      - {series: 'process_start_time_seconds{job="millrace", instance="n2"}', values: 1+0x17 stale _x3 1320+0x38}
      - {series: 'up{job="millrace", instance="n3"}', values: 1+0x21 0+0x3 1+0x34}
      - {series: 'process_start_time_seconds{job="millrace", instance="n3"}', values: 1+0x21 stale _x3 1560+0x34}
      - {series: 'up{job="millrace", instance="n4"}', values: 1+0x25 0+0x3 1+0x30}
      - {series: 'process_start_time_seconds{job="millrace", instance="n4"}', values: 1+0x25 stale _x3 1800+0x30}
      - {series: 'millrace_controller_active{job="millrace", instance="n0"}', values: 0+0x9 stale _x3 0+0x11 1+0x34}
      - {series: 'millrace_partitions{job="millrace", instance="n0", state="under_replicated"}', values: 0+0x9 stale _x3 7+0x15 0+0x30}
      - {series: 'millrace_broker_fenced{job="millrace", instance="n0", id="0"}', values: 0+0x9 stale _x3 0+0x46}
      - {series: 'millrace_broker_fenced{job="millrace", instance="n0", id="1"}', values: 0+0x9 stale _x3 1+0x3 0+0x42}
      - {series: 'millrace_broker_fenced{job="millrace", instance="n0", id="2"}', values: 0+0x9 stale _x3 0+0x3 1+0x3 0+0x38}
      - {series: 'millrace_broker_fenced{job="millrace", instance="n0", id="3"}', values: 0+0x9 stale _x3 0+0x7 1+0x3 0+0x34}
      - {series: 'millrace_broker_fenced{job="millrace", instance="n0", id="4"}', values: 0+0x9 stale _x3 0+0x11 1+0x3 0+0x30}
      - {series: 'millrace_controller_active{job="millrace", instance="n4"}', values: 1+0x25 stale _x3 0+0x30}
      - {series: 'millrace_partitions{job="millrace", instance="n4", state="under_replicated"}', values: 0+0x9 7+0x15 stale _x3 0+0x30}
      - {series: 'millrace_broker_fenced{job="millrace", instance="n4", id="0"}', values: 0+0x9 1+0x3 0+0x11 stale _x3 0+0x30}
      - {series: 'millrace_broker_fenced{job="millrace", instance="n4", id="1"}', values: 0+0x13 1+0x3 0+0x7 stale _x3 0+0x30}
      - {series: 'millrace_broker_fenced{job="millrace", instance="n4", id="2"}', values: 0+0x17 1+0x3 0+0x3 stale _x3 0+0x30}
      - {series: 'millrace_broker_fenced{job="millrace", instance="n4", id="3"}', values: 0+0x21 1+0x3 stale _x3 0+0x30}
      - {series: 'millrace_broker_fenced{job="millrace", instance="n4", id="4"}', values: 0+0x25 stale _x3 0+0x30}
    promql_expr_test:
      - expr: last_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 60m
        exp_samples: []

  - name: a broker stays down, and another cluster is healthy
    interval: 1m
    input_series:
      - {series: 'millrace_controller_active{job="millrace-a", instance="n0"}', values: 1+0x30}
      - {series: 'millrace_broker_fenced{job="millrace-a", instance="n0", id="2"}', values: 0+0x9 1+0x20}
      - {series: 'millrace_partitions{job="millrace-a", instance="n0", state="under_replicated"}', values: 0+0x9 7+0x20}
      - {series: 'millrace_controller_active{job="millrace-b", instance="n0"}', values: 1+0x30}
      - {series: 'millrace_broker_fenced{job="millrace-b", instance="n0", id="2"}', values: 0+0x30}
      - {series: 'up{job="other", instance="n0"}', values: 0+0x30}
    alert_rule_test:
      - {alertname: MillraceBrokerDown, eval_time: 14m}
      - {alertname: MillraceScrapeFailing, eval_time: 30m}
      - alertname: MillraceBrokerDown
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: millrace-a, id: "2", severity: warning}
            exp_annotations:
              summary: Broker 2 of millrace-a is down, or cannot reach the controller.
              description: Start the node, or take it out with `millrace cluster decommission` if it is lost for good.
      - alertname: MillraceUnderReplicated
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: millrace-a, severity: warning}
            exp_annotations:
              summary: 7 partitions of millrace-a have a replica that is not in sync.
              description: Run `millrace cluster health`, and check the disk and the network of the brokers that it names.

  - name: a slow node stays demoted, and an operator has demoted another one
    interval: 1m
    input_series:
      - {series: 'millrace_node_demoted{job="millrace", instance="n0", id="2", cause="disk"}', values: 2+0x30}
      - {series: 'millrace_node_demoted{job="millrace", instance="n0", id="1", cause="operator"}', values: 2+0x30}
      - {series: 'millrace_partitions{job="millrace", instance="n0", state="under_replicated"}', values: 7+0x30}
    alert_rule_test:
      - {alertname: MillraceUnderReplicated, eval_time: 30m}
      - {alertname: MillraceNodeDemoted, eval_time: 4m}
      - alertname: MillraceNodeDemoted
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: millrace, id: "2", cause: disk, severity: warning}
            exp_annotations:
              summary: Node 2 of millrace is demoted because it is slow (disk).
              description: New records have one copy less. `millrace cluster health` shows the evidence and the backlog.

  - name: two slow nodes are demoted in turns, each for less than five minutes
    interval: 1m
    input_series:
      - {series: 'millrace_node_demoted{job="millrace", instance="n0", id="1", cause="disk"}', values: 2x2 stale _x2 2x2 stale}
      - {series: 'millrace_node_demoted{job="millrace", instance="n0", id="2", cause="disk"}', values: _x3 2x2 stale _x1 2x2}
      - {series: 'millrace_partitions{job="millrace", instance="n0", state="under_replicated"}', values: 7+0x10}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MillraceNodeDemoted", alertstate="firing"})', eval_time: 10m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MillraceUnderReplicated", alertstate="firing"})', eval_time: 10m, exp_samples: [{value: 1}]}

  - name: all targets of a cluster disappear
    interval: 1m
    input_series:
      - {series: 'millrace_controller_active{job="millrace", instance="n0"}', values: 1+0x9 stale}
    alert_rule_test:
      - alertname: MillraceNoController
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: millrace, severity: critical}
            exp_annotations:
              summary: millrace has no controller, so no partition can get a new leader.
              description: Start the voters that are down, or repair the network between them, until a majority runs.

  - name: a node holds an unclean election before its first scrape
    interval: 1m
    input_series:
      - {series: 'millrace_unclean_elections_total{job="millrace", instance="n0"}', values: 1+0x40}
      - {series: 'process_start_time_seconds{job="millrace", instance="n0"}', values: 0+0x40}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MillraceUncleanElection"})', eval_time: 5m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="MillraceUncleanElection"})', eval_time: 35m, exp_samples: []}

  - name: a group with a constant lag makes progress, and its coordinator moves
    interval: 1m
    input_series:
      - {series: 'kafka_consumergroup_lag_sum{job="millrace", instance="n0", consumergroup="g", topic="t"}', values: 500+0x19 stale}
      - {series: 'kafka_consumergroup_lag_sum{job="millrace", instance="n1", consumergroup="g", topic="t"}', values: _x20 500+0x20}
      - {series: 'kafka_consumergroup_current_offset_sum{job="millrace", instance="n0", consumergroup="g", topic="t"}', values: 0+10x19 stale}
      - {series: 'kafka_consumergroup_current_offset_sum{job="millrace", instance="n1", consumergroup="g", topic="t"}', values: _x20 200+10x20}
    promql_expr_test:
      - expr: last_over_time(ALERTS[1h])
        eval_time: 40m
        exp_samples: []

  - name: only a marker remains for one group, a record for the second, and the third has no ages
    interval: 1m
    input_series:
      - {series: 'kafka_consumergroup_lag_sum{job="millrace", consumergroup="marker", topic="t"}', values: 1+0x20}
      - {series: 'kafka_consumergroup_current_offset_sum{job="millrace", consumergroup="marker", topic="t"}', values: 7+0x20}
      - {series: 'kafka_consumergroup_lag_sum{job="millrace", consumergroup="record", topic="t"}', values: 1+0x20}
      - {series: 'kafka_consumergroup_current_offset_sum{job="millrace", consumergroup="record", topic="t"}', values: 7+0x20}
      - {series: 'kafka_consumergroup_lag_sum{job="millrace", consumergroup="unknown", topic="t"}', values: 1+0x20}
      - {series: 'kafka_consumergroup_current_offset_sum{job="millrace", consumergroup="unknown", topic="t"}', values: 7+0x20}
      - {series: 'millrace_group_catch_up_seconds{job="millrace", consumergroup="marker", topic="t"}', values: 0+0x20}
      - {series: 'millrace_group_catch_up_seconds{job="millrace", consumergroup="record", topic="t"}', values: Inf+0x20}
    promql_expr_test:
      - expr: count by (consumergroup) (ALERTS{alertname="MillraceConsumerGroupStalled", alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{consumergroup="record"}', value: 1}, {labels: '{consumergroup="unknown"}', value: 1}]

  - name: a bucket fails from minute 10 on, and 600 MB a minute would fill 60 GB
    interval: 1m
    input_series:
      - {series: 'millrace_bucket_failing{job="millrace", instance="n0"}', values: 0+0x9 1+0x50}
      - {series: 'millrace_bucket_stalled_seconds{job="millrace", instance="n0"}', values: 0+0x9 0+60x50}
      - {series: 'millrace_bucket_backlog_bytes{job="millrace", instance="n0"}', values: 0+0x9 0+6e8x50}
      - {series: 'millrace_disk_free_bytes{job="millrace", instance="n1", directory="/d"}', values: 6e10+0x9 6e10-6e8x50}
      - {series: 'millrace_disk_size_bytes{job="millrace", instance="n1", directory="/d"}', values: 1e11+0x60}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 16m
        exp_samples: [{labels: '{alertname="MillraceBucketFailing"}', value: 1}]
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="MillraceBucketFailing"}', value: 1}
          - {labels: '{alertname="MillraceBucketUploadsStalled"}', value: 1}
          - {labels: '{alertname="MillraceBucketBacklogFillsDisk"}', value: 1}

  - name: one disk is overloaded for three seconds in ten, and another for three minutes at a stretch
    interval: 1m
    input_series:
      - {series: 'millrace_disk_overloaded_seconds_total{job="millrace", instance="n0", directory="/spikes"}', values: 0+18x40}
      - {series: 'millrace_disk_overloaded_seconds_total{job="millrace", instance="n0", directory="/once"}', values: 0+0x9 0+60x3 180+0x26}
    promql_expr_test:
      - expr: count by (alertname, directory) (max_over_time(ALERTS{alertstate="firing"}[40m]))
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="MillraceDiskOverloaded", directory="/spikes"}', value: 1}

  - name: uploads keep up while a new disk fills, and the bucket has no backup
    interval: 1m
    input_series:
      - {series: 'millrace_bucket_backlog_bytes{job="millrace", instance="n0"}', values: 0 1e9 0 0 1e9 1e9 0 1e9 0 0 1e9 0 1e9 1e9 0 1e9 0 1e9 0 0 1e9}
      - {series: 'millrace_disk_free_bytes{job="millrace", instance="n0", directory="/d"}', values: 9e10-1e9x20}
      - {series: 'millrace_bucket_backup_age_seconds{job="millrace", instance="n0"}', values: Inf+0x20}
      - {series: 'millrace_bucket_delete_delay_seconds{job="millrace", instance="n0"}', values: 86400+0x20}
    promql_expr_test:
      - expr: last_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []

  - name: a bucket has a lost object, too many segments and an old backup
    interval: 1m
    input_series:
      - {series: 'millrace_bucket_lost_objects{job="millrace", instance="n0"}', values: 1+0x20}
      - {series: 'millrace_bucket_segments{job="millrace", instance="n0"}', values: 1900000+0x20}
      - {series: 'millrace_bucket_segments_limit{job="millrace", instance="n0"}', values: 2000000+0x20}
      - {series: 'millrace_bucket_backup_age_seconds{job="millrace", instance="n0"}', values: 86400+60x20}
      - {series: 'millrace_bucket_delete_delay_seconds{job="millrace", instance="n0"}', values: 86400+0x20}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="MillraceBucketObjectsLost"}', value: 1}
          - {labels: '{alertname="MillraceBucketSegmentsNearLimit"}', value: 1}
          - {labels: '{alertname="MillraceBucketBackupOld"}', value: 1}

  - name: each link with a fault fires one alert, and a link whose topics were all promoted needs no source
    interval: 1m
    input_series:
      - {series: 'millrace_link_topics{job="millrace", instance="n0", link="stopped", state="stopped"}', values: 1+0x20}
      - {series: 'millrace_link_problems{job="millrace", instance="n0", link="stopped"}', values: 1+0x20}
      - {series: 'millrace_link_topics{job="millrace", instance="n0", link="slow", state="following"}', values: 1+0x20}
      - {series: 'millrace_link_behind_seconds{job="millrace", instance="n0", link="slow"}', values: 90+0x20}
      - {series: 'millrace_link_problems{job="millrace", instance="n0", link="slow"}', values: 1+0x20}
      - {series: 'millrace_link_topics{job="millrace", instance="n0", link="unreachable", state="copying"}', values: 1+0x20}
      - {series: 'millrace_link_offsets_age_seconds{job="millrace", instance="n0", link="unreachable"}', values: 0+60x20}
      - {series: 'millrace_link_problems{job="millrace", instance="n0", link="written"}', values: 1+0x20}
      - {series: 'millrace_link_topics{job="millrace", instance="n0", link="finished", state="following"}', values: 0+0x20}
      - {series: 'millrace_link_topics{job="millrace", instance="n0", link="finished", state="promoted"}', values: 1+0x20}
      - {series: 'millrace_link_offsets_age_seconds{job="millrace", instance="n0", link="finished"}', values: 0+60x20}
    promql_expr_test:
      - expr: count by (alertname, link) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="MillraceLinkStopped", link="stopped"}', value: 1}
          - {labels: '{alertname="MillraceLinkBehind", link="slow"}', value: 1}
          - {labels: '{alertname="MillraceLinkBehind", link="unreachable"}', value: 1}
          - {labels: '{alertname="MillraceLinkProblem", link="written"}', value: 1}

  - name: a separate controller stays down, and the small disk of another one takes no backlog
    interval: 1m
    input_series:
      - {series: 'millrace_controller_active{job="millrace", instance="c0"}', values: 1+0x40}
      - {series: 'millrace_controller_down{job="millrace", instance="c0", id="9000"}', values: 0+0x40}
      - {series: 'millrace_controller_down{job="millrace", instance="c0", id="9001"}', values: 0+0x9 1+0x30}
      - {series: 'millrace_roles_info{job="millrace", instance="c0", roles="controller"}', values: 1+0x40}
      - {series: 'millrace_disk_free_bytes{job="millrace", instance="c0", directory="/d"}', values: 1e9+0x40}
      - {series: 'millrace_roles_info{job="millrace", instance="n0", roles="broker"}', values: 1+0x40}
      - {series: 'millrace_disk_free_bytes{job="millrace", instance="n0", directory="/d"}', values: 1e12+0x40}
      - {series: 'millrace_bucket_backlog_bytes{job="millrace", instance="n0"}', values: 0+6e7x40}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 14m, exp_samples: []}
      - expr: count by (alertname, id) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{alertname="MillraceControllerDown", id="9001"}', value: 1}]

  - name: a limit is nearly reached now, or after the failure of one broker but not of two
    interval: 1m
    input_series:
      - {series: 'millrace_limit_used{job="millrace", instance="n1", broker="1", limit="producers"}', values: 80+0x9}
      - {series: 'millrace_limit_capacity{job="millrace", instance="n1", broker="1", limit="producers"}', values: 100+0x9}
      - {series: 'millrace_limit_failover{job="millrace", instance="n1", broker="1", limit="producers"}', values: 0+0x9}
      - {series: 'millrace_limit_used{job="millrace", instance="n1", broker="1", limit="groups"}', values: 70+0x9}
      - {series: 'millrace_limit_capacity{job="millrace", instance="n1", broker="1", limit="groups"}', values: 100+0x9}
      - {series: 'millrace_limit_failover{job="millrace", instance="n2", broker="1", limit="groups"}', values: 35+0x9}
      - {series: 'millrace_limit_used{job="millrace", instance="n1", broker="1", limit="offsets"}', values: 50+0x9}
      - {series: 'millrace_limit_capacity{job="millrace", instance="n1", broker="1", limit="offsets"}', values: 100+0x9}
      - {series: 'millrace_limit_failover{job="millrace", instance="n2", broker="1", limit="offsets"}', values: 25+0x9}
      - {series: 'millrace_limit_failover{job="millrace", instance="n3", broker="1", limit="offsets"}', values: 25+0x9}
    promql_expr_test:
      - expr: count by (alertname, limit) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="MillraceLimitNearlyReached", limit="producers"}', value: 1}
          - {labels: '{alertname="MillraceLimitNearlyReached", limit="groups"}', value: 1}

  - name: a group keeps rebalancing at two coordinators in turn, and a stuck compaction changes its cause
    interval: 1m
    input_series:
      - {series: 'millrace_group_keeps_rebalancing{job="millrace", instance="n0", consumergroup="billing"}', values: 1+0x3 stale}
      - {series: 'millrace_group_keeps_rebalancing{job="millrace", instance="n1", consumergroup="billing"}', values: _x3 1+0x9}
      - {series: 'millrace_group_keeps_rebalancing{job="millrace", instance="n1", consumergroup="fixed"}', values: 1+0x2 stale}
      - {series: 'millrace_compaction_stuck_partitions{job="millrace", instance="n0", cause="busy"}', values: 2+0x2 0+0x9}
      - {series: 'millrace_compaction_stuck_partitions{job="millrace", instance="n0", cause="no_room"}', values: 0+0x2 2+0x9}
      - {series: 'millrace_compaction_stuck_partitions{job="millrace", instance="n1", cause="no_room"}', values: 0+0x12}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m, exp_samples: []}
      - expr: count by (alertname, consumergroup, instance) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="MillraceGroupKeepsRebalancing", consumergroup="billing"}', value: 1}
          - {labels: '{alertname="MillraceCompactionStuck", instance="n0"}', value: 1}
