"""The compiled and vectorized operations on native histograms agree with the plain ones."""

import base64
import math
import random
from dataclasses import replace

import numpy as np
import pyarrow as pa
import pytest

from dsdbd.model.histograms.classic import classic_samples
from dsdbd.model.histograms.packing import pack, unpack
from dsdbd.promql import kernel
from dsdbd.promql.errors import EvaluationError
from dsdbd.promql.histograms import arithmetic, estimates
from dsdbd.promql.histograms.cumulative import cumulative
from dsdbd.promql.histograms.decoding import Packed, decode
from dsdbd.promql.histograms.table import HEAD, Table
from tests.helpers.examples import by_profile
from tests.helpers.tools import NOT_COMPILED
from tests.reference.promql.histograms import Histogram, random_series

pytestmark = pytest.mark.slow

needs_extension = pytest.mark.skipif(not kernel.IS_COMPILED, reason=NOT_COMPILED)


def stored(seed):
    extreme = Histogram(4, positive={-1074: 1, 1024: 1, 1025: 1}, negative={1025: 1})
    histograms = [*random_series(random.Random(seed), 200), extreme, Histogram(), Histogram(3, math.nan, 8, {5: 1})]
    return [pack(replace(one, hint=at % 4).message()) for at, one in enumerate(histograms)]


def decoded(texts):
    table = Table()
    return table, decode(table, Packed.of(pa.array(texts)))


def described(table, rows):
    heads, keys, counts = table.take(rows)
    layouts = [table.layouts[number] for number in heads["layout"]]
    return repr((heads[["count", "sum", "size", "is_gauge"]].tolist(), layouts, keys.tolist(), counts.tolist()))


@needs_extension
@pytest.mark.parametrize("seed", range(3))
def test_compiled_operations(monkeypatch, seed):
    def results():
        table, rows = decoded(stored(seed))
        sums = arithmetic.sums(table, rows[:200], np.tile([1, 2, 7], 20), np.tile([1, -1, 0.5, 1], 50))
        resets = arithmetic.are_resets(table, rows[:-1], rows[1:])
        assert 10 < resets.sum() < 60
        return described(table, rows), described(table, sums.rows), sums.exists.tolist(), resets.tolist()

    assert kernel.compiled.decode_histograms(*Packed.of(pa.array(stored(seed))), HEAD) is not None
    compiled = results()
    monkeypatch.setattr(kernel, "IS_COMPILED", False)
    assert results() == compiled


@pytest.mark.parametrize("seed", range(3))
def test_cumulative_counts_are_the_classic_buckets(seed):
    texts = stored(seed)
    found = [{} for _ in texts]
    for bound, rows, counts in cumulative(*decoded(texts), lambda _: None):
        for row, count in zip(rows, counts, strict=True):
            found[row][bound] = count
    assert found == [{float(one.bound): one.value for one in classic_samples(unpack(text))[2:-1]} for text in texts]


def test_damaged_strings_are_decoded_or_rejected():
    choose, texts, outcomes = random.Random(0), stored(0), set()
    for _ in range(by_profile(quick=1_000, full=30_000)):
        data = bytearray(base64.b64decode(choose.choice(texts)))
        at = choose.randrange(len(data))
        data[at : at + choose.choice((0, 1, 1, 99))] = choose.randbytes(choose.randint(0, 2))
        try:
            table, rows = decoded([base64.b64encode(data).decode()[: choose.choice((None,) * 9 + (-1,))], texts[0]])
        except EvaluationError:
            outcomes.add("rejected")
            continue
        assert (np.diff(table.take(rows[:1]).keys) > 0).all()
        with np.errstate(all="ignore"):
            arithmetic.sums(table, rows, np.array([2]))
            arithmetic.are_resets(table, rows, rows[::-1].copy())
            estimates.estimate(table, rows, estimates.quantile, np.full(2, 0.9))
        outcomes.add("decoded")
    assert outcomes == {"decoded", "rejected"}
