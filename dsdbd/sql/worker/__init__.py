"""The SQL worker process, which parses statements and runs them in DuckDB.

A worker gets table schemas and rows only by requesting them from the daemon, which checks the user's privileges.
"""
