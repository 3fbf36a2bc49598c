"""Tracks the queries of a node, in every language and protocol.

``registration`` adds a request to ``running_queries``, where SHOW QUERIES and KILL QUERY find it. ``query_watch``
enforces its timeout, and ``slow_queries`` remembers it if it was slow. ``query_stats`` adds each statement to the
``shape_totals`` of its shape (``shapes``).
"""
