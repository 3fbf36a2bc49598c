"""Connections between Raft nodes.

The daemon's listener recognises a Raft connection by its first bytes (``dsdbd.system.tls.dialing``). In the handshake,
both sides prove that they hold the cluster secret, bound to the cluster ID, both addresses and fresh nonces. Every
later frame carries a MAC over its sequence number and contents. A node outside the local configuration may still send
messages, because its configuration may be newer; only a leader can respond "not a member". ``messages`` validates every
message before the library sees it.
"""
