"""Keeps the clients of InfluxDB 2.x working after an import, by copying the names and credentials that they use."""
