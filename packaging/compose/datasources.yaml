# Grafana's data sources in compose.yaml: one for each query language.
apiVersion: 1
datasources:
  - name: DSDB InfluxQL
    uid: dsdb-influxql
    type: influxdb
    access: proxy
    isDefault: true
    url: http://haproxy:8086
    user: grafana
    jsonData: {dbName: metrics, httpMode: POST}
    secureJsonData:
      password: $DSDB_READ_USER_PASSWORD

  - name: DSDB PromQL
    uid: dsdb-promql
    type: prometheus
    access: proxy
    url: http://haproxy:8086/prometheus/metrics
    basicAuth: true
    basicAuthUser: grafana
    jsonData: {manageAlerts: false}
    secureJsonData:
      basicAuthPassword: $DSDB_READ_USER_PASSWORD

  - name: DSDB SQL
    uid: dsdb-sql
    type: grafana-postgresql-datasource
    access: proxy
    url: haproxy:9071
    user: grafana
    jsonData: {database: metrics, sslmode: disable, postgresVersion: 1500}
    secureJsonData:
      password: $DSDB_READ_USER_PASSWORD
