"""A manifest returns what it was built from, and tells lost files from replaced ones."""

import numpy as np
import pytest

from dsdbd.model.field_type import FieldType
from dsdbd.storage.manifest.contents import FileParts, Manifest, Schema
from dsdbd.storage.manifest.listing import ListedFile, list_files
from dsdbd.storage.manifest.losses import unexplained_removals
from dsdbd.storage.manifest.manifest_file import read_manifest, read_note_index, read_notes, write_manifest
from dsdbd.storage.segment.file_name import segment_name
from dsdbd.system.disk.durable_files import TEMPORARY_SUFFIX


def path_of(short):
    """Expand ``m/1`` or ``m/1-3``."""
    directory, numbers = short.split("/")
    return f"{directory}/{segment_name(int(numbers[0]), int(numbers[-1]))}"


def manifest_of(files):
    """``files`` has the time range of each measurement in each file."""
    described = {}
    for short, ranges in sorted(files.items()):
        numbers = [[at, 10, 3 + at, *times, 7] for at, times in enumerate(ranges.values())]
        schemas = [Schema(((name, FieldType.FLOAT),), ("host",)) for name in ranges]
        described[ListedFile(path_of(short), 100, 200)] = FileParts(list(ranges), schemas, np.array(numbers).T)
    return Manifest.of(described, b"fingerprint")


MANIFEST = manifest_of({"%/1": {"b": (-5, 2**62), "a": (1, 2)}, "b/2": {"b": (3, 4)}, "b0/3": {"b0": (5, 6)}})


def test_parts_are_found_by_measurement_by_directory_and_by_file():
    for manifest in (MANIFEST, Manifest.decode(MANIFEST.encode()), Manifest.of(MANIFEST.by_file(), b"")):
        assert [(one.file.path, *one[2:]) for one in manifest.parts_of("b")] == [
            (path_of("b/2"), 0, 10, 3, 3, 4, 7),
            (path_of("%/1"), 0, 10, 3, -5, 2**62, 7),
        ]
        assert [one.schema.fields[0][0] for name in ("a", "b0", "c") for one in manifest.parts_of(name)] == ["a", "b0"]
        assert manifest.files_in("b") == [ListedFile(path_of("b/2"), 100, 200)]
        assert manifest.series_count() == 4 + 3 + 3
    assert Manifest.decode(manifest_of({}).encode()).by_file() == {}


def test_the_memory_estimate_covers_the_table_and_every_name():
    def grown(files):
        return manifest_of(files).memory_bytes - manifest_of({}).memory_bytes

    assert manifest_of({}).memory_bytes > 1000
    assert grown({"m/1": {"m": (1, 2)}}) == pytest.approx(72 + 4 * 100, abs=50)


@pytest.mark.parametrize(
    ("old", "new", "lost"),
    [
        ("m/1", {"m/1": {"m": (10, 20)}}, False),
        ("m/1", {}, True),
        ("m/2", {"m/1-2": {"m": (50, 60)}}, False),
        ("m/2", {"m/2-3": {"m": (50, 60)}}, False),
        ("m/2", {"m/1": {"m": (50, 60)}, "m/3": {"m": (50, 60)}}, True),
        ("%/1", {"m/2": {"m": (10, 20)}}, False),
        ("%/1", {"m/2": {"m": (0, 10)}, "m/3": {"m": (20, 30)}}, False),
        ("%/1", {"m/2": {"m": (0, 9)}, "m/3": {"m": (15, 30)}}, True),
        ("%/1", {"m/2": {"m": (0, 15)}, "m/3": {"m": (21, 30)}}, True),
        ("%/1", {"m/2": {"m": (11, 20)}}, True),
        ("%/1", {"m/2": {"m": (10, 19)}}, True),
        ("%/1", {"n/2": {"n": (10, 20)}}, True),
    ],
)
def test_a_file_is_lost_unless_new_files_can_have_its_rows(old, new, lost):
    found = unexplained_removals(manifest_of({old: {"m": (10, 20)}}), manifest_of(new))
    assert list(found) == [path_of(old)] * lost


def test_only_a_shared_segment_can_still_hold_the_rows_of_a_newer_file():
    rows = {"m": (10, 20)}

    def lost(*remaining):
        old = manifest_of({"%/1": rows | {"n": (1, 2)}, "%/2": rows, "m/3": rows, "m/4": rows})
        return list(unexplained_removals(old, manifest_of(dict.fromkeys(remaining, rows))))

    assert lost("%/2") == [path_of("%/1")]
    assert lost("m/3") == [path_of("%/1"), path_of("%/2"), path_of("m/4")]
    assert lost("%/1") == [path_of("%/2")]


def test_a_listing_separates_segments_from_leftovers_and_quarantined_files(tmp_path):
    segments = [path_of(one) for one in ("a/1-2", "b/3", "a/1", "c/4", "c/5")]
    temporary = path_of("b/6") + TEMPORARY_SUFFIX
    for name in (*segments, temporary, "b/notes", "b/corrupt/x", "corrupt/x", path_of(f"d{TEMPORARY_SUFFIX}/7")):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text("abc")
    listing = list_files(tmp_path, {tmp_path / segments[3]})
    assert [file[:2] for file in listing.files] == [(segments[at], 3) for at in (0, 1, 4)]
    assert sorted(listing.leftovers) == [segments[2], temporary]
    assert sorted(listing.with_corrupt) == [tmp_path, tmp_path / "b"]
    assert [file.path for file in list_files(tmp_path, (), ["b", "absent", "a"]).files] == segments[:2]
    assert list_files(tmp_path / "a", (), ["corrupt"]) == ([], [], [])


def test_each_note_is_read_back_unless_it_is_damaged(tmp_path):
    path, notes = tmp_path / "manifest", {"a": (b"1", b"first"), "b": (b"", b""), "c": (b"2", b"last")}
    write_manifest(path, MANIFEST, notes)
    index = read_note_index(path)
    assert {key: (index[key].basis, value) for key, value in read_notes(path, index).items()} == notes
    assert path.stat().st_mode & 0o117 == 0
    path.write_bytes(path.read_bytes().replace(b"first", b"wrong"))
    assert read_notes(path, index).keys() == {"b", "c"}
    assert read_manifest(path).encode() == MANIFEST.encode()
    path.write_bytes(path.read_bytes().replace(b"DSDBMAN2", b"DSDBMAN3"))
    assert (read_manifest(path), read_note_index(path)) == (None, {})


def test_a_failed_write_leaves_no_temporary_file(tmp_path):
    (tmp_path / "manifest").mkdir()
    write_manifest(tmp_path / "manifest", MANIFEST, {})
    assert [one.name for one in tmp_path.iterdir()] == ["manifest"]
