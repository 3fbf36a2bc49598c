apiVersion: v2
name: dsdb
description: A clustered time series database that speaks the InfluxDB 1.x protocol
type: application
version: 0.5.0
appVersion: "0.5.0"
kubeVersion: ">=1.25.0-0"
