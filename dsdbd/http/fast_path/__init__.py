"""The fast path, which handles ordinary writes and queries without aiohttp.

aiohttp creates a request, a task and a response object for each request. This overhead is ten times the cost of storing
one point, and a quarter of the cost of a small query.

``connection`` extends the protocol of every connection to a public address, ``request_head`` recognizes ordinary
requests, and ``query_client`` sends query responses. All other requests are passed to aiohttp on the same connection.
Both paths use ``WriteHandler``, ``QueryHandler`` and ``QueryApi``, and produce the same responses, log lines and
counters.
"""
