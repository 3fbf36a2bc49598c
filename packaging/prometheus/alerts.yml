# Alerts for DSDB, for rule_files of Prometheus. Scrape all nodes of a cluster as one job, each cluster as its own.
# critical: points are not taken, not found or in danger now; warning: somebody should look within a day.
# runbook: the page with what to do, also in /usr/share/doc/dsdb.
groups:
  - name: dsdb
    rules:
      - alert: DSDBNodeDown
        # Any target that was a DSDB node within a week, whatever its job is called.
        # Except a node that is paused for maintenance. The remaining nodes report that, because a node can be stopped
        # before its pause is scraped, or be resumed while it is down. If none does, the node's last report applies.
        expr: |
          up == 0 and on (job, instance) last_over_time(dsdb_build_info[1w])
            unless on (job, instance) (last_over_time(dsdb_node_info[1w]) and on (job, peer) dsdb_node_paused == 1)
            unless on (job, instance) (
              last_over_time(dsdb_pause_end_timestamp_seconds[1w]) > time() unless on (job) dsdb_node_paused
            )
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: DSDB node {{ $labels.instance }} is down
          description: Prometheus gets no answer. Others of the cluster store what the node misses for a limited time.
          runbook: docs/guides/troubleshoot.md#a-node-does-not-start

      - alert: DSDBRestarts
        # Restarts are expected during a pause for maintenance.
        expr: |
          changes(process_start_time_seconds[1h]) > 3 and on (job, instance) dsdb_build_info
            unless on (job, instance) max_over_time(dsdb_pause_end_timestamp_seconds[1h]) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: DSDB node {{ $labels.instance }} restarted {{ $value }} times within an hour
          description: The log says why it ended each time.
          runbook: docs/guides/troubleshoot.md#exit-codes-of-the-daemon

      - alert: DSDBNoLeader
        expr: max by (job) (dsdb_leader_known) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The DSDB cluster {{ $labels.job }} has no leader
          description: Databases, users and shard groups cannot be made or changed; writes into new time ranges fail.
          runbook: docs/guides/troubleshoot.md#no-leader

      - alert: DSDBMetadataBehind
        expr: dsdb_metadata_applied_index < on (job) group_left () max by (job) (dsdb_metadata_applied_index offset 2m)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: DSDB node {{ $labels.instance }} does not get changes of the metadata
          description: It has none of the last minutes, so it may refuse writes into new databases. Look at its log.
          runbook: docs/guides/troubleshoot.md#what-a-check-means

      - alert: DSDBWritesFail
        expr: |
          sum by (job, instance) (rate(dsdb_http_requests_total{route=~".*/(write.*|put|v1/metrics)", code=~"5.."}[5m]))
            / sum by (job, instance) (rate(dsdb_http_requests_total{route=~".*/(write.*|put|v1/metrics)"}[5m])) > 0.01
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: DSDB node {{ $labels.instance }} fails {{ $value | humanizePercentage }} of the writes
          description: These are not mistakes of clients, which should send them again. The answers and the log say why.
          runbook: docs/guides/troubleshoot.md

      - alert: DSDBInputLosesPoints
        # Agents that send to these listeners do not learn of it. What cannot be read is not meant.
        expr: |
          sum by (job, instance, input, bind) (
            rate(dsdb_input_lost_packets_total[5m]) or rate(dsdb_input_points_total{outcome="dropped"}[5m])
          ) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: DSDB node {{ $labels.instance }} loses points sent to {{ $labels.input }} {{ $labels.bind }}
          description: They arrive faster than they are stored, or do not fit into the database. The log has an example.
          runbook: docs/guides/troubleshoot.md

      - alert: DSDBShardsUnavailable
        expr: max by (job) (dsdb_cluster_shards_unavailable) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} shards of the DSDB cluster {{ $labels.job }} have no owner that answers"
          description: Their points cannot be read. dsdb status names the shards and the nodes that are down.
          runbook: docs/guides/troubleshoot.md#what-a-check-means

      - alert: DSDBShardsUnderreplicated
        expr: max by (job) (dsdb_cluster_shards_underreplicated) > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} shards of the DSDB cluster {{ $labels.job }} miss a copy"
          description: Another failure may make them unavailable. Start the nodes that are down, or replace them.
          runbook: docs/guides/add-and-replace-nodes.md#replace-a-node-that-is-lost

      - alert: DSDBHintsFull
        expr: dsdb_hints_bytes / on (job, instance) group_left () dsdb_hints_max_bytes > 0.7
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: DSDB node {{ $labels.instance }} can store few more hints for {{ $labels.peer }}
          description: >-
            {{ $value | humanizePercentage }} of [hinted-handoff] max-size are used. What does not fit has to be
            repaired, which takes longer. Bring {{ $labels.peer }} back.
          runbook: docs/concepts/replication.md#hints

      - alert: DSDBHintsExpire
        # If all hints are for paused nodes, the alert waits until they are about to expire.
        expr: |
          dsdb_hints_oldest_seconds / dsdb_hints_max_age_seconds > 0.9
            or (
              dsdb_hints_oldest_seconds / dsdb_hints_max_age_seconds > 0.5
                and on (job, instance) (dsdb_hints_bytes > 0 unless on (job, instance, peer) dsdb_node_paused == 1)
            )
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: DSDB node {{ $labels.instance }} has hints that nobody took for long
          description: >-
            The oldest has reached {{ $value | humanizePercentage }} of [hinted-handoff] max-age, after which it is
            deleted. Bring its node back or replace it.
          runbook: docs/concepts/replication.md#hints

      - alert: DSDBDiskFull
        expr: min by (job, instance) (dsdb_disk_free_bytes - dsdb_disk_reserve_bytes) < 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: A disk of DSDB node {{ $labels.instance }} is full
          description: The node refuses points until there is space again. DROP and DELETE still work.
          runbook: docs/guides/disks.md#full

      - alert: DSDBDiskFillsUp
        # A disk that is more than half empty has time until the forecast is a better one.
        expr: |
          min by (job, instance) (
            predict_linear(dsdb_disk_free_bytes[6h], 4 * 86400) - dsdb_disk_reserve_bytes
              and dsdb_disk_free_bytes / dsdb_disk_size_bytes < 0.5
          ) < 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: A disk of DSDB node {{ $labels.instance }} will be full within four days
          description: So says the trend of the last six hours. Then the node refuses points.
          runbook: docs/guides/disks.md#full

      - alert: DSDBLoopLag
        expr: dsdb_loop_lag_seconds > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: DSDB node {{ $labels.instance }} answers late
          description: >-
            Its event loop is blocked for {{ $value | humanizeDuration }} at a time: the machine is too small or busy,
            or a query takes too much.
          runbook: docs/guides/slow-queries.md

      - alert: DSDBFilesRunOut
        expr: process_open_fds / process_max_fds > 0.8 and on (job, instance) dsdb_build_info
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: DSDB node {{ $labels.instance }} has {{ $value | humanizePercentage }} of its files open
          description: Connections count, too. Look for clients that open a connection for each request.
          runbook: docs/guides/troubleshoot.md

      - alert: DSDBClockOff
        expr: max by (job) (dsdb_health_problems{check="clock"}) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Clocks of the DSDB cluster {{ $labels.job }} are more than a second apart
          description: dsdb status names the node. Points without a time get that of the node they are sent to.
          runbook: docs/concepts/background-jobs.md#when-a-clock-is-wrong

      - alert: DSDBUnhealthy
        # All checks without an alert of their own, and without those that are settings to think about.
        expr: |
          max by (job, instance, check) (
            dsdb_health_problems{check!~"authentication|clock|configuration|handoff|leader|network|partition|peers|shards|tls"}
          ) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "/health of DSDB node {{ $labels.instance }} warns: {{ $labels.check }}"
          description: /health and dsdb status have the sentence that says what is wrong.
          runbook: docs/guides/troubleshoot.md#what-a-check-means

      - alert: DSDBCertificateEnds
        expr: dsdb_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: The TLS certificate of DSDB node {{ $labels.instance }} ends in {{ $value | humanizeDuration }}
          description: Renew {{ $labels.path }}, then reload the node. Where that was done, only the reload is missing.
          runbook: docs/guides/security.md#tls

      - alert: DSDBBackupLate
        # For clusters that are backed up every night; silent where dsdb backup was not used within four days.
        expr: time() - max by (job) (max_over_time(dsdb_backup_last_success_timestamp_seconds[4d])) > 2 * 86400
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The last backup of the DSDB cluster {{ $labels.job }} is {{ $value | humanizeDuration }} old
          description: Look at the output of dsdb backup where it runs.
          runbook: docs/guides/back-up-and-restore.md#when-it-fails
