"""Memory limits and CPU quotas, in the layouts of cgroup v1 and v2."""

from __future__ import annotations

import os

import pytest

from dsdbd.system.process.control_group import memory_limit_bytes, usable_cpus

_V1 = "4:memory:/docker/abc\n2:cpu,cpuacct:/docker/abc\n0::/\n"
_V2 = "0::/system.slice/dsdb.service\n"


def _layout(tmp_path, membership, files):
    (tmp_path / "cgroup").write_text(membership)
    for name, text in files.items():
        (tmp_path / "fs" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "fs" / name).write_text(f"{text}\n")
    return tmp_path / "cgroup", tmp_path / "fs"


@pytest.mark.parametrize(
    ("membership", "files", "expected"),
    [
        (_V2, {"system.slice/dsdb.service/memory.max": "max"}, None),
        (_V2, {"system.slice/dsdb.service/memory.max": 500}, 500),
        (_V2, {"system.slice/dsdb.service/memory.max": "max", "system.slice/memory.max": 400}, 400),
        (_V2, {"system.slice/dsdb.service/memory.max": 500, "system.slice/dsdb.service/memory.high": 300}, 300),
        (_V2, {"user.slice/memory.max": 500}, None),
        ("0::/\n", {"memory.max": 500}, 500),
        (_V1, {"memory/docker/abc/memory.limit_in_bytes": 500, "memory/memory.limit_in_bytes": 1 << 62}, 500),
        (_V1, {"memory/memory.limit_in_bytes": 500}, 500),
        ("", {}, None),
    ],
)
def test_memory_limit_is_the_lowest_of_the_group_and_its_ancestors(tmp_path, membership, files, expected):
    assert memory_limit_bytes(*_layout(tmp_path, membership, files)) == expected


@pytest.mark.parametrize(
    ("membership", "files", "expected"),
    [
        (_V2, {"system.slice/dsdb.service/cpu.max": "max 100000"}, None),
        (_V2, {"system.slice/cpu.max": "50000 100000"}, 0.5),
        (_V2, {"system.slice/cpu.max": "100000000 1000"}, None),
        (_V1, {"cpu/cpu.cfs_quota_us": -1, "cpu/cpu.cfs_period_us": 100_000}, None),
        (_V1, {"cpu/docker/abc/cpu.cfs_quota_us": 25_000, "cpu/docker/abc/cpu.cfs_period_us": 100_000}, 0.25),
    ],
)
def test_cpu_quota_limits_the_usable_cpus(tmp_path, membership, files, expected):
    assert usable_cpus(*_layout(tmp_path, membership, files)) == (expected or len(os.sched_getaffinity(0)))
