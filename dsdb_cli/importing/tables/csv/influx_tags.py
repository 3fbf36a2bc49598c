"""Splits the ``tags`` column of InfluxDB 1.x CSV output into one column per tag key."""

from __future__ import annotations

from typing import Any

import pyarrow as pa


def split_tags(texts: Any) -> dict[str, Any]:
    """Split a column of tag sets such as ``host=a,region=eu`` into one column per tag key."""
    encoded = texts.dictionary_encode()
    distinct = [dict(_pairs(text)) for text in encoded.dictionary.to_pylist()]
    keys = sorted({key for tags in distinct for key in tags})
    return {key: pa.array([tags.get(key) for tags in distinct], pa.string()).take(encoded.indices) for key in keys}


def _pairs(text: str) -> list[tuple[str, str]]:
    """Parse a tag set that uses line protocol escapes into (key, value) pairs."""
    pairs, key, part = [], "", ""
    letters = iter(f"{text},")
    for letter in letters:
        if letter == "\\":
            following = next(letters)
            part += following if following in ",= " else letter + following
        elif letter == "=" and not key:
            key, part = part, ""
        elif letter == ",":
            if key:
                pairs.append((key, part))
            elif pairs:
                # The influx shell does not escape commas in values.
                pairs[-1] = pairs[-1][0], f"{pairs[-1][1]},{part}"
            key, part = "", ""
        else:
            part += letter
    return pairs
