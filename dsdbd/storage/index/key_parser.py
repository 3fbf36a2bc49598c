"""Bulk parser that converts series keys to tag value columns and verifies the result by rebuilding the keys."""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterator, Sequence
from typing import Any

import msgspec
import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.csv as pcsv

from dsdbd.errors import CorruptData
from dsdbd.model.columns import Int32s, Int64s
from dsdbd.model.series import Series, parse_key
from dsdbd.storage.index.series_table import join_keys, literals

_MIN_KEYS_FOR_BULK_PARSE = 32
"""Minimum number of series keys with the same tag keys for bulk parsing. Smaller groups are parsed one by one."""
_VALUES = re.compile(rb"=[^,]*")
_ESCAPE_PLACEHOLDERS = ((",", "\x01"), ("=", "\x02"), (" ", "\x03"))
"""Placeholders that stand in for escaped characters while series keys are split into tags in bulk.

A key that already contains a placeholder fails the check that follows bulk parsing.
"""
_PARSING = pcsv.ParseOptions(quote_char=False, escape_char=False, double_quote=False, ignore_empty_lines=False)


class ParsedKeys(msgspec.Struct, frozen=True):
    """Parsed series keys that share a measurement and a set of tag keys.

    Attributes:
        prefix: The escaped measurement name.
        names: The tag keys, ascending.
        positions: int64[n], the position of each key in the input list.
        columns: For each tag, an Arrow ``large_string`` array of values and int32[n] codes that index it.
    """

    prefix: str
    names: tuple[str, ...]
    positions: Int64s
    columns: tuple[tuple[Any, Int32s], ...]


def parse_uniform(keys: Sequence[bytes]) -> Iterator[ParsedKeys]:
    """Parse series keys in groups that share their tag keys. Keys in small groups are skipped."""
    # Without backslashes a key can be split at any comma.
    plain = list(map(_without_escapes, keys)) if b"\\" in b"".join(keys) else keys
    rest = list(range(len(keys)))
    if len(rest) >= _MIN_KEYS_FOR_BULK_PARSE:
        parsed = _parse(keys, plain, rest)
        if parsed is not None:
            yield parsed
            rest = np.setdiff1d(np.array(rest, dtype=np.int64), parsed.positions, assume_unique=True).tolist()
    groups: dict[bytes, list[int]] = {}
    for position in rest:
        groups.setdefault(_VALUES.sub(b"", plain[position]), []).append(position)
    for positions in groups.values():
        if len(positions) >= _MIN_KEYS_FOR_BULK_PARSE:
            parsed = _parse(keys, plain, positions)
            if parsed is not None:
                yield parsed


def _without_escapes(key: bytes) -> bytes:
    if b"\\" in key:
        for character, placeholder in _ESCAPE_PLACEHOLDERS:
            key = key.replace(b"\\" + character.encode(), placeholder.encode())
    return key


def _parse(all_keys: Sequence[bytes], plain: Sequence[bytes], positions: list[int]) -> ParsedKeys | None:
    """Parse in bulk the series keys at ``positions`` that have the same tag keys as the first of them.

    ``plain`` holds the keys with placeholders for escaped characters, and is ``all_keys`` itself if there are no
    escapes. Returns None if the keys are not suitable for bulk parsing.
    """
    keys = all_keys if len(positions) == len(all_keys) else [all_keys[position] for position in positions]
    try:
        first = parse_key(keys[0])
    except CorruptData:
        return None
    names = tuple(name for name, _ in first.tags)
    if not names or any(one >= other for one, other in itertools.pairwise(names)):
        return None
    data = b"\n".join(keys if plain is all_keys else [plain[position] for position in positions])
    columns = _read_values(data, len(keys), len(names))
    if columns is None or any(pc.any(pc.equal(values, "")).as_py() for values, _ in columns):
        return None
    prefix = Series(first.measurement, ()).key().decode()
    # Rebuild the keys from the parsed values: a key was parsed correctly if it is reproduced exactly.
    if plain is not all_keys:
        columns = [(_with_escaped(values), codes) for values, codes in columns]
    checked = [(values, codes, plain is not all_keys or b" " in data) for values, codes in columns]
    built = join_keys(prefix, literals(prefix, names), checked, len(keys)).cast(pa.large_binary())
    same = pc.equal(built, pa.array(keys, pa.large_binary())).to_numpy(zero_copy_only=False)
    where = np.array(positions, dtype=np.int64)
    if same.all():
        return ParsedKeys(prefix, names, where, tuple(columns))
    chosen = np.flatnonzero(same)
    if not len(chosen):
        return None
    return ParsedKeys(prefix, names, where[chosen], tuple((values, codes[chosen]) for values, codes in columns))


def _with_escaped(values: Any) -> Any:
    """Restore the escaped characters in tag values, which were replaced by placeholders for splitting series keys."""
    for character, placeholder in _ESCAPE_PLACEHOLDERS:
        values = pc.replace_substring(values, placeholder, character)
    return values


def _read_values(data: bytes, count: int, tags: int) -> list[tuple[Any, Int32s]] | None:
    """Parse ``measurement,name=value,...`` lines into (values, codes) per tag, or return None if irregular."""
    data = data.replace(b"=", b",")
    titles = [f"{'value' if place and place % 2 == 0 else 'other'}{place}" for place in range(2 * tags + 1)]
    wanted = titles[2::2]
    try:
        table = pcsv.read_csv(
            pa.BufferReader(data),
            pcsv.ReadOptions(use_threads=False, column_names=titles, block_size=len(data) + 1),
            _PARSING,
            pcsv.ConvertOptions(
                include_columns=wanted,
                column_types=dict.fromkeys(wanted, pa.dictionary(pa.int32(), pa.string())),
                null_values=[],
                strings_can_be_null=False,
            ),
        )
    except pa.ArrowInvalid:
        return None
    if table.num_rows != count:
        return None
    columns = []
    for name in wanted:
        column = table.column(name).unify_dictionaries().combine_chunks()
        column = column.chunk(0) if isinstance(column, pa.ChunkedArray) else column
        columns.append((column.dictionary.cast(pa.large_string()), np.asarray(column.indices)))
    return columns
