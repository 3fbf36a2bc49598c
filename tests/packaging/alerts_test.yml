# promtool unit tests for packaging/prometheus/alerts.yml: the conditions that do and do not fire each alert.
rule_files:
  - ../../packaging/prometheus/alerts.yml
evaluation_interval: 1m

tests:
  - name: a healthy cluster of which a node restarts, and foreign targets
    interval: 1m
    input_series:
      - {series: 'up{job="d", instance="a"}', values: '1x10 0 0 1x10'}
      - {series: 'up{job="d", instance="b"}', values: '1x22'}
      - {series: 'up{job="d", instance="p"}', values: '1 0x21'}
      - {series: 'dsdb_build_info{job="d", instance="p"}', values: '1 stale'}
      - {series: 'dsdb_pause_end_timestamp_seconds{job="d", instance="p"}', values: '1500 stale'}
      - {series: 'up{job="other", instance="c"}', values: '0x22'}
      - {series: 'process_open_fds{job="other", instance="c"}', values: '99x22'}
      - {series: 'process_max_fds{job="other", instance="c"}', values: '100x22'}
      - {series: 'dsdb_build_info{job="d", instance="a"}', values: '1x10 _ _ 1x10'}
      - {series: 'process_start_time_seconds{job="d", instance="a"}', values: '1000x10 _ _ 2000x10'}
      - {series: 'dsdb_leader_known{job="d", instance="a"}', values: '1x10 _ _ 1x10'}
      - {series: 'dsdb_leader_known{job="d", instance="b"}', values: '1x10 0 1x11'}
      - {series: 'dsdb_metadata_applied_index{job="d", instance="a"}', values: '1+1x10 _ _ 14+1x10'}
      - {series: 'dsdb_metadata_applied_index{job="d", instance="b"}', values: '1+1x22'}
      - {series: 'dsdb_cluster_shards_unavailable{job="d", instance="b"}', values: '0x22'}
      - {series: 'dsdb_cluster_shards_underreplicated{job="d", instance="b"}', values: '0x10 7 7 0x10'}
      - {series: 'dsdb_http_requests_total{job="d", instance="b", route="/write", code="204"}', values: '0+600x22'}
      - {series: 'dsdb_http_requests_total{job="d", instance="b", route="/write", code="400"}', values: '0+600x22'}
      - {series: 'dsdb_http_requests_total{job="d", instance="b", route="/ready", code="503"}', values: '0+600x22'}
      - {series: 'dsdb_hints_bytes{job="d", instance="b", peer="a:8088"}', values: '0x10 500 900 0x10'}
      - {series: 'dsdb_hints_max_bytes{job="d", instance="b"}', values: '1000x22'}
      - {series: 'dsdb_disk_free_bytes{job="d", instance="b", directory="data"}', values: '900-10x22'}
      - {series: 'dsdb_disk_size_bytes{job="d", instance="b", directory="data"}', values: '1000x22'}
      - {series: 'dsdb_disk_reserve_bytes{job="d", instance="b", directory="data"}', values: '50x22'}
      - {series: 'dsdb_loop_lag_seconds{job="d", instance="a"}', values: '0.01x10 _ _ 3 0.01x9'}
      - {series: 'dsdb_health_problems{job="d", instance="b", check="peers", status="warn"}', values: '_x10 1x12'}
      - {series: 'dsdb_certificate_expiry_timestamp_seconds{job="d", instance="a", path="p"}', values: '9999999x22'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 12m}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 22m}

  - name: a node that is stopped before its pause is scraped, and resumed while it is down
    interval: 1m
    input_series:
      - {series: 'up{job="d", instance="a"}', values: '1 0x20'}
      - {series: 'dsdb_build_info{job="d", instance="a"}', values: '1 stale'}
      - {series: 'dsdb_node_info{job="d", instance="a", peer="a:8088"}', values: '1 stale'}
      - {series: 'dsdb_pause_end_timestamp_seconds{job="d", instance="a"}', values: '0 stale'}
      - {series: 'dsdb_node_paused{job="d", instance="b", peer="a:8088"}', values: '0 1x9 0x10'}
      - {series: 'dsdb_hints_bytes{job="d", instance="b", peer="a:8088"}', values: '100x20'}
      - {series: 'dsdb_hints_oldest_seconds{job="d", instance="b"}', values: '600x20'}
      - {series: 'dsdb_hints_max_age_seconds{job="d", instance="b"}', values: '1000x20'}
      - {series: 'dsdb_build_info{job="d", instance="b"}', values: '1x20'}
      - {series: 'process_start_time_seconds{job="d", instance="b"}', values: '1+1x5 6x14'}
      - {series: 'dsdb_pause_end_timestamp_seconds{job="d", instance="b"}', values: '400x6 0x13'}
    promql_expr_test:
      - {expr: 'ALERTS', eval_time: 10m}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 19m
        exp_samples:
          - {labels: 'ALERTS{alertname="DSDBNodeDown", alertstate="firing", severity="critical", job="d", instance="a"}', value: 1}
          - {labels: 'ALERTS{alertname="DSDBHintsExpire", alertstate="firing", severity="warning", job="d", instance="b"}', value: 1}

  - name: a node that stays down
    interval: 1m
    input_series:
      - {series: 'up{job="d", instance="a"}', values: '1 0x9'}
      - {series: 'dsdb_build_info{job="d", instance="a"}', values: '1 stale'}
      - {series: 'dsdb_cluster_shards_unavailable{job="d", instance="b"}', values: '0 2x9'}
      - {series: 'dsdb_cluster_shards_underreplicated{job="d", instance="b"}', values: '0 5x70'}
      - {series: 'dsdb_hints_bytes{job="d", instance="b", peer="a:8088"}', values: '800x9'}
      - {series: 'dsdb_hints_max_bytes{job="d", instance="b"}', values: '1000x9'}
      - {series: 'dsdb_hints_oldest_seconds{job="d", instance="b"}', values: '600x9'}
      - {series: 'dsdb_hints_max_age_seconds{job="d", instance="b"}', values: '1000x9'}
    alert_rule_test:
      - eval_time: 5m
        alertname: DSDBNodeDown
        exp_alerts:
          - exp_labels: {severity: critical, job: d, instance: a}
            exp_annotations:
              summary: DSDB node a is down
              description: >-
                Prometheus cannot scrape the node. Its peers queue the writes it misses for a limited time.
              runbook: docs/guides/troubleshoot.md#a-node-does-not-start
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 9m
        exp_samples:
          - {labels: 'ALERTS{alertname="DSDBNodeDown", alertstate="firing", severity="critical", job="d", instance="a"}', value: 1}
          - {labels: 'ALERTS{alertname="DSDBShardsUnavailable", alertstate="firing", severity="critical", job="d"}', value: 1}
          - {labels: 'ALERTS{alertname="DSDBHintsFull", alertstate="firing", severity="warning", job="d", instance="b", peer="a:8088"}', value: 1}
          - {labels: 'ALERTS{alertname="DSDBHintsExpire", alertstate="firing", severity="warning", job="d", instance="b"}', value: 1}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 65m
        exp_samples:
          - {labels: 'ALERTS{alertname="DSDBShardsUnderreplicated", alertstate="firing", severity="warning", job="d"}', value: 1}

  - name: a cluster without a leader, and one with a node behind it
    interval: 1m
    input_series:
      - {series: 'dsdb_leader_known{job="d", instance="a"}', values: '0x9'}
      - {series: 'dsdb_leader_known{job="d", instance="b"}', values: '0x9'}
      - {series: 'dsdb_metadata_applied_index{job="e", instance="a"}', values: '5+1x9'}
      - {series: 'dsdb_metadata_applied_index{job="e", instance="b"}', values: '5x9'}
      - {series: 'dsdb_health_problems{job="e", instance="a", check="clock", status="warn"}', values: '1x20'}
      - {series: 'dsdb_health_problems{job="e", instance="a", check="moves", status="warn"}', values: '2x20'}
    promql_expr_test:
      - expr: sum by (alertname, job, instance, check) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - {labels: '{alertname="DSDBNoLeader", job="d"}', value: 1}
          - {labels: '{alertname="DSDBMetadataBehind", job="e", instance="b"}', value: 1}
      - expr: sum by (alertname, job, instance, check) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="DSDBClockOff", job="e"}', value: 1}
          - {labels: '{alertname="DSDBUnhealthy", job="e", instance="a", check="moves"}', value: 1}

  - name: a node in trouble
    interval: 1m
    input_series:
      - {series: 'dsdb_build_info{job="d", instance="a"}', values: '1x20'}
      - {series: 'process_start_time_seconds{job="d", instance="a"}', values: '0+100x20'}
      - {series: 'process_open_fds{job="d", instance="a"}', values: '90x20'}
      - {series: 'process_max_fds{job="d", instance="a"}', values: '100x20'}
      - {series: 'dsdb_loop_lag_seconds{job="d", instance="a"}', values: '2x20'}
      - {series: 'dsdb_input_lost_packets_total{job="d", instance="a", input="udp", bind=":8089"}', values: '0+5x20'}
      - {series: 'dsdb_input_points_total{job="d", instance="a", input="udp", outcome="unreadable"}', values: '0+5x20'}
      - {series: 'dsdb_http_requests_total{job="d", instance="a", route="/write", code="204"}', values: '0+60x20'}
      - {series: 'dsdb_http_requests_total{job="d", instance="a", route="/write", code="503"}', values: '0+6x20'}
      - {series: 'dsdb_disk_free_bytes{job="d", instance="a", directory="data"}', values: '40x20'}
      - {series: 'dsdb_disk_free_bytes{job="d", instance="a", directory="meta"}', values: '900x20'}
      - {series: 'dsdb_disk_reserve_bytes{job="d", instance="a", directory="data"}', values: '50x20'}
      - {series: 'dsdb_disk_reserve_bytes{job="d", instance="a", directory="meta"}', values: '50x20'}
    promql_expr_test:
      - expr: sum by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 17m
        exp_samples:
          - {labels: '{alertname="DSDBInputLosesPoints", instance="a"}', value: 1}
          - {labels: '{alertname="DSDBRestarts", instance="a"}', value: 1}
          - {labels: '{alertname="DSDBFilesRunOut", instance="a"}', value: 1}
          - {labels: '{alertname="DSDBLoopLag", instance="a"}', value: 1}
          - {labels: '{alertname="DSDBWritesFail", instance="a"}', value: 1}
          - {labels: '{alertname="DSDBDiskFull", instance="a"}', value: 1}

  - name: hosts with several processes, of which b is paused
    interval: 1m
    input_series:
      - {series: 'dsdb_process_up{job="d", instance="a", process="1"}', values: '1x10'}
      - {series: 'dsdb_process_up{job="d", instance="a", process="3"}', values: '0x10'}
      - {series: 'dsdb_process_up{job="d", instance="b", process="2"}', values: '0x10'}
      - {series: 'dsdb_pause_end_timestamp_seconds{job="d", instance="b", process="1"}', values: '1500x10'}
      - {series: 'dsdb_hints_bytes{job="d", instance="a", process="1", peer="b:8102"}', values: '100x10'}
      - {series: 'dsdb_hints_bytes{job="d", instance="a", process="2", peer="b:8102"}', values: '900x10'}
      - {series: 'dsdb_hints_max_bytes{job="d", instance="a"}', values: '1000x10'}
    promql_expr_test:
      - expr: 'count by (alertname, instance, process) (ALERTS{alertstate="firing"})'
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="DSDBProcessDown", instance="a", process="3"}', value: 1}
          - {labels: '{alertname="DSDBHintsFull", instance="a", process="2"}', value: 1}
