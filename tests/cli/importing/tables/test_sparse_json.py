"""JSON files in which each record has few of many keys."""

import json
import math
import random
import re

import pyarrow as pa
import pytest

from dsdb_cli.importing import text_input
from dsdb_cli.importing.source import SourceError
from dsdb_cli.importing.tables.json import columns, parsing, record_set
from tests.cli.importing.tables.reading import read
from tests.helpers.examples import by_profile

pytestmark = pytest.mark.slow

START_S = 1_768_435_200
SHAPES = {
    "lines": lambda records: "".join(json.dumps(record) + "\n" for record in records),
    "array": json.dumps,
    "wrapped": lambda records: json.dumps({"data": records}),
}
FLAGS = [
    (),
    ("-keep-last",),
    ("-keep-all",),
    ("-keep-last", "-tags", "k1"),
    ("-keep-last", "-fill-down", "k0", "-missing", "2"),
    ("-keep-all", "-since", "2026-01-15T00:01:00Z"),
]
VALUES = [[1.234, 2, None], ["on", "", 'a "b"'], [True, False], [2, 7, "ERR"], [{"x": 1}, {"y": "1,5"}, 3], [[1], []]]


def rare_records(rng, *, are_points):
    records = [{"time": START_S, "k0": 1.5}]
    for second in range(150):
        keys = rng.sample(range(40), rng.choice([0, 1, 1, 1, 3]))
        fields = {f"k{key}": rng.choice(VALUES[key % len(VALUES)]) for key in keys}
        fields |= rng.choice([{}] * 40 + [{"k4.x": 1}, {"timezone": "UTC"}])
        time = START_S + second - second % rng.choice([1, 30])
        records.append(fields if rng.random() < 0.03 else {"time": time, **fields})
    if are_points:
        return [{"measurement": rng.choice("ab"), "time": one.pop("time", None), "fields": one} for one in records]
    return records


def outcome(path, *flags):
    try:
        return read(path, *flags)
    except SourceError as error:
        return str(error)


@pytest.mark.parametrize("seed", by_profile(quick=[0, 5], full=range(6)))
def test_sparse_columns_give_the_result_of_dense_columns(tmp_path, monkeypatch, seed):
    records = rare_records(random.Random(seed), are_points=seed == 5)
    (path := tmp_path / "t.json").write_text(list(SHAPES.values())[seed % 3](records))
    flags = FLAGS[seed % len(FLAGS)]
    monkeypatch.setattr(columns, "MAX_SPARSITY", 1 if seed % 4 == 3 else columns.MAX_SPARSITY)
    sparse = outcome(path, *flags)
    assert isinstance(sparse, str) == (not flags), sparse
    monkeypatch.setattr(columns, "MAX_SPARSITY", math.inf)
    assert outcome(path, *flags) == sparse


@pytest.mark.parametrize("shape", SHAPES)
def test_larger_blocks_give_the_same_points(tmp_path, monkeypatch, shape):
    (path := tmp_path / "t.json").write_text(SHAPES[shape](rare_records(random.Random(0), are_points=False)))
    lines, problems, _ = read(path, "-keep-all")
    monkeypatch.setattr(text_input, "_CHUNK_BYTES", 500)
    monkeypatch.setattr(parsing, "_BATCH_CHARS", 500)
    monkeypatch.setattr(record_set, "_BLOCK_ROWS", 20)
    monkeypatch.setattr(record_set, "_BLOCK_COLUMNS", 5)
    found, found_problems, _ = read(path, "-keep-all")
    assert found_problems == problems
    # The order of the fields in a line depends on the blocks.
    assert [sorted(re.split("[ ,]", one)) for one in found] == [sorted(re.split("[ ,]", one)) for one in lines]


@pytest.mark.parametrize("shape", SHAPES)
def test_the_allocations_for_further_records_do_not_depend_on_the_number_of_keys(tmp_path, shape):
    def allocated_bytes(count, keys):
        records = [{"time": START_S + at // 2, "of": {f"k{at % keys}": at + 0.5}} for at in range(count)]
        (path := tmp_path / "t.json").write_text(SHAPES[shape](records))
        before = pa.default_memory_pool().total_bytes_allocated()
        assert len(read(path)[0]) == count
        return pa.default_memory_pool().total_bytes_allocated() - before

    few, many = (allocated_bytes(6_000, keys) - allocated_bytes(2_000, keys) for keys in (2, 100))
    assert many < 2 * few
