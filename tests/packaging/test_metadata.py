"""Tests of the dependency bounds and the installation instructions."""

from __future__ import annotations

import re
import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tests.tidy.rules import tracked_files

REPOSITORY = Path(__file__).resolve().parents[2]
PROJECTS = ["pyproject.toml", "client/pyproject.toml"]
INSTALL_BY_NAME = re.compile(
    r"""\b(?:(?:pip[\dx.]*|uv\s+tool)\s+(?:install|run)|(?:uv|poetry)\s+add|uvx)\s+(?:[\w.=-]+ +)*"""
    r"""['"]?dsdb(?:[-_]client)?(?![\w/-]| *@)""",
)


def requirements(project: str, table: str = "project", key: str = "dependencies") -> list[Requirement]:
    return [Requirement(text) for text in tomllib.loads((REPOSITORY / project).read_text())[table][key]]


@pytest.mark.parametrize("project", PROJECTS)
def test_every_dependency_has_a_lower_bound(project: str) -> None:
    for requirement in requirements(project) + requirements(project, "build-system", "requires"):
        assert {">=", "=="} & {bound.operator for bound in requirement.specifier}, requirement


@pytest.mark.parametrize("project", PROJECTS)
def test_constraints_pin_every_dependency_within_its_bounds(project: str) -> None:
    lines = (REPOSITORY / "constraints.txt").read_text().splitlines()
    pins = [Requirement(line) for line in lines if not line.startswith("#")]
    for requirement in requirements(project):
        name = canonicalize_name(requirement.name)
        versions = [bound.version for pin in pins if canonicalize_name(pin.name) == name for bound in pin.specifier]
        assert versions, f"constraints.txt does not pin {name}"
        assert all(version in requirement.specifier for version in versions), (requirement, versions)


@pytest.mark.parametrize(
    ("arguments", "is_by_name"),
    [
        ("dsdb", True),
        ("dsdb.", True),
        ("--upgrade 'dsdb[dev]'", True),
        ("polars dsdb-client==0.3.0", True),
        ("./dsdb", False),
        ("dsdb_client-0.3.0-py3-none-any.whl", False),
        ("'dsdb-client @ git+URL'", False),
    ],
)
def test_installation_by_name_is_recognized(arguments: str, is_by_name: bool) -> None:
    assert bool(INSTALL_BY_NAME.search(f"pip install {arguments}")) == is_by_name


@pytest.mark.slow
def test_no_file_suggests_installation_by_name() -> None:
    """Such a command would install an unrelated project."""
    texts = ((path, path.read_text(errors="replace")) for path in tracked_files(REPOSITORY))
    candidates = ((path, text) for path, text in texts if any(word in text for word in ("pip", "uv", "poetry")))
    assert [path for path, text in candidates if INSTALL_BY_NAME.search(text)] == []
