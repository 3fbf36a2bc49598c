"""Imports files in the OpenMetrics format or in Prometheus' text format."""
