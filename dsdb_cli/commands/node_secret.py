"""`dsdb node invite` and `dsdb node renew-secret`: pass the cluster secret to a new node, and rotate the secret."""

from __future__ import annotations

import sys
from collections.abc import Callable, Mapping
from typing import Any

from dsdb_cli.terminal import shown_document

Post = Callable[[str], Any]
"""A function that sends an empty POST request to a path and returns the JSON response. Raises ShellError."""


def _invite(post: Post) -> int:
    found = shown_document(post("/cluster/invite"))
    print(f"dsdbd -join {found['join']} -invitation {found['invitation']}")
    print(
        "Run this command on the new host within an hour; it is valid once. With the Debian package, put the "
        'flags in DSDB_OPTS="…" in /etc/default/dsdb instead, and run: sudo service dsdb restart',
        file=sys.stderr,
    )
    return 0


def _renew_secret(post: Post) -> int:
    found = shown_document(post("/cluster/renew-secret"))
    print(f"{found['nodes']} nodes have a new cluster secret")
    stale = found.get("stale_cluster_files", [])
    if stale:
        print(
            "The cluster file is now stale: it contains the old secret, so a new node cannot join with it. Members are "
            "not affected. Update the file on each node, and any copy that you distribute it from:",
            file=sys.stderr,
        )
    for one in stale:
        print(
            f'  {one["node"]}: set secret in {one["path"]} to the output of "sudo cat {one["secret_file"]}"',
            file=sys.stderr,
        )
    return 0


SECRET_COMMANDS: Mapping[str, Callable[[Post], int]] = {"invite": _invite, "renew-secret": _renew_secret}
