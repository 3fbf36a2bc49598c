"""Handles a member that starts with a new host name, address or port; it keeps its identity, IDs and shards.

Both the registration in the metadata and the Raft voter are tied to an address, so both must change:

1. Before starting, the node announces the change (``announcement``). Peers reject another member's address or a copied
   directory; otherwise they redirect their requests to the new address.
2. The node runs Raft under its previous address with its existing journal, opening the connections itself. With only
   two voters, nothing could be committed without it.
3. The node registers its new addresses.
4. The node asks the leader to remove the old voter, stores the phase ``joining``, restarts Raft under the new address,
   and is promoted like any joining node. The old voter remains for as long as the quorum needs it.

``node.json`` holds the address under which the node votes. After a crash before the end of step 4, the node restarts at
step 1 or, in the phase ``joining``, continues to join.

Peers tell a starting node which address they have for it. If a process with the same identity runs at that address,
such as a copy that was started first, the starting node exits. Otherwise, the node announces its current address,
which also ends the redirects of an address change that it has abandoned.

Before step 1, ``copies`` makes sure that the directories are not an outdated copy of the member.

A sole voter changes its Raft address offline before it starts. Until that is done, ``node.json`` lists every address
that the voter may have.
"""
