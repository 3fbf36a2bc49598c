"""Maintains the event history behind ``system.events`` (decision 25).

Any code can add an event with ``node.events.record``. ``observer`` records what every node can see, and
``commits`` records this node's automatic metadata changes. ``exchange`` copies the history between nodes, and
``journal`` keeps it on disk. The orders of clients are recorded by ``dsdbd.http.server.order_events``.
"""
