"""PromQL returns the results that our scripts state, on every execution path."""

from functools import partial
from itertools import cycle
from pathlib import Path

import pytest

from dsdbd.coordinator.reads import promql_executor
from dsdbd.promql import kernel
from dsdbd.promql.evaluation import windows
from dsdbd.promql.reading import samples, series_labels
from dsdbd.system.memory import query_memory
from tests.reference.promql import scripts
from tests.reference.promql.categories import NATIVE, STABLE
from tests.reference.promql.servers import new_database

SCRIPTS = sorted(Path(scripts.__file__).with_name("cases").glob("*.test"))


def start_cluster(cluster, monkeypatch, variant):
    """Start three nodes that take the execution paths of a variant even for little data."""
    if variant == "without extension":
        monkeypatch.setattr(kernel, "IS_COMPILED", False)
        monkeypatch.setattr(kernel, "compiled", None)
    elif variant == "small slices":
        monkeypatch.setattr(query_memory, "MAX_SLICE_BYTES", 12_000)
        monkeypatch.setattr(promql_executor, "_MAX_RESPONSE_SAMPLES", promql_executor._MAX_RESPONSE_SAMPLES // 20_000)
        monkeypatch.setattr(samples, "_BLOCK_SAMPLES", 100)
        monkeypatch.setattr(series_labels, "_MIN_SERIES_PER_TAG", 1)
        monkeypatch.setattr(windows, "_BLOCK_WINDOWS", 64)
        monkeypatch.setattr(windows, "_BLOCK_SAMPLES", 64)
    return cluster.grow(3)


def failures(node, path):
    outcomes = list(scripts.run_script(path, partial(new_database, node.url(""))))
    assert {one.category for one in outcomes} == {NATIVE if path.stem == "native" else STABLE}
    return [str(one) for one in outcomes if one.failure or one.annotation]


@pytest.mark.parametrize("path", SCRIPTS, ids=lambda path: path.stem)
def test_script(node, path):
    assert failures(node, path) == []


@pytest.mark.slow
@pytest.mark.parametrize("variant", ["small slices", "without extension"])
def test_scripts_on_a_cluster(cluster, monkeypatch, variant):
    nodes = start_cluster(cluster, monkeypatch, variant)
    assert [one for node, path in zip(cycle(nodes), SCRIPTS) for one in failures(node, path)] == []
    assert cluster.network.count("read") > 100


def test_runner_reports_wrong_expectations(node, tmp_path):
    expectations = ['m{a="b"} 2', 'm{a="b"} 2.001', 'm{a="c"} 2', '{a="b"} 2', "expect fail", ""]
    path = tmp_path / "wrong.test"
    path.write_text('load 1m\n m{a="b"} 1+1x3\n' + "".join(f"\neval instant at 1m m\n {one}\n" for one in expectations))
    outcomes = scripts.run_script(path, partial(new_database, node.url("")))
    assert [bool(one.failure) for one in outcomes] == [False, True, True, True, True, True]
