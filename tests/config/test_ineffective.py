"""Every setting is either read by the daemon or reported as having no effect."""

from __future__ import annotations

import ast
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

import dsdbd
from dsdbd.config import load_config, render_config
from dsdbd.config.generated_file import HEADER
from dsdbd.config.schema.table import SECTIONS, TOP

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

HOME = {"HOME": "/home/u"}
SOURCE = Path(dsdbd.__file__).parent
ONLY_DESCRIBING = ("config/ineffective", "config/rules", "config/readable_secrets", "diagnosis/", "http/api/metrics/")
"""Modules that check or display settings, which does not give them an effect."""
ALIASES = {("meta", "bind_address")}
"""The loader copies these settings to another setting."""
BY_ATTRIBUTE = {section.attribute or "config": name for name, section in SECTIONS.items()} | {"_config": TOP}
BY_CLASS = {section.cls.__name__: name for name, section in SECTIONS.items()}


def section_of(node: ast.expr, names: Mapping[str, str]) -> str | None:
    """Return the section that an expression such as ``node.config.http`` evaluates to."""
    if not isinstance(node, ast.Name | ast.Attribute):
        return None
    known = names.get(ast.unparse(node))
    if known is not None or isinstance(node, ast.Name):
        return known
    section = BY_ATTRIBUTE.get(node.attr)
    return section if section == TOP or section_of(node.value, names) == TOP else None


def bindings(scope: ast.AST, outer: Mapping[str, str]) -> dict[str, str]:
    """Return the variables and attributes of a scope that hold a section."""
    names = dict(outer)
    for node in ast.walk(scope):
        if isinstance(node, ast.arg) and node.annotation and ast.unparse(node.annotation) in BY_CLASS:
            names[node.arg] = BY_CLASS[ast.unparse(node.annotation)]
    for node in ast.walk(scope):
        pairs: list[tuple[ast.expr, ast.expr]] = []
        if isinstance(node, ast.For | ast.comprehension):
            pairs = [(node.target, node.iter)]
        elif isinstance(node, ast.Assign):
            pairs = [(target, node.value) for target in node.targets]
            if isinstance(node.targets[0], ast.Tuple) and isinstance(node.value, ast.Tuple):
                pairs = list(zip(node.targets[0].elts, node.value.elts, strict=False))
        for target, value in pairs:
            if (section := section_of(value, names)) is not None:
                names[ast.unparse(target)] = section
    return names


def reads(scope: ast.AST, outer: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    """Yield the section and attribute of every setting that a scope reads."""
    is_scope = isinstance(scope, ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef | ast.GeneratorExp)
    names = bindings(scope, outer) if is_scope else outer
    if isinstance(scope, ast.Attribute) and (section := section_of(scope.value, names)) is not None:
        yield section, scope.attr
    for child in ast.iter_child_nodes(scope):
        yield from reads(child, names)


@pytest.mark.slow
def test_the_daemon_reads_every_setting() -> None:
    """To retire a setting, move it to ``schema/removed.py``."""
    read = set(ALIASES)
    for path in SOURCE.rglob("*.py"):
        text = path.read_text()
        if "onfig" in text and not str(path.relative_to(SOURCE)).startswith(ONLY_DESCRIBING):
            read.update(reads(ast.parse(text), {}))
    declared = {(name, one.attribute) for name, section in SECTIONS.items() for one in section.settings.values()}
    assert declared - read == set()


def reported(tmp_path: Path, text: str, **variables: str) -> list[str]:
    (tmp_path / "dsdb.conf").write_text(text)
    warnings = load_config(tmp_path / "dsdb.conf", HOME | variables).warnings
    return [f"{warning.values['setting']}: {warning.values['reason']}" for warning in warnings]


@pytest.mark.parametrize(
    ("section", "line", "switch"),
    [
        ("[http]", 'https-certificate = "/a.pem"', "https-enabled = true"),
        ("[http]", 'shared-secret = "hidden"', "auth-enabled = true"),
        ("[meta]", 'election-timeout = "900ms"', 'heartbeat-timeout = "900ms"'),
        ("[cluster]", 'encryption-authority = "/a.pem"', 'encryption-certificate = "/b.pem"'),
        ("[backup]", "keep = 3", 'destination = "/backup"'),
        ("[[udp]]", 'database = "mine"', "enabled = true"),
    ],
)
def test_a_setting_is_reported_until_it_is_switched_on(tmp_path: Path, section: str, line: str, switch: str) -> None:
    (warning,) = reported(tmp_path, f"{section}\n{line}\n")
    assert line.split()[0] in warning and switch.split()[0] in warning and "hidden" not in warning
    assert reported(tmp_path, f"{section}\n{line}\n{switch}\n") == []


def test_every_retired_setting_is_reported(tmp_path: Path) -> None:
    for section in SECTIONS.values():
        lines = "".join(f"{key} = 7\n" for key in section.without_effect)
        assert len(reported(tmp_path, f"{HEADER}\n{section.title}\n{lines}")) == len(section.without_effect)
    assert "max-series-per-database" in SECTIONS["data"].without_effect


def test_variables_are_reported(tmp_path: Path) -> None:
    assert reported(tmp_path, "", DSDB_BACKUP_KEEP="3") == ["[backup] keep: [backup] destination is empty"]
    assert reported(tmp_path, "", DSDB_HTTP_WRITE_TRACING="true")[0].startswith("[http] write-tracing: ")
    assert reported(tmp_path, "", INFLUXDB_UDP_0_WRITERS="2")[0].startswith("[[udp]] writers: ")
    assert "DSDB_LOG_FORMAT" in reported(tmp_path, "", INFLUXDB_LOG_FORMAT="json")[0]


def test_generated_defaults_are_not_reported(tmp_path: Path) -> None:
    printed = render_config(load_config(None, {}, base="/var/lib/dsdb"))
    assert reported(tmp_path, printed.replace("\nenabled = true", "\nenabled = false")) == []
    released = f"{HEADER}\n[http]\nwrite-tracing = false\n[[udp]]\nudp-payload-size = 65536\n"
    assert reported(tmp_path, released) == []
    assert len(reported(tmp_path, released.replace("false", "true"))) == 1
