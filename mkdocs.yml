# Configuration of the manual's website. `make docs` builds it into build/site with Zensical.
site_name: DSDB
site_description: A clustered time series database that is compatible with InfluxDB 1.x
site_dir: build/site
use_directory_urls: false  # links also work if the pages are opened as local files

theme:
  font: false  # do not load fonts from a third party
  features:
    - content.code.copy
    - navigation.indexes
    - navigation.sections
    - search.highlight

nav:
  - Overview: README.md
  - Getting started:
      - getting-started/quick-start.md
      - getting-started/install.md
      - getting-started/form-a-cluster.md
      - getting-started/clients.md
      - getting-started/web-ui.md
  - Concepts:
      - concepts/overview.md
      - concepts/schema-design.md
      - concepts/partitioning.md
      - concepts/balancing.md
      - concepts/hosts.md
      - concepts/replication.md
      - concepts/guarantees.md
      - concepts/background-jobs.md
      - concepts/comparison.md
  - Guides:
      - Load and export data:
          - guides/migrate-from-influxdb.md
          - guides/import-tables.md
          - guides/import-report.md
          - guides/collect-from-agents.md
          - guides/export.md
      - Query data:
          - guides/sql.md
          - guides/promql.md
          - guides/python.md
          - guides/spark.md
          - guides/slow-queries.md
      - Run a cluster:
          - guides/containers.md
          - guides/kubernetes.md
          - guides/sizing.md
          - guides/retention.md
          - guides/downsampling.md
          - guides/continuous-queries.md
          - guides/change-the-schema.md
          - guides/high-availability.md
          - guides/add-and-replace-nodes.md
          - guides/nodes-per-host.md
          - guides/template-unit.md
          - guides/security.md
          - guides/monitor.md
          - guides/back-up-and-restore.md
          - guides/upgrade.md
      - Recover from failures:
          - guides/troubleshoot.md
          - guides/disks.md
          - guides/copy-a-volume.md
          - guides/undo-a-drop.md
          - guides/recover-data.md
  - Reference:
      - reference/config.md
      - reference/daemon.md
      - reference/cli.md
      - reference/http.md
      - reference/influxql.md
      - reference/sql.md
      - reference/metrics.md
      - reference/statistics.md
      - reference/log.md
      - reference/limits.md
      - benchmarks.md
      - File formats:
          - format/segment.md
          - format/wal.md
          - format/backup.md
  - Development:
      - development/README.md
      - development/architecture.md
      - development/in-process-cluster.md
      - development/fault-campaign.md
      - development/mutation.md
      - development/release.md
      - Decision records:
          - adr/README.md
          - adr/0001-one-listener-per-address.md
          - adr/0002-pysyncobj-wrapped-and-pinned.md
          - adr/0003-founding-rule.md
          - adr/0004-signed-http-between-nodes.md
          - adr/0005-series-hash-and-placement.md
          - adr/0006-state-machine-snapshot-format.md
          - adr/0007-automatic-policy-autogen.md
          - adr/0008-cluster-secret.md
          - adr/0009-copies-are-sets-of-versioned-values.md
          - adr/0010-moves-are-metadata.md
          - adr/0011-recovered-metadata.md
          - adr/0012-certificates-from-the-secret.md
          - adr/0013-parquet-segments.md
          - adr/0014-wide-and-narrow-layouts.md
          - adr/0015-duckdb-in-worker-processes.md
          - adr/0016-native-extensions.md
          - adr/0017-summaries-as-marker-fields.md
          - adr/0018-partition-tags.md
