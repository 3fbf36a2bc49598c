"""The version of DSDB: every banner and file that states a version takes it from here."""

VERSION = "0.3.0"
INFLUXDB_VERSION = "1.8.10"
"""The version of InfluxDB whose API clients find here; by it they choose what they send."""
