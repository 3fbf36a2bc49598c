"""Facts about a node and its host, for ``/debug/report``, ``dsdb report`` and ``dsdb doctor``."""
