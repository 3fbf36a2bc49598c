"""Output formatting: query results as columns, CSV and JSON like InfluxDB's shell, and tables for subcommands."""
