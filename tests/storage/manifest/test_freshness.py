"""When a manifest is answered from memory, and when it is compared with the files again."""

import os

import numpy as np
import pytest

from dsdbd.model.columns import Batch, Column, Points
from dsdbd.model.field_type import FieldType
from dsdbd.storage.manifest.manifest_file import MANIFEST_FILE, read_manifest
from dsdbd.storage.nonblocking import WouldBlock, nonblocking
from dsdbd.storage.segment.file_name import segment_name
from dsdbd.system.disk.durable_files import TEMPORARY_SUFFIX
from tests.storage.storage_model import make_batch, make_shard


def write(shard, time_ns, **hosts):
    shard.load()
    for name, count in hosts.items():
        batch = make_batch(time_ns, [(f"h{host}", time_ns, {"f": 1.0}) for host in range(count)], name)
        shard.insert(batch, 1, 0.0, fields=shard.check_types(batch))
    shard.flush()


@pytest.fixture
def reopen(tmp_path):
    """A function that opens a shard with a file for ``large`` and a shared segment. Its ``problems`` are collected."""

    def opened():
        return make_shard(tmp_path, opened.problems.append, shared_values=30)

    opened.problems = []
    write(shard := opened(), 10, large=50, small=1)
    shard.manifest.current()
    return opened


def test_only_a_checked_manifest_is_available_on_the_event_loop(reopen):
    manifest = (shard := reopen()).manifest
    reads = [manifest.estimate, manifest.current, lambda: manifest.parts_of("large")]
    others = [manifest.recheck, lambda: manifest.note("a", b""), lambda: manifest.store_notes({})]

    def blocked():
        found = []
        for function in reads + others:
            try:
                with nonblocking(1):
                    function()
            except WouldBlock:
                found.append(function)
        return found

    assert blocked() == reads + others
    manifest.estimate()
    assert blocked() == reads[1:] + others
    manifest.current()
    assert blocked() == others
    assert manifest.parts_of("large")[0][2:] == (0, 50, 50, 10, 10, 10)
    write(shard, 20, large=50)
    assert blocked() == reads[1:] + others
    assert len(manifest.parts_of("large")) == 2
    assert blocked() == others


def test_a_current_manifest_is_not_rewritten_and_a_query_examines_only_its_measurement(reopen, tmp_path):
    inode = (tmp_path / MANIFEST_FILE).stat().st_ino
    reopen().manifest.current()
    (file,) = (tmp_path / "large").iterdir()
    os.utime(file, ns=(1, 1))
    assert len(reopen().manifest.parts_of("small")) == 1
    assert (tmp_path / MANIFEST_FILE).stat().st_ino == inode
    assert [one.file.modified_ns for one in reopen().manifest.parts_of("large")] == [1]
    assert 1 in read_manifest(tmp_path / MANIFEST_FILE).modified_ns


@pytest.mark.parametrize("state", ["unread", "checked", "loaded"])
def test_a_file_that_has_disappeared_is_reported(reopen, tmp_path, state):
    shard = reopen()
    if state == "loaded":
        shard.load()
    if state != "unread":
        shard.manifest.current()
    shard.manifest.recheck_if_incomplete()
    assert not reopen.problems
    (file,) = (tmp_path / "large").iterdir()
    file.unlink()
    shard.manifest.recheck_if_incomplete()
    assert len(reopen.problems) == 1
    assert shard.manifest.current().names == ["small"]


def test_only_new_files_are_read_and_a_corrupt_one_is_reported(reopen, tmp_path):
    (file,) = (tmp_path / "large").iterdir()
    stat = file.stat()
    file.write_bytes(bytes(stat.st_size))
    os.utime(file, ns=(stat.st_atime_ns, stat.st_mtime_ns))
    file.with_name(segment_name(99, 99)).write_text("corrupt")
    assert [one.path for one in reopen().manifest.current().files_in("large")] == [f"large/{file.name}"]
    assert len(reopen.problems) == 1 and segment_name(99, 99) in reopen.problems[0]


def test_leftovers_are_noticed(reopen, tmp_path):
    manifest = reopen().manifest
    assert not manifest.has_leftovers
    (tmp_path / "large" / f"x{TEMPORARY_SUFFIX}").touch()
    manifest.current()
    assert manifest.has_leftovers


def test_a_note_is_replaced_and_needs_a_current_basis(reopen):
    manifest = reopen().manifest
    assert manifest.note("a", b"") is None
    manifest.store_notes({"a": (b"", b"old"), "b": (b"", b"kept")})
    manifest.store_notes({"a": (b"", b"new"), "b": (b"outdated", b"ignored")})
    assert [manifest.note(*one) for one in (("a", b""), ("b", b""), ("a", b"other"))] == [b"new", b"kept", None]


def test_measurements_in_a_shared_segment_have_their_own_tags_and_counts(tmp_path):
    shard = make_shard(tmp_path, print, shared_values=30)
    lines = {"a": ["x=1,y=2", "x=2"], "b": [""], "c": [r"k\ 1=a\,b", "z=1"], "d": ["y=1,z=2"]}
    shard.load()
    for version, (name, tags) in enumerate(lines.items(), 1):
        keys = [f"{name},{one}".rstrip(",").encode() for one in tags]
        times, column = np.arange(len(keys)) + 10 * version, Column(FieldType.FLOAT, np.ones(len(keys)))
        batch = Batch(version, (Points(name, keys, np.arange(len(keys), dtype=np.int32), times, {name: column}),))
        shard.insert(batch, 1, 0.0, fields=shard.check_types(batch))
    shard.flush()
    parts = [shard.manifest.parts_of(name)[0] for name in lines]
    assert [one.schema.fields for one in parts] == [((name, FieldType.FLOAT),) for name in lines]
    assert [one.schema.tags for one in parts] == [("x", "y"), (), ("k 1", "z"), ("y", "z")]
    assert [one[3:] for one in parts] == [(2, 2, 10, 11, 1), (1, 1, 20, 20, 2), (2, 2, 30, 31, 3), (1, 1, 40, 40, 4)]
