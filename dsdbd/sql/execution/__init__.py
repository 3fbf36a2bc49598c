"""The daemon's side of SQL execution: manages worker processes, resolves table names and runs scans."""
