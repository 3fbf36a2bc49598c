# Makes Grafana load the dashboards that compose.yaml mounts.
apiVersion: 1
providers:
  - name: DSDB
    folder: DSDB
    type: file
    options:
      path: /etc/grafana/dashboards
