"""Tests that the documentation is complete: exit codes, flags, limits, log events, packages and links."""

from __future__ import annotations

import inspect
import re
import tomllib
from typing import TYPE_CHECKING

import pytest

from dsdb_cli.commands.demo import FLAGS as DEMO_FLAGS
from dsdb_cli.commands.node_options import NODE_COMMANDS, NODE_FLAGS
from dsdb_cli.server.options import SERVER_FLAGS
from dsdb_cli.shell.help_texts import HELP
from dsdb_cli.shell.options import SHELL_FLAGS
from dsdb_tools.diagnosis.flags import DOCTOR_FLAGS, REPORT_FLAGS
from dsdbd import errors
from dsdbd.errors import DSDBError, StartError, UsageError
from dsdbd.startup import command_line
from tests.docs import limits_page, log_page
from tests.docs.markdown import anchors, first_cells, named, part
from tests.docs.readme import REPOSITORY, section

if TYPE_CHECKING:
    from pathlib import Path

DOCS = REPOSITORY / "docs"
PAGES = sorted([*REPOSITORY.glob("*.md"), *DOCS.rglob("*.md")])
LINK = re.compile(r"\[[^\]\n]*\]\(([^)\s]+)\)")


def page(path: str) -> str:
    return (REPOSITORY / path).read_text(encoding="utf-8")


def relative(path: Path) -> str:
    return str(path.relative_to(REPOSITORY))


def error_classes(root: type[DSDBError]) -> list[type[DSDBError]]:
    """The classes of errors.py at and below ``root``."""
    every = [kind for _, kind in inspect.getmembers(errors, inspect.isclass)]
    return [kind for kind in every if issubclass(kind, root)]


def test_every_exit_code_is_described() -> None:
    codes = {kind.exit_code for kind in error_classes(StartError)} | {0}
    table = part(page("docs/guides/troubleshoot.md"), "Exit codes of the daemon")
    assert {int(cell) for cell in first_cells(table) if cell.isdigit()} == codes


def test_exit_codes_without_a_restart_by_systemd_are_marked() -> None:
    unit = page("packaging/systemd/dsdb.service")
    (listed,) = re.findall(r"^RestartPreventExitStatus=(.*)$", unit, re.MULTILINE)
    rows = part(page("docs/guides/troubleshoot.md"), "Exit codes of the daemon").splitlines()
    told = {line.split("|")[1].strip(): line.split("|")[4].strip() for line in rows if re.match(r"\| \d", line)}
    assert {code for code, again in told.items() if again == "no"} == {*listed.split(), "0"}
    assert {code for code, again in told.items() if again == "yes"} == told.keys() - {*listed.split(), "0"}


def daemon_takes(command: str, flag: str) -> bool:
    try:
        command_line.parse([command, f"-{flag}=true"])
    except UsageError:
        return False
    return True


def test_every_flag_of_the_daemon_is_described_for_the_commands_that_take_it() -> None:
    table = part(page("docs/reference/daemon.md"), "Flags of the daemon")
    rows = [line.split("|") for line in table.splitlines() if line.startswith("| `-")]
    described = {row[1].strip(" `").lstrip("-"): named([row[2]]) for row in rows}
    in_help = set(re.findall(r"^  -([\w-]+)", command_line.HELP, re.MULTILINE))
    assert described.keys() == in_help
    for flag, takers in described.items():
        assert takers == {
            word for word in ("run", "config", "recover", "detach", "version") if daemon_takes(word, flag)
        }, flag


@pytest.mark.parametrize(
    ("title", "flags"),
    [
        ("Flags of the shell", SHELL_FLAGS),
        ("`dsdb demo`", DEMO_FLAGS),
        ("`dsdb report`", REPORT_FLAGS),
        ("`dsdb doctor`", DOCTOR_FLAGS),
    ],
    ids=["shell", "demo", "report", "doctor"],
)
def test_every_flag_of_the_shell_is_described(title: str, flags: dict[str, object]) -> None:
    described = named(first_cells(part(page("docs/reference/cli.md"), title)))
    assert described == {f"-{name}" for name in flags}


def test_every_flag_of_status_is_described() -> None:
    text = part(page("docs/reference/cli.md"), "`dsdb status`").split(" Exit status")[0]
    assert set(re.findall(r"`(-\w+)`", text)) == {f"-{name}" for name in SERVER_FLAGS}


def test_every_command_and_flag_of_node_is_described() -> None:
    described = named(first_cells(part(page("docs/reference/cli.md"), "`dsdb node`")))
    assert {name.split()[0] for name in described} == {*NODE_COMMANDS, *(f"-{name}" for name in NODE_FLAGS)}


def test_every_command_of_the_shell_is_described() -> None:
    listed = re.findall(r"^  ([a-z]+(?: size| into)?)\b", HELP.split("Any other input")[0], re.MULTILINE)
    described = " ".join(named(first_cells(part(page("docs/reference/cli.md"), "Commands inside the shell"))))
    assert len(listed) > 10, HELP
    assert [command for command in listed if not re.search(rf"\b{command}\b", described)] == []


def test_the_page_of_limits_is_up_to_date() -> None:
    assert page("docs/reference/limits.md") == limits_page.page(), f"run {limits_page.COMMAND}"
    assert [name for name, why in limits_page.rows(page("dsdbd/limits.py")) if not why] == []


def test_every_warning_and_error_of_the_log_is_on_its_page_with_advice() -> None:
    text = page("docs/reference/log.md")
    assert text == log_page.renewed(text), f"run {log_page.COMMAND}"
    assert [event for event, said in log_page.advice(text).items() if not said] == []


def test_every_health_check_is_explained() -> None:
    source = "\n".join(path.read_text(encoding="utf-8") for path in (REPOSITORY / "dsdbd").rglob("*.py"))
    names = set(re.findall(r'\b(?:Check|register_warnings)\(\s*"([a-z]+)"', source))
    assert len(names) > 10
    assert named(first_cells(page("docs/reference/health-checks.md"))) == names


def test_the_drawing_of_the_packages_matches_the_import_contract() -> None:
    (contract,) = [
        contract
        for contract in tomllib.loads(page("pyproject.toml"))["tool"]["importlinter"]["contracts"]
        if contract["name"] == "layers of dsdbd"
    ]
    drawing = section(page("docs/development/architecture.md"), "Packages").split("```")[1]
    drawn = [re.split(r"\s{2,}", line)[0] for line in drawing.strip().splitlines()]
    assert drawn == contract["layers"]


def test_architecture_names_modules_that_exist() -> None:
    names = set(re.findall(r"`([a-z_]+(?:/[a-z_]+)*/(?:[a-z_]+\.py)?)`", page("docs/development/architecture.md")))
    assert len(names) > 15
    roots = (REPOSITORY, REPOSITORY / "dsdbd")
    assert [name for name in sorted(names) if not any((root / name).exists() for root in roots)] == []


def test_recipes_name_code_that_exists() -> None:
    quoted = " ".join(text for text in named([part(page("docs/development/README.md"), "Recipes")]) if "/" not in text)
    names = set(re.findall(r"\b(?:[A-Za-z]+_\w+|[A-Z][a-z]+[A-Z]\w+)\b", quoted))
    assert len(names) > 10
    code = " ".join(path.read_text(encoding="utf-8") for path in (REPOSITORY / "dsdbd").rglob("*.py"))
    assert sorted(names - set(re.findall(r"\w+", code))) == []


def test_every_decision_record_is_indexed_and_has_all_sections() -> None:
    decisions = sorted(path for path in (DOCS / "adr").glob("*.md") if path.name != "README.md")
    assert [int(path.name[:4]) for path in decisions] == list(range(1, len(decisions) + 1))
    linked = LINK.findall(page("docs/adr/README.md"))
    assert linked == [path.name for path in decisions]
    for path in decisions:
        text = path.read_text(encoding="utf-8")
        assert re.findall(r"^## (.+)$", text, re.MULTILINE) == ["Context", "Options", "Choice", "Consequences"]


def test_relative_links_have_a_target() -> None:
    broken = []
    links = [(path, target) for path in PAGES for target in LINK.findall(path.read_text(encoding="utf-8"))]
    for path, target in links:
        if re.match(r"[a-z]+:", target):
            continue
        name, _, anchor = target.partition("#")
        file = (path.parent / name).resolve() if name else path
        if not file.exists() or (anchor and anchor not in anchors(file.read_text(encoding="utf-8"))):
            broken.append(f"{relative(path)}: {target}")
    assert broken == []


def test_every_page_is_linked_from_the_readme() -> None:
    reached, waiting = set(), [REPOSITORY / "README.md"]
    while waiting:
        path = waiting.pop()
        if path in reached or not path.exists() or path.suffix != ".md":
            continue
        reached.add(path)
        targets = LINK.findall(path.read_text(encoding="utf-8"))
        waiting += [(path.parent / target.partition("#")[0]).resolve() for target in targets if ":" not in target]
    assert [relative(path) for path in PAGES if path not in reached] == []


def word_counts(*folders: str) -> dict[str, int]:
    """The number of words on each page of the folders, as ``wc -w`` counts them."""
    paths = [relative(path) for folder in folders for path in (DOCS / folder).iterdir() if path.suffix == ".md"]
    return {path: len(page(path).split()) for path in paths}


def test_no_guide_exceeds_its_word_limit() -> None:
    assert {path: count for path, count in word_counts("guides").items() if count > 2_000} == {}


def test_getting_started_concepts_and_guides_stay_within_their_word_limit() -> None:
    assert sum(word_counts("getting-started", "concepts", "guides").values()) <= 45_000


def test_the_whole_manual_stays_within_its_word_limit() -> None:
    assert sum(len(page(relative(path)).split()) for path in DOCS.rglob("*.md")) <= 115_000


def test_the_version_is_in_the_changelog() -> None:
    from dsdbd.version import VERSION

    assert VERSION in page("CHANGELOG.md")


def program_texts() -> str:
    """The daemon's source, with string literals of several lines joined and values in f-strings replaced by dots."""
    source = "\n".join(path.read_text(encoding="utf-8") for path in sorted((REPOSITORY / "dsdbd").rglob("*.py")))
    joined = re.sub(r'"\s*\n\s*f?"', "", source)
    return re.sub(r"\{[^{}\n]*\}", "…", joined)


@pytest.mark.parametrize(
    ("path", "title"),
    [
        ("reference/log.md", "Normal events"),
        ("guides/troubleshoot.md", "Startup errors"),
        ("reference/log.md", "Renamed events"),
    ],
)
def test_quoted_messages_exist_in_the_source(path: str, title: str) -> None:
    texts = program_texts()
    sentences = named(first_cells(part(page(f"docs/{path}"), title)))
    assert len(sentences) > 10
    strange = [text for text in sentences if any(piece.strip(" ,[]") not in texts for piece in text.split("…"))]
    assert strange == []


def test_every_benchmark_program_is_described() -> None:
    modules = [path for path in (REPOSITORY / "benchmarks").glob("*.py") if path.stem[0] != "_"]
    packages = [path.parent for path in (REPOSITORY / "benchmarks").glob("*/__main__.py")]
    programs = {f"benchmarks.{path.stem}" for path in (*modules, *packages)}
    described = {name for name in named(first_cells(page("docs/benchmarks.md"))) if name.startswith("benchmarks.")}
    assert described == programs


def test_every_file_of_the_repository_that_a_page_names_exists() -> None:
    pages = "\n".join(path.read_text(encoding="utf-8") for path in PAGES)
    paths = set(re.findall(r"`((?:dsdbd|dsdb_cli|dsdb_tools|tests|etc|\.ci)/[\w./-]+)`", pages))
    assert len(paths) > 20
    assert [path for path in paths if not (REPOSITORY / path).exists()] == []
