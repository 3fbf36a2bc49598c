"""The daemon's side of an SQL statement: it manages the worker processes, resolves table names and scans for them."""
