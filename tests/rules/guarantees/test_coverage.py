"""Every statement in docs/concepts/guarantees.md is quoted by a test of the fast tier."""

import ast
import re
from pathlib import Path

ROOT = Path(__file__).parents[3]
ADVICE = (
    "This page states",
    "do not display warnings",
    "Allow only trusted administrators",
)
"""Quotations from the sentences that say nothing about DSDB's behaviour."""


def plain(markdown):
    return " ".join(re.sub(r"\[([^]]*)\]\([^)]*\)", r"\1", markdown).replace("`", "").split())


def statements():
    """Yield the sentences and table rows of the page."""
    for block in (ROOT / "docs/concepts/guarantees.md").read_text().split("\n\n"):
        if block.startswith("|"):
            yield from map(plain, block.splitlines()[2:])
        elif not block.startswith("#"):
            yield from re.split(r"(?<=\.) (?=[A-Z])", plain(block))


def quotations():
    """Yield the arguments of ``@guarantee`` on the tests that are not marked as slow."""
    for path in (ROOT / "tests").rglob("test_*.py"):
        source = path.read_text()
        if "\n@guarantee(" not in source or path.is_relative_to(ROOT / "tests/live"):
            continue
        if re.search(r"^pytestmark = .*slow", source, re.MULTILINE):
            continue
        for function in ast.parse(source).body:
            decorators = {ast.unparse(one): one for one in getattr(function, "decorator_list", ())}
            if any(text.startswith(("pytest.mark.slow", "pytest.mark.skip", "needs")) for text in decorators):
                continue
            for text, call in decorators.items():
                if text.startswith("guarantee("):
                    yield from (plain(ast.literal_eval(argument)) for argument in call.args)


def test_every_statement_has_a_fast_test():
    quoted, stated = {*quotations(), *ADVICE}, list(statements())
    matches = {quotation: [one for one in stated if quotation in one] for quotation in quoted}
    unclear = {quotation: found for quotation, found in matches.items() if len(found) != 1}
    assert not unclear, "each quotation must occur in exactly one sentence or table row"
    missing = [one for one in stated if [one] not in matches.values()]
    assert not missing, "write a fast test with @guarantee for:\n" + "\n".join(missing)
