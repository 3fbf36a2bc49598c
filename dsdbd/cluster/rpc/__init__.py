"""Signed HTTP requests to other nodes.

Requests are separated into lanes (``channel``). Probes, control requests, writes, reads and bulk transfers each have
their own connections, queue and circuit breaker, so that one kind of traffic cannot delay another. Requests are signed
with the cluster secret; ``dsdbd.system.tls`` provides encryption. ``connection`` is a minimal HTTP client that uses
less than half the CPU time of a general-purpose client; only streamed responses use aiohttp. ``link_quality`` uses the
kernel's packet counters to distinguish a bad network from a busy peer.
"""
