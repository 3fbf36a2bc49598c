"""Runs several nodes as one service, if the ``processes`` setting or the directories require it.

``service`` starts, restarts and stops the processes, and ``child`` is the code that each runs after the fork. ``ports``
accepts client connections and passes them on, and ``first_bytes`` tells clients from other nodes. The supervisor
starts no threads and does not import the node, so it is small and can fork safely.
"""
