"""Parses, formats and evaluates the series selector of an import."""

from __future__ import annotations

import json
import re
from typing import NamedTuple

import promql_parser
import re2

from dsdb_cli.errors import UsageError
from dsdb_cli.importing.metrics.series import Labels

OPERATORS = ("=", "!=", "=~", "!~")
"""The operators, in the order of their numbers in the remote read protocol."""
_PLACEHOLDER = "__placeholder__"
PLAIN_LABEL = re.compile(r"[a-zA-Z_][a-zA-Z0-9_]*")
_SPECIAL = re.compile(r"[\\.+*?()|\[\]{}^$]")


class Matcher(NamedTuple):
    """A condition on a label."""

    name: str
    operator: str
    value: str


Selector = tuple[Matcher, ...]


def parse_selector(text: str) -> Selector:
    """Parse the value of ``-match``. An empty string selects everything. Raises UsageError."""
    if not text:
        return ()
    # Unlike a query, an import may have only conditions that match empty labels, such as {job!="test"}.
    padded = text.replace("{", f'{{{_PLACEHOLDER}="x",', 1)
    try:
        parsed = promql_parser.parse(padded)
        if not isinstance(parsed, promql_parser.VectorSelector):
            raise ValueError(text)  # noqa: TRY004 - the text is invalid
        if parsed.offset or parsed.at or parsed.matchers.or_matchers:
            raise ValueError(text)
        kinds = promql_parser.MatchOp
        order = [kinds.Equal, kinds.NotEqual, kinds.Re, kinds.NotRe]
        found = [Matcher("__name__", "=", parsed.name)] if parsed.name else []
        for one in parsed.matchers.matchers:
            if one.name != _PLACEHOLDER:
                found.append(Matcher(one.name, OPERATORS[order.index(one.op)], one.value))
                selects((found[-1],), ())  # checks a regular expression
    except (ValueError, re2.error) as error:
        raise UsageError(
            f'invalid value "{text}" for flag -match: expected a series selector such as {{job=~"node|db"}}'
        ) from error
    return tuple(found)


def selector_text(selector: Selector) -> str:
    """Format a selector as PromQL."""

    def quoted(text: str) -> str:
        return json.dumps(text, ensure_ascii=False)

    parts = (
        (name if PLAIN_LABEL.fullmatch(name) else quoted(name)) + operator + quoted(value)
        for name, operator, value in selector
    )
    return "{" + ",".join(parts) + "}"


def literal_pattern(value: str) -> str:
    """Return a regular expression that matches only the value."""
    return _SPECIAL.sub(r"\\\g<0>", value)


def selects(selector: Selector, labels: Labels) -> bool:
    """Return True if a label set satisfies every matcher."""
    for name, operator, value in selector:
        text = dict(labels).get(name.encode(), b"").decode(errors="replace")
        matches = re2.fullmatch(f"(?s:{value})", text) is not None if "~" in operator else text == value
        if matches == operator.startswith("!"):
            return False
    return True
