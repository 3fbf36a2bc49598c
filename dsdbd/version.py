"""The DSDB version. Every banner and file that contains the version reads it from this module."""

VERSION = "0.5.0"
INFLUXDB_VERSION = "1.8.10"
"""The InfluxDB version that the API reports. Clients use it to decide which requests to send."""
