"""`dsdb report` and `dsdb doctor`: read-only diagnostics for a node and its host, run by the daemon executable.

``local_config`` finds the configuration that the local node uses or would use.
"""
