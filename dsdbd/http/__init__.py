"""The HTTP server: the public API for clients, and the cluster's node-to-node API.

``network`` accepts connections and records which services each address offers. ``apps`` builds the aiohttp application
for an address from the handlers in ``api`` (for clients) and ``internal`` (for nodes). Ordinary small requests bypass
aiohttp through ``fast_path``. ``auth`` authenticates the sender, and ``server`` contains the code that endpoints share.

All handlers run on the main thread's event loop. A handler offloads any work that takes more than a few milliseconds to
a thread, so that the node responds to its peers' probes in time. Requests between nodes are signed with the cluster
secret and are not encrypted, so a cluster does not need certificates.
"""
