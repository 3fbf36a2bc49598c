"""collectd's binary network protocol: datagrams of values whose names are defined in ``types.db``.

``packet_security`` verifies and decrypts packets, ``packet`` parses their parts, and ``decoder`` converts them to
points.
"""
