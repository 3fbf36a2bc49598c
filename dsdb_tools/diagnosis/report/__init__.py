"""`dsdb report`: collects diagnostics into an archive for a bug report.

``node_files`` generates the files that are available only on the node's host. The daemon serves them at
``/debug/report``. ``gathering`` fetches them along with other API responses, or generates them locally if the node is
unreachable. ``privacy`` removes private data, using ``literals`` for statements and ``log_privacy`` for logs.
"""
