"""Regular expressions that see user input run in linear time.

Each input has a million characters. An expression with quadratic backtracking needs tens of minutes or more for it, and
is stopped by the timeout of the test suite.
"""

from __future__ import annotations

import importlib

import pytest

from dsdbd.config.line_numbers import locate_keys
from dsdbd.config.values import parse_address, parse_join
from dsdbd.sql.worker.advice import advice
from dsdbd.text.redaction import REDACTED, redact

CHARS = 1_000_000


def long_text(prefix: str, unit: str, suffix: str = "") -> str:
    return prefix + unit * (CHARS // len(unit)) + suffix


@pytest.mark.slow_except(method=["fullmatch"])
@pytest.mark.parametrize(
    ("name", "method", "parts", "matches"),
    [
        ("dsdb_tools.backup.files.s3_errors._AWS_ERROR", "fullmatch", ("", "AWS Error A"), 0),
        ("dsdbd.config.cluster_file.document._COMMENT", "findall", ("", "/* "), 1),
        ("dsdbd.config.cluster_file.document._LAST_COMMA", "findall", ('"', '\\"'), 1),
        ("dsdb_tools.diagnosis.report.log_file._HUMAN_REQUEST", "match", ("", "[info]"), 0),
        ("dsdbd.influxql.parser.advice._IN_TEXT", "search", ("time >", " ("), 0),
        ("dsdbd.query.output.json_indent._TOKENS", "findall", ('"', '\\"'), 1),
        ("dsdbd.sql.statements.first_last._ADDED_ORDER", "findall", ("", ", coalesce(a"), 0),
        ("dsdb_cli.importing.definitions._WITH_POLICY", "fullmatch", ("CREATE DATABASE d WITH NAME p", " ", "x"), 0),
        ("dsdb_cli.importing.line_file._HEADING", "fullmatch", ("# DML", " ", "x"), 0),
        ("dsdb_cli.importing.line_file._HEADING", "fullmatch", ("# CONTEXT-DATABASE: a", " ", "b"), 1),
        ("dsdb_cli.importing.tables.times.column_names._IN_BRACKETS", "findall", ("", "("), 0),
        ("dsdb_cli.shell.completion._AFTER", "search", ("", "a"), 0),
        ("dsdb_cli.shell.completion._LAST_WORD", "search", ("", "a", " b"), 1),
        ("dsdb_cli.shell.completion._LAST_WORD", "search", ('"', '\\"', '" b'), 1),
        ("dsdb_cli.shell.statements._AWAITS_STATEMENT", "search", ("sql with", " ", "select"), 0),
        ("dsdb_cli.shell.statements._QUOTED", "findall", ("", "/* "), 1),
        ("dsdb_cli.shell.statements._QUOTED", "findall", ("'", "\\'"), 1),
    ],
)
def test_a_long_input_is_scanned(name: str, method: str, parts: tuple[str, ...], matches: int) -> None:
    module, _, attribute = name.rpartition(".")
    pattern = getattr(importlib.import_module(module), attribute)
    text = long_text(*parts)
    found = getattr(pattern, method)(text.encode() if isinstance(pattern.pattern, bytes) else text)
    assert (len(found) if method == "findall" else found is not None) == matches


def test_a_long_parameter_name_is_searched_for_secrets() -> None:
    name = long_text("?", "auth")
    assert redact(f"{name}&token=a") == f"{name}&token={REDACTED}"


def test_long_configuration_values_are_parsed() -> None:
    section = long_text("a", " ", "b")
    assert locate_keys(f"[{section}]\n[{section}") == {(section, None, ""): 1}
    for parse, text in ((parse_address, section), (parse_join, long_text("[", ":"))):
        with pytest.raises(ValueError):
            parse(text)


@pytest.mark.slow
def test_advice_is_searched_for_a_long_statement() -> None:
    assert advice("Parser", "syntax error", long_text("time(", "1"), 1) == ""
    text = long_text("a IN (", " ", "(b")
    assert advice("Binder", 'Referenced column "b" not found', text, len(text)) == ""


@pytest.mark.slow
@pytest.mark.parametrize(
    "unit", ['password for \\"', 'create user \\"', "://a:/ ", "%70=a;", ' set p for \\"', "subscription:/@"]
)
def test_a_long_string_is_searched_for_passwords(unit: str) -> None:
    assert redact(long_text("?p=a&", unit)).startswith(f"?p={REDACTED}&")
