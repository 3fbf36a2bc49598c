"""Handles ordinary writes without aiohttp.

aiohttp makes a request, a task and a response object for each request. For a client that writes one point per request
this took ten times as long as storing the point.

``connection`` is the protocol of every connection to a public address, and ``request_head`` recognizes the head of an
ordinary write. All other requests, including queries, go to aiohttp on the same connection. Both paths store bodies
through ``WriteHandler``, and have the same responses, log lines and counters.
"""
