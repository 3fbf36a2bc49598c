"""Decoding histograms together gives the same buckets and errors as decoding them one by one."""

import base64
import random

import pytest

from dsdbd.model.histograms import messages
from dsdbd.model.histograms.classic import classic_samples
from dsdbd.model.histograms.packing import BadHistogram, unpack
from dsdbd.query.histograms.decoding import BadRow, by_layout, decode
from tests.helpers.examples import by_profile
from tests.helpers.histograms import random_histogram, random_layout

pytestmark = pytest.mark.slow


def expected(text):
    return repr([(bound, value) for _, bound, value in classic_samples(unpack(text))[2:-1]])


def decoded(texts):
    rows = [
        (row, repr(list(zip(one.bounds, counts, strict=True))))
        for one in decode(texts)
        for row, counts in zip(one.rows.tolist(), one.counts.tolist(), strict=True)
    ]
    return [buckets for _, buckets in sorted(rows)]


def test_valid_histograms():
    choose, texts = random.Random(1), []
    for _ in range(300):
        layout, unit = random_layout(choose), choose.choice((1, 1, 0.1, 0.5, 2**52 + 1))
        if layout["schema"] == 0:
            layout["positive_spans"][0]["offset"] += choose.choice((0, 1023, -1075))
        histograms = [messages.Histogram(**random_histogram(choose, layout, unit)) for _ in range(10)]
        texts += [base64.b64encode(one.SerializeToString()).decode() for one in histograms]
    assert decoded(texts) == list(map(expected, texts))
    assert by_layout is None or len(list(decode(texts))) < 0.7 * len(texts)


def test_damaged_histograms():
    choose = random.Random(2)
    for _ in range(by_profile(quick=400, full=3000)):
        fields = random_histogram(choose, random_layout(choose), choose.choice((1, 0.5)))
        data = bytearray(messages.Histogram(**fields).SerializeToString())
        data[choose.randrange(len(data))] ^= 1 << choose.randrange(8)
        texts = [base64.b64encode(data).decode()] * 4
        try:
            buckets = expected(texts[0])
        except BadHistogram:
            with pytest.raises(BadRow):
                decoded(texts)
        else:
            assert decoded(texts) == [buckets] * 4
