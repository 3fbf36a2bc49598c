# Three DSDB nodes behind HAProxy, with Grafana. See docs/guides/containers.md.
#
#   packaging/compose/create-env.sh     # writes random passwords to .env
#   docker compose up --build --detach
name: dsdb

x-dsdb: &dsdb
  image: localhost/dsdb:compose
  pull_policy: never # dsdb-1 builds the image
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  logging:
    driver: json-file
    options: {max-size: 20m, max-file: "5"}

x-node: &node
  <<: *dsdb
  restart: unless-stopped
  stop_grace_period: 30s
  mem_limit: ${NODE_MEMORY:-1g}

x-shell-login: &shell-login
  DSDB_USERNAME: admin
  DSDB_PASSWORD: ${DSDB_ADMIN_PASSWORD:?run packaging/compose/create-env.sh}

x-environment: &environment
  <<: *shell-login
  DSDB_JOIN: dsdb-1:8091,dsdb-2:8091,dsdb-3:8091
  DSDB_CLUSTER_SECRET: ${DSDB_CLUSTER_SECRET:?run packaging/compose/create-env.sh}
  DSDB_CLUSTER_REPLACE_LOST_NODE: ${DSDB_CLUSTER_REPLACE_LOST_NODE:-false}
  DSDB_ADMIN_PASSWORD: ${DSDB_ADMIN_PASSWORD:?run packaging/compose/create-env.sh}
  DSDB_SQL_PGSQL_DIALECT: postgresql # for Grafana's SQL data source
  DSDB_DB: metrics
  DSDB_READ_USER: grafana
  DSDB_READ_USER_PASSWORD: ${DSDB_READ_USER_PASSWORD:?run packaging/compose/create-env.sh}

services:
  dsdb-1:
    <<: *node
    build: .
    environment:
      <<: *environment
      DSDB_HOSTNAME: dsdb-1
    volumes: ["dsdb-1:/var/lib/dsdb"]

  dsdb-2:
    <<: *node
    environment:
      <<: *environment
      DSDB_HOSTNAME: dsdb-2
    volumes: ["dsdb-2:/var/lib/dsdb"]

  dsdb-3:
    <<: *node
    environment:
      <<: *environment
      DSDB_HOSTNAME: dsdb-3
    volumes: ["dsdb-3:/var/lib/dsdb"]

  haproxy:
    image: haproxy:2.6
    restart: unless-stopped
    depends_on: [dsdb-1, dsdb-2, dsdb-3]
    ports: ["127.0.0.1:8086:8086", "127.0.0.1:9071:9071"]
    volumes: ["./packaging/compose/haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro,z"]

  # The dashboards read _internal. The statement is retried until the cluster has created that database.
  grant:
    <<: *dsdb
    restart: on-failure
    depends_on: [haproxy]
    command: [dsdb, -host, haproxy, -port, "8086", -execute, 'GRANT READ ON "_internal" TO grafana']
    environment: *shell-login
    healthcheck: {disable: true}

  grafana:
    image: grafana/grafana:${GRAFANA_VERSION:-latest}
    restart: unless-stopped
    depends_on: [haproxy]
    ports: ["127.0.0.1:3000:3000"]
    environment:
      GF_SECURITY_ADMIN_PASSWORD: ${GRAFANA_ADMIN_PASSWORD:?run packaging/compose/create-env.sh}
      DSDB_READ_USER_PASSWORD: ${DSDB_READ_USER_PASSWORD:?run packaging/compose/create-env.sh}
    volumes:
      - grafana:/var/lib/grafana
      - ./packaging/compose/datasources.yaml:/etc/grafana/provisioning/datasources/dsdb.yaml:ro,z
      - ./packaging/compose/dashboards.yaml:/etc/grafana/provisioning/dashboards/dsdb.yaml:ro,z
      - ./packaging/grafana/cluster.json:/etc/grafana/dashboards/cluster.json:ro,z
      - ./packaging/grafana/node.json:/etc/grafana/dashboards/node.json:ro,z

volumes:
  dsdb-1:
  dsdb-2:
  dsdb-3:
  grafana:
