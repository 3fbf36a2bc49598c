"""The selection of a release's tests, the differences that they ignore, and the use of accepted differences."""

import ast
from types import SimpleNamespace

import pytest

from tests.compatibility.suites import selection, tolerance, verdicts
from tests.compatibility.suites.imports import DRIVERS, ROOT

TABLE = {"name": "m", "tags": {"host": "a"}, "columns": ["time", "v", "new"], "values": [[1, 2, 3]]}
NAMES = {
    "refused": SimpleNamespace(status=400, json={"error": "2 points are too old", "code": "too_old", "new": 1}),
    "answer": SimpleNamespace(json={"statement_id": 0, "series": [TABLE]}),
    "done": SimpleNamespace(returncode=1, stdout="a b", stderr="cannot read the file"),
    "crashed": SimpleNamespace(stderr="Traceback (most recent call last)"),
    "error": SimpleNamespace(sqlstate="42P01"),
    "errors": ["the first one"],
    "no_error": "",
    "counts": {"a": 1, "b": 2},
    "table": {"name": "m", "tags": {"host": "a"}, "columns": ["time", "v"], "values": [[1, 2]]},
}


def holds(condition):
    module = ast.parse(f"assert {condition}")
    tolerance.rewrite(module)
    try:
        exec(compile(module, "test", "exec"), NAMES | {tolerance.NAME: tolerance})
    except AssertionError:
        return False
    return True


@pytest.mark.parametrize(
    "condition",
    [
        "'expired' in refused.json['error']",
        "refused.status == 400 and refused.json['error'].startswith('dropped 2')",
        "(refused.status, 'expired' in refused.json['error']) == (400, True)",
        "(done.returncode, done.stderr) == (1, 'no such file')",
        "all(word in done.stderr for word in ('no', 'such'))",
        "refused.json == {'error': 'points have expired', 'code': 'too_old'}",
        "answer.json == {'series': [table]}",
        "'expired' not in refused.json['error'] and not 'expired' in refused.json['error']",
    ],
)
def test_wording_and_additions_are_ignored(condition):
    assert holds(condition)


@pytest.mark.parametrize(
    "condition",
    [
        "(refused.status, 'expired' in refused.json['error']) == (500, True)",
        "(done.returncode, done.stderr) == (0, 'no such file')",
        "'3 points' in refused.json['error']",
        "'expired' in no_error",
        "done.stderr == ''",
        "'no such file' in crashed.stderr",
        "'c d' in done.stdout",
        "error.sqlstate == '42601'",
        "'the second one' in errors",
        "refused.json['code'] == 'expired'",
        "refused.json == {'error': 'points have expired', 'code': 'expired'}",
        "refused.json == {'code': 'too_old'}",
        "answer.json == {'statement_id': 0}",
        "answer.json == {'series': []}",
        "answer.json == {'series': [table], 'missing': 1}",
        "answer.json == {'series': [table | {'values': [[1, 3]]}]}",
        "answer.json == {'series': [table | {'values': []}]}",
        "answer.json == {'series': [table | {'tags': {}}]}",
        "answer.json['series'][0]['tags'] == {}",
        "counts == {'a': 1}",
    ],
)
def test_statuses_codes_values_and_rows_are_not_ignored(condition):
    assert not holds(condition)


def test_message_of_an_exception_keeps_its_numbers():
    assert tolerance.matcher(r"\d+ rows are missing")(ValueError("some rows were lost"))
    assert not tolerance.matcher("3 rows are missing")(ValueError("2 rows are missing"))


def test_every_harmless_failure_has_one_reason():
    for one in selection.SELECTION["harmless"]:
        assert one.keys() - {"tests", "releases", "now"} in ({"wording"}, {"now_works"}), one


def test_entry_explains_only_its_own_failure():
    entry = {"tests": ["tests/a.py::test_b"], "now": "assert 400 == 200"}
    assert verdicts.explains(entry, "tests/a.py::test_b[x]", "AssertionError: assert 400 == 200")
    assert not verdicts.explains(entry, "tests/a.py::test_b[x]", "AssertionError: assert 500 == 200")
    assert not verdicts.explains(entry, "tests/a.py::test_b_too", "AssertionError: assert 400 == 200")


def test_unused_entries_are_reported():
    entries = [{"tests": ["a.py::needed", "a.py::fixed"]}, {"tests": ["a.py::some", "a.py::absent"]}]
    used = {"a.py::needed": {0}, "a.py::fixed": set(), "a.py::some[1]": set(), "a.py::some[2]": {1}}
    assert verdicts.unused(entries, used, is_complete=True) == ["a.py::fixed", "a.py::absent"]
    assert verdicts.unused(entries, used, is_complete=False) == ["a.py::fixed"]


def test_selection_follows_the_helpers_of_a_test():
    source = selection.source_of([test_wording_and_additions_are_ignored], lambda path: path == __file__)
    assert "def holds" in source and "def rewrite" not in source
    test = "tests/rules/sql/test_a.py::test_b"
    assert selection.exclusion(test, "cluster.grow(3)") is None
    assert "faults" in selection.exclusion(test, "cluster.network.heal()")
    assert "neither a program" in selection.exclusion(test, "parse(text)")
    assert selection.is_in_scope("tests/live/http/test_a.py")
    assert not selection.is_in_scope("tests/live/http/page/test_a.py")


def test_drivers_exist():
    assert [driver for driver in DRIVERS if not (ROOT / driver).exists()] == []
