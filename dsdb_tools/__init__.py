"""Administrative tools that need both the daemon's file formats and the CLI's HTTP client.

The tools are ``backup``, ``restore``, ``report``, ``doctor`` and the offline ``import``. The ``dsdbd`` command and the
backup scheduler start them as a separate program, so the daemon never imports this package or the CLI.
"""
