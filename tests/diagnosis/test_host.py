"""Host information, read from kernel files."""

from __future__ import annotations

from pathlib import Path

import pytest

from dsdbd.diagnostics.host import FileSystem, file_system, host_facts

_MOUNTS = """\
22 1 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw
30 22 0:25 / {base}/disk rw - tmpfs tmpfs rw
31 22 8:17 / {base}/disk rw - xfs /dev/sdb1 rw
32 22 0:44 / {base}/my\\040share rw - nfs4 server:/x rw
"""


@pytest.mark.parametrize(
    ("path", "kind", "source"),
    [("disk/data", "xfs", "/dev/sdb1"), ("my share", "nfs4", "server:/x"), ("diskless", "ext4", "/dev/sda1")],
)
def test_last_mount_containing_path_is_used(tmp_path: Path, path: str, kind: str, source: str) -> None:
    mounts = tmp_path / "mountinfo"
    mounts.write_text(_MOUNTS.replace("{base}", str(tmp_path)))
    found = file_system(tmp_path / path, mounts)
    assert isinstance(found, FileSystem)
    assert (found.kind, found.source) == (kind, source)


def test_the_facts_have_a_kernel_and_memory() -> None:
    facts = host_facts()
    assert facts["kernel"].startswith("Linux ")
    assert facts["memory"]["MemTotal"].endswith("kB")
