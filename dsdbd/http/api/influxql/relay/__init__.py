"""Lets the process that stores a panel's series answer the whole query, if it belongs to the same service.

That costs much less than exchanging a plan, a schema and a partial result. Any process can answer any query, so the
choice affects only the cost, and the client's own process runs the query if the other process does not respond.
"""
