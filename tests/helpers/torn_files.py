"""What a power failure leaves of a file on a device that does not honour syncs."""

DAMAGES = {
    "empty": lambda data: b"",
    "cut": lambda data: data[: len(data) // 2],
    "zeroed": lambda data: bytes(len(data)),
    "zeroed end": lambda data: data[: len(data) // 2].ljust(len(data), b"\0"),
}
NODE_FILES = (
    "meta/node.json",
    "meta/node.json.copy",
    "meta/raft/raft.journal",
    "meta/raft/raft.journal.copy",
    "meta/raft/raft.snap",
    "meta/raft/raft.snap.copy",
    "meta/cluster.secret",
    "meta/cluster.secret.generated",
    "meta/disks.json",
    "meta/events.json",
    "meta/versions",
    "data/node-disk.json",
    "wal/node-disk.json",
    "wal/log.id",
    "hh/node-disk.json",
)
"""The files of a node that hold no points."""
