name: DSDB
version: "0.5.0"
slug: dsdb
description: Time series database for InfluxDB 1.x clients and dashboards
arch: [aarch64, amd64]
startup: services
# The image has its own init process. A clean shutdown takes up to 25 seconds.
init: false
timeout: 40
# The Supervisor stops the node while it copies the files, because a copy of changing files could be inconsistent.
backup: cold
backup_exclude: ["*/import/tmp"]
ingress: true
ingress_port: 8086
ingress_stream: true
panel_icon: mdi:chart-line
map:
  - type: backup
  - type: share
ports:
  8086/tcp: null
  9071/tcp: null
ports_description:
  8086/tcp: InfluxDB API and web UI for other hosts
  9071/tcp: PostgreSQL protocol for other hosts
options:
  admin_password: null
  database: homeassistant
  username: homeassistant
  password: null
  max_memory: 512m
  envvars: []
schema:
  admin_password: password
  database: str
  username: str
  password: password
  max_memory: str
  wal_sync_interval: str?
  import_from: str?
  import_username: str?
  import_password: password?
  envvars:
    - name: match(^(DSDB|INFLUXDB)_[A-Z0-9_]+$)
      value: str
