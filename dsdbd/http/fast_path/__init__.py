"""Handles ordinary writes without aiohttp.

aiohttp makes a request, a task and a response object for each request. For a client that writes one point per request
this took ten times as long as storing the point.

``connection`` is the protocol of every connection to a public address. ``request_head`` recognizes the head of an
ordinary request. ``write_batching`` joins small writes that arrive while others are being stored: they are parsed, sent
to the owners and logged as one, and each request gets its own result. All other requests, including
queries, go to aiohttp on the same connection.
Responses, log lines and counters are those of the general path.
"""
