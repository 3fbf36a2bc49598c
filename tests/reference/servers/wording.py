"""InfluxDB error messages that mention Go types or functions, and their DSDB equivalents."""

from __future__ import annotations

import re

_EQUIVALENT = (
    (
        r"unsupported [\w ]+ iterator type: \*query\.(string|boolean)\w+",
        r"\w+\(\) requires a float.* field, but \".*\" is a {} field",
    ),
    (r"(second argument .*), got \*influxql\.\w+", r"{}, got (?!\*influxql).+"),
    (r"&influxql\.(?:BooleanLiteral|VarRef)\{.*\}", r"invalid condition .*: compare a tag with a value.*"),
    (r"(.*)strconv\.\w+: parsing \"(-?\d+)\": [a-z ]+( at line .*)", r"{}invalid value {}: must be [\d <=n]+{}"),
    (r"(.*constant -\d+) underflows int64(.*)", r"{} is below the minimum integer, -9223372036854775808{}"),
    (r"(.*unable to parse integer -?\d+): strconv\.ParseInt: parsing \"-?\d+\"(.*)", r"{}{}"),
    (r"(.*)strconv\.ParseInt: parsing \"(-?\d+)\"(: value out of range.*)", r"{}bad timestamp {}{}"),
    (r"(unable to parse .*)strconv\.ParseInt: parsing \"-\": invalid syntax(.*)", r"{}bad timestamp{}"),
    (r"strconv\.ParseInt: parsing \"(.*)\": invalid syntax", r"invalid value \"{}\" for parameter .*"),
)
"""Pairs of InfluxDB and DSDB message patterns. Each ``{}`` is replaced by the next group of the InfluxDB match."""


def same_error(ours: object, theirs: object) -> bool:
    """Return whether two error messages are equal, or report the same problem with and without Go names."""
    if not isinstance(ours, str) or not isinstance(theirs, str):
        return ours == theirs
    return ours == theirs or any(
        (found := re.fullmatch(pattern, theirs, re.DOTALL))
        and re.fullmatch(own.format(*map(re.escape, found.groups())), ours, re.DOTALL)
        for pattern, own in _EQUIVALENT
    )


def with_their_errors(ours: object, theirs: object) -> object:
    """Return DSDB's JSON document with InfluxDB's message in place of each equivalent error message."""
    if isinstance(ours, dict) and isinstance(theirs, dict):
        return {
            key: theirs[key]
            if key == "error" and same_error(value, theirs.get(key))
            else with_their_errors(value, theirs.get(key))
            for key, value in ours.items()
        }
    if isinstance(ours, list) and isinstance(theirs, list) and len(ours) == len(theirs):
        return list(map(with_their_errors, ours, theirs))
    return ours
