"""Finds code that takes an outcome from the wording of an error, or from a comparison with an empty byte string.

The check is syntactic: it recognizes a message by its name, and does not detect truth tests of byte strings.
"""

from __future__ import annotations

import ast
import re

from tests.tidy.syntax import nodes

TEXT_EDGES = (
    "dsdbd/cluster/rpc/outcomes.py",  # older peers
    "dsdb_cli/server/causes.py",  # the InfluxDB API
    "dsdb_tools/backup/files/s3_errors.py",  # S3
    "dsdbd/sql/worker/duckdb_errors.py",  # DuckDB
    "dsdbd/sql/worker/advice.py",
    "dsdbd/sql/postgresql/errors.py",
    "dsdbd/config/toml_file.py",  # tomllib
    "dsdbd/promql/syntax/parser.py",  # the PromQL parser library
)
"""The modules that classify the messages of a program that offers nothing but text."""
_PERMITTED = {
    # Each of these is the only place that interprets a message of another program.
    "' check' in str(error)",  # zlib
    "'utf-8' not in str(error).lower()",  # msgspec
    "'overflow' not in str(error)",  # Arrow
    "_ALLOCATION_SIZE_PATTERN.search(str(error))",
    "_QUOTED_PATH.search(str(cause))",
    "_ERROR_POSITION.search(error)",  # the Prometheus API
    "_DROPPED.fullmatch(sentence)",  # the InfluxDB API, in the Python client
    "_STALE_RESULT in result.warning",
    "_ESTIMATED_RESULT in result.warning",
    "_ESTIMATED_POINTS in self.warning",
    # These only keep a message from giving the same advice twice.
    "'; retry' in error.message",
    "'dsdb import' in message",
    # These are codes or keys, despite their names.
    "reason == DISK_FULL",
    "reason not in _CERTAIN",
    "error.reason in _NOT_TLS",
    "verdict.cause == MEMORY",
    "_CLUSTER_ID not in message",
}

_MESSAGE = re.compile(r"(\.message|\.args\[0\]|^(str|repr)\((error|failure|raised|cause)\))(\.lower\(\)|\[.*\])?$")
_LIKELY_MESSAGE = re.compile(r"(?<!stone\.)\b(error|message|reason|reasons\[0\]|warning|cause|problem|sentence)$")
"""The usual names of a message. The reason of a node's tombstone is a stored code."""
_SEARCHES = {"startswith", "endswith", "find", "count", "search", "match", "fullmatch"}


def _is_wording(node: ast.AST, *, needs_phrase: bool) -> bool:
    if isinstance(node, ast.Tuple | ast.Set | ast.List):
        return any(_is_wording(one, needs_phrase=needs_phrase) for one in node.elts)
    if isinstance(node, ast.Constant):
        return isinstance(node.value, str) and (" " in node.value or not needs_phrase)
    return isinstance(node, ast.JoinedStr) or (isinstance(node, ast.Name) and node.id.isupper())


def _is_untyped(operands: list[ast.expr]) -> bool:
    if any(isinstance(one, ast.Constant) and one.value == b"" for one in operands):
        return True
    return any(
        any(_is_wording(one, needs_phrase=needs_phrase) for one in operands)
        and any(pattern.search(ast.unparse(one)) for one in operands)
        for pattern, needs_phrase in ((_MESSAGE, False), (_LIKELY_MESSAGE, True))
    )


def untyped_outcomes(tree: ast.AST) -> list[str]:
    found = []
    for node in nodes(tree, ast.Compare, ast.Call):
        if isinstance(node, ast.Compare):
            operands = [node.left, *node.comparators]
        elif isinstance(node.func, ast.Attribute) and node.func.attr in _SEARCHES:
            operands = [node.func.value, *node.args]
        else:
            continue
        if _is_untyped(operands) and (text := ast.unparse(node)) not in _PERMITTED:
            found.append(f"{text} in line {node.lineno}")
    return found
