"""The node-to-node API of the cluster.

``routes`` lists all endpoints. It verifies each request's signature, cluster ID and sender, and then calls a handler in
``membership``, ``metadata``, ``points``, ``transfer``, or a service directly. ``node_connection`` serves the most
frequent requests (writes, reads and probes) without aiohttp. Handlers only parse requests and delegate the work to
other packages. Paths, parameters and messages must not change, because nodes of different versions can run in the same
cluster.
"""
