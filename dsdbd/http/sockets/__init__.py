"""Listening sockets: which services are offered on which address, and how many connections are allowed.

``listener`` accepts connections on a dedicated thread and event loop, so a busy API neither delays Raft connections nor
causes an election. It distinguishes Raft from HTTP by the first bytes, so several services can share a port.
``connection_limit`` enforces ``[http] max-connection-limit``.
"""
