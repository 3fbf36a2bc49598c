"""The compiled remote write reader agrees with the Python reader, and has no memory errors."""

from __future__ import annotations

import random
import shutil
from pathlib import Path

import pytest

from tests.helpers.examples import by_profile
from tests.inputs.prometheus import fuzz
from tests.inputs.prometheus.requests import STALE_NAN, request_1, request_2, series

compiled = pytest.importorskip("dsdbd.inputs.prometheus.compiled", reason="the extension is not compiled")


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(by_profile(quick=1, full=2)))
def test_both_readers_agree(seed: int) -> None:
    fuzz.compare(seed, 300)


@pytest.mark.parametrize("version", [1, 2])
def test_valid_series_are_not_left_to_python(version: int) -> None:
    choose = random.Random(version)
    histograms = [{"sum": STALE_NAN}, *(fuzz.valid_histogram(choose) for _ in range(199))]
    sent = [series({"__name__": "m", "n": "x" * at}, (9, 1.0), histograms=[one]) for at, one in enumerate(histograms)]
    body = (request_1 if version == 1 else request_2)(*sent)
    values, _, others = compiled.RequestReader(1 << 20).read(body, version, True)
    assert (values.points.rows, others) == (800, [])


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("g++"), reason="g++ is not installed")
def test_sanitizers_find_no_errors(tmp_path: Path) -> None:
    assert fuzz.run_sanitized(tmp_path, seed=1, count=500) > 1_000
