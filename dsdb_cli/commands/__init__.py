"""Subcommands that run once and exit, such as `dsdb status`, `dsdb node`, `dsdb demo` and `dsdb -import`."""
