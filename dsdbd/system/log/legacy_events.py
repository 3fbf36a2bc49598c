"""The names that log events had in earlier releases. Log lines include them, so that old searches still match."""

LEGACY_EVENTS = {
    "address not served": "the alias address is not served",
    "async query failed": "an async query failed",
    "automatic replication factor raised": "more copies are kept where their number was not stated",
    "cannot cache the metadata": "cannot keep a copy of the metadata",
    "cannot drop expired hints": "old kept writes cannot be given up",
    "cannot pull from a former owner": "a former owner could not be looked at",
    "cannot pull writes of a lost coordinator": "an owner could not be looked at",
    "cannot remove files of dropped or moved shards": "cannot remove the files of dropped shards",
    "cannot write the list of lost hints": "the list of shards that need repair cannot be written",
    "change refused by the metadata": "… was refused a change",
    "client stalled, connection closed": "a client takes nothing of its answer and is cut off",
    "copy lease expired, segment files released": "files held for a copy are let go: nobody came for them",
    "data files cannot be read": "this node cannot read its files",
    "data role removed, continuing as a meta node": "this node owns no shards any more and goes on as a meta node",
    "delivery to a subscription fails": "destination does not take points",
    "delivery to a subscription works again": "destination takes points again",
    "files of moved shards removed": "files of shards that moved to other nodes removed",
    "former owner does not deliver its last writes": "a former owner does not give what it may have confirmed last",
    "hint for a deletion not written": "a deletion is not kept",
    "hint not written": "a write is not kept",
    "hint quarantined: the owner refuses it": "a kept write is put aside",
    "hint queue drained": "every kept write was delivered",
    "hint queue not closed cleanly": "a handoff queue could not be closed",
    "hint queue of a removed node deleted": "the queue of a node that was removed is given up",
    "hints wait for their owner": "kept writes wait",
    "internal error in a callback of the failure detector": (
        "a callback of the failure detector failed by a defect of dsdbd"
    ),
    "internal error in a continuous query": "a continuous query failed by a defect of dsdbd",
    "internal error in a request": "a request failed by a defect of dsdbd",
    "internal error in a shard copy": "a shard cannot be copied by a defect of dsdbd",
    "internal error in a shard takeover": "looking at former owners failed by a defect of dsdbd",
    "internal error in anti-entropy": "repair failed by a defect of dsdbd",
    "internal error in repair after a lost coordinator": (
        "looking for what a lost coordinator left failed by a defect of dsdbd"
    ),
    "internal error in repair after lost hints": "repairing an owner failed by a defect of dsdbd",
    "internal error while following the metadata": "following the metadata failed by a defect of dsdbd",
    "internal error while storing at an owner": "storing at an owner failed by a defect of dsdbd",
    "internal error, shutting down": "the daemon ended by a defect of dsdbd",
    "job postponed": "… is put off",
    "list of lost hints is unreadable": "the list of shards that need repair cannot be read",
    "meta node unreachable": "cannot reach …: …; trying again",
    "meta role removed, continuing as a data node": "this node lost its vote and goes on as a data node",
    "missing replicas cannot be restored": "shards cannot get their copies back",
    "newer term seen, stepping down": "… saw the newer term … and steps down",
    "newest version of a data node unknown": "a data node does not tell its newest version",
    "no disk space for the Raft journal": "no room for the Raft journal …: …",
    "node is down": "a node is down",
    "node is up again": "a node is back",
    "old Raft data cannot be removed; it is not used any more": (
        "cannot remove the Raft data of a former meta node; nobody reads it"
    ),
    "opening the storage": "storage: …",
    "owner does not report its recent writes": "an owner does not say what it took",
    "owner has not synced a moved shard yet": "an owner did not take over a shard yet",
    "partial files of former copies not removed yet": "what is left of former copies stays for now",
    "peer refused": "refused",
    "process was paused": "this node did not run for a while",
    "query failed while its answer was being sent": "an answer on its way ended with an error",
    "Raft journal not compacted": "the Raft journal … could not be compacted: …; it stays long",
    "Raft snapshot not written": "the Raft snapshot … was not written: …; trying again later",
    "Raft tick failed": "a Raft tick failed; the next one tries again",
    "read stops waiting for writes of a lost coordinator": (
        "a read does not wait longer for what a lost coordinator may have left"
    ),
    "repair after lost hints failed": "an owner is not repaired yet",
    "replica comparison failed": (
        "a copy cannot be compared | a copy could not be compared | copies could not be compared"
    ),
    "replica is missing points and no hint exists": "an owner lacks points nobody keeps for it",
    "replica repair failed": "a copy could not be repaired",
    "replicas assigned": "copies of shards ordered",
    "replicas reassigned: the receiving node is lost": "copies that a node was taking are ordered anew: it is gone",
    "segment file is damaged at its owner": "a file is damaged at its owner",
    "shard cannot be copied yet": "a shard cannot be copied yet",
    "shard copy complete, this node is an owner": "this node holds a copy of a shard",
    "shard operation planned again": "an order is worked out again",
    "SHOW QUERIES is incomplete: a node did not answer": "a node did not list its queries",
    "SHOW REPAIRS is incomplete: a node did not answer": "a node did not list its repairs",
    "state machine could not be dumped, Raft journal not compacted": (
        "the state machine could not be dumped; the log stays as long as it is"
    ),
    "state machine failed on a command, which has no effect": (
        "the state machine raised on the command at index …; the command has no effect"
    ),
    "statistics of a continuous query not written": "figures of a continuous query are not written",
    "stored continuous query is invalid": "a continuous query cannot be run",
    "subscription started": "subscription begins",
    "the meta role of this node was dropped, so [meta] enabled has no effect": (
        "this node has no vote any more; to give it one, drop it, empty its directories and join again | "
        "this node has no vote any more; another one can get it by joining as a new node"
    ),
    "unreadable hints dropped": "kept writes that cannot be read are given up",
    "version ceiling cannot be read": "the newest version given before cannot be read",
    "version ceiling cannot be stored": "the newest version cannot be stored",
    "version ceiling not stored in time, continuing without it": (
        "the disk does not take the newest version; it is used all the same"
    ),
    "vote gained": "… now …",
    "vote lost": "… now …",
    "vote of a removed node cannot be removed yet": "cannot take away the vote of a removed node",
    "vote of a removed node removed": "vote without a registration taken away",
    "write re-versioned: a replica has newer timestamps": (
        "a write gets a newer version, for an owner has seen newer ones"
    ),
}
