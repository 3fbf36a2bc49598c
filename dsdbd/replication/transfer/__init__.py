"""Shard transfers: copies shards to new owners, and removes the files from previous owners.

A pending transfer is recorded in the metadata (``Shard.incoming``) rather than in a process, so it survives any crash.
The target node notices the entry (``receiver``) and receives every write from then on. It copies one owner's files
verbatim, and then pulls any further rows from the owners: older rows by digest, and the newest rows by version.
Finally, it proposes a single command that makes it an owner and, for a move, removes the replaced owner.

A coordinator with stale metadata may still write to the previous owners. The new owner therefore pulls from them once
more before it serves the shard (``takeover``). A previous owner removes its files only after a current owner has pulled
from it and confirmed that it has all the data (``shard_cleanup``, ``final_sync``).

``operations`` plans and starts moves that an operator requests, using the pure functions in ``meta.placement``. The
leader restores missing replicas automatically (``services.placement.replication_factor``).
"""
