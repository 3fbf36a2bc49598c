"""PostgreSQL protocol messages: ``reader`` and ``client`` decode input, and ``server`` encodes output.

This package performs no I/O.
"""
