# Like alerts_test.yml, but for alerts that evaluate several days of data.
rule_files:
  - ../../packaging/prometheus/alerts.yml
evaluation_interval: 10m

tests:
  - name: what ends within days
    interval: 5m
    input_series:
      # Both disks have 400 GB free. One fills at 3.6 GB per hour, and the other at 0.36 GB per hour.
      - {series: 'dsdb_disk_free_bytes{job="d", instance="a", directory="data"}', values: '400-0.3x120'}
      - {series: 'dsdb_disk_size_bytes{job="d", instance="a", directory="data"}', values: '1000x120'}
      - {series: 'dsdb_disk_reserve_bytes{job="d", instance="a", directory="data"}', values: '50x120'}
      - {series: 'dsdb_disk_free_bytes{job="d", instance="b", directory="data"}', values: '400-0.03x120'}
      - {series: 'dsdb_disk_size_bytes{job="d", instance="b", directory="data"}', values: '1000x120'}
      - {series: 'dsdb_disk_reserve_bytes{job="d", instance="b", directory="data"}', values: '50x120'}
      - {series: 'dsdb_certificate_expiry_timestamp_seconds{job="d", instance="a", path="p"}', values: '864000x120'}
      - {series: 'dsdb_certificate_expiry_timestamp_seconds{job="d", instance="b", path="p"}', values: '8640000x120'}
    promql_expr_test:
      - expr: sum by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 10h
        exp_samples:
          - {labels: '{alertname="DSDBDiskFillsUp", instance="a"}', value: 1}
          - {labels: '{alertname="DSDBCertificateEnds", instance="a"}', value: 1}

  - name: backups every night through either node, one of which restarts, until they stop
    interval: 1h
    input_series:
      - {series: 'dsdb_backup_last_success_timestamp_seconds{job="d", instance="a"}', values: '3600x23 90000x5 _x90'}
      - {series: 'dsdb_backup_last_success_timestamp_seconds{job="d", instance="b"}', values: '_x48 176400x90'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 47h}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 90h}
      - expr: sum by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 98h
        exp_samples:
          - {labels: '{alertname="DSDBBackupLate", job="d"}', value: 1}
