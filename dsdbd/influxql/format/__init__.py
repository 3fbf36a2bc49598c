"""Formatting of statements and expressions in the normalized form that InfluxDB 1.x uses."""
