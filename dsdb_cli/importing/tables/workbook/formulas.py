"""Reads what calamine omits or misreports, such as formulas without a result, and what it would read slowly."""

# ruff: noqa: S314 - Expat limits the expansion of entities, and the process has a memory limit.

from __future__ import annotations

import io
import posixpath
import re
from collections import defaultdict
from collections.abc import Iterator
from datetime import timedelta
from functools import reduce
from pathlib import Path
from xml.etree import ElementTree as ET
from zipfile import ZipFile

_WORKBOOK = "xl/workbook.xml"
_FORMULA_END = re.compile(rb"[/:]f>")
_ALMOST_ONE = re.compile(rb">(?:0\.9{8}|9\.9{7})")
_FRACTIONS = re.compile(rb'(?i)[:\[]ss?\]?\.0|:seconds[^>]*decimal-places="[1-9]|numFmtId="47"')
_SECONDS = re.compile(rb'(?i)formatCode="[^"]*s|:seconds|numFmtId="(?:19|21|33|45|46)"')
_ROW = re.compile(rb'<(?:\w+:)?row\b(?:[^>]*? r="(\d+))?')
_REFERENCE = re.compile(rb'(<(?:\w+:)?(?:row|c|mergeCell)\b[^>]*? r(?:ef)?="[A-Z]*)(\d+)(?:(:[A-Z]+)(\d+))?')
_MAX_EMPTY_ROWS = 10_000


def shown_precision(path: Path, archive: ZipFile | None) -> timedelta:
    """Return a minute or a second, whichever the number formats of a workbook show, or 0 if they show fractions."""
    names = [name for name in archive.namelist() if re.search("(?i)styles|^content", name)] if archive else []
    content = b"".join(map(archive.read, names)) if archive else path.read_bytes()
    if _FRACTIONS.search(content.replace(b"\0", b"")):  # Binary formats use UTF-16, and hide their built-in formats.
        return timedelta()
    return timedelta(seconds=60 if content.startswith(b"<") and not _SECONDS.search(content) else 1)


def without_empty_rows(archive: ZipFile, sheet: str) -> tuple[io.BytesIO, list[int]] | None:
    """If a sheet of an xlsx file omits many rows, return a copy without them, and the former number of each row."""
    member = found[1] if (found := _locate(archive, sheet)) else ""
    content = archive.read(member) if member else b""
    rows = _ROW.findall(content)
    if not rows or not all(rows) or int(rows[-1]) < len(rows) + _MAX_EMPTY_ROWS:
        return None
    numbers = sorted({int(row) for one in _REFERENCE.finditer(content) for row in one.group(2, 4) if row})
    ranks = {b"%d" % number: b"%d" % rank for rank, number in enumerate(numbers, 1)}
    content = _REFERENCE.sub(lambda one: b"".join(ranks.get(part, part) for part in one.groups(b"")), content)
    with ZipFile(file := io.BytesIO(), "w") as copy:
        for name in archive.namelist():
            copy.writestr(name, content if name == member else archive.read(name))
    file.seek(0)
    return file, numbers


def uncalculated_cells(archive: ZipFile, sheet: str) -> dict[int, list[int]]:
    """Return the columns of the formulas without results in each row of a sheet, counting both from 0."""
    if not (found := _locate(archive, sheet)):
        return {}
    book, member = found
    empty, zeros = defaultdict(list), defaultdict(list)
    # XlsxWriter stores 0 as the result of every formula, and asks the application to calculate them.
    has_placeholders = any(one.get("fullCalcOnLoad") in ("1", "true") for one in book.iterfind("{*}calcPr"))
    for row, column, cell in _cells(archive, member, "f") if _FORMULA_END.search(archive.read(member)) else ():
        result = cell.findtext("{*}v", cell.findtext("{*}is"))
        if result is None or (not result and cell.get("t") not in ("str", "inlineStr")):
            empty[row].append(column)
        elif result != "0":
            has_placeholders = False
        elif has_placeholders:
            zeros[row].append(column)
    return empty | zeros if has_placeholders else empty


def almost_whole_days(archive: ZipFile, sheet: str) -> set[tuple[int, int]]:
    """Return the row and column of each number just below 1. As a time of day, calamine may round it to 00:00."""
    found = _locate(archive, sheet)
    if not found or not _ALMOST_ONE.search(archive.read(found[1])):
        return set()
    values = ((row, column, cell.findtext("{*}v", "")) for row, column, cell in _cells(archive, found[1], "v"))
    return {(row, column) for row, column, text in values if re.fullmatch(r"0\.9{8}\d*|9\.9{7}\d*[Ee]-0*1", text)}


def _locate(archive: ZipFile, sheet: str) -> tuple[ET.Element, str] | None:
    """Return the workbook element and the member that contains a sheet, or None if the format is not xlsx."""
    members = {name.lower().replace("\\", "/"): name for name in archive.namelist()}
    if _WORKBOOK not in members:
        return None
    book, links = (ET.fromstring(archive.read(members[name])) for name in (_WORKBOOK, "xl/_rels/workbook.xml.rels"))
    entry = {one.get("name"): one for one in book.iterfind("{*}sheets/*")}[sheet]
    targets = {link.get("Id"): link.get("Target", "") for link in links}
    target = next(targets[value] for key, value in entry.items() if key.endswith("}id"))
    return book, members[posixpath.normpath(posixpath.join("/xl", target.removeprefix("xl/")))[1:].lower()]


def _cells(archive: ZipFile, member: str, child: str) -> Iterator[tuple[int, int, ET.Element]]:
    """Yield the row, the column and the element of each cell that has the element ``child``."""
    row = 0
    with archive.open(member) as file:
        for _, element in ET.iterparse(file):
            if element.tag.endswith("}row"):
                row, column, tag = int(element.get("r", row + 1)), 0, element.tag.removesuffix("row") + child
                for cell in element:
                    letters = cell.get("r", "").rstrip("0123456789")
                    column = reduce(lambda total, letter: 26 * total + ord(letter) % 32, letters, 0) or column + 1
                    if cell.find(tag) is not None:
                        yield row - 1, column - 1, cell
                element.clear()
