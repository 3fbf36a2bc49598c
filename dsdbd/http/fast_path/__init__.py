"""Handles ordinary writes and queries without aiohttp.

aiohttp creates a request, a task and a response object for each request. That takes ten times as long as storing one
point, and a quarter as long as a small query.

``connection`` is the protocol of every connection to a public address, ``request_head`` recognizes ordinary requests,
and ``query_client`` sends the response to a query. All other requests go to aiohttp on the same connection. Both paths
use ``WriteHandler`` and ``QueryHandler``, and have the same responses, log lines and counters.
"""
