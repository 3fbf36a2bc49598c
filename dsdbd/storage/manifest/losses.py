"""Tells files that were lost from files that were removed on purpose, given a manifest that may be outdated."""

from __future__ import annotations

from collections.abc import Iterator

from dsdbd.storage.manifest.contents import Manifest, Part
from dsdbd.storage.manifest.listing import ListedFile
from dsdbd.storage.segment.file_name import parse_segment_name


def unexplained_removals(old: Manifest, new: Manifest) -> Iterator[str]:
    """Yield the paths of the files of ``old`` that had rows which cannot have been moved to a file of ``new``."""
    before, after = old.by_file(), {file.path for file in new.files}
    for file, parts in before.items():
        if file.path in after or _is_compacted(file, new):
            continue
        for name in parts.names:
            part = next(one for one in old.parts_of(name) if one.file == file)
            found = [one for one in new.parts_of(name) if _may_replace(one, part, is_new=one.file not in before)]
            if all(one.min_ns > part.min_ns for one in found) or all(one.max_ns < part.max_ns for one in found):
                yield file.path
                break


def _is_compacted(file: ListedFile, new: Manifest) -> bool:
    low, high = _numbers(file)
    return any(first <= high and low <= last for first, last in map(_numbers, new.files_in(file.path.split("/")[0])))


def _numbers(file: ListedFile) -> tuple[int, int]:
    numbers = parse_segment_name(file.path.split("/")[1])
    assert numbers is not None, "a manifest lists only segments"
    return numbers


def _may_replace(part: Part, gone: Part, *, is_new: bool) -> bool:
    # A separation that fails removes its output, whose rows are still in the shared segments.
    may_be_source = part.file.is_shared and not gone.file.is_shared
    return (is_new or may_be_source) and part.min_ns <= gone.max_ns and gone.min_ns <= part.max_ns
