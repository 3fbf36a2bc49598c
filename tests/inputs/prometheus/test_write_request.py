from __future__ import annotations

import math
import random
import struct
from collections.abc import Callable

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dsdbd.errors import BodyTooLarge, RequestError
from dsdbd.inputs.prometheus.known_series import KnownSeries
from dsdbd.inputs.prometheus.samples import RemoteWrite
from dsdbd.inputs.prometheus.write_request import RemoteWriteReader
from dsdbd.model.histograms.messages import Request2
from dsdbd.model.samples import Samples, Target
from tests.inputs.prometheus.requests import STALE_NAN, TIME_MS, captured, read, request_1, request_2, rows, series

UP = {"__name__": "up", "job": "node"}
HUGE = {"positive_spans": [{"length": 50_000}], "positive_deltas": [0] * 50_000}
KEY = "up,__name__=up,job=node"
NONFINITE = f"{KEY} __nonfinite__value"
QUIET_STALE_NAN = struct.unpack(">d", bytes.fromhex("7ff8000000000002"))[0]
"""An ordinary NaN that differs from a stale marker in one bit."""


def test_captured_request_yields_one_measurement_per_metric() -> None:
    parsed = RemoteWriteReader().read(captured("prometheus-write.b64"))
    common = "instance=127.0.91.1:9100,job=node,monitor=lab"
    network = "node_network_receive_bytes_total"
    assert [row for row in rows(parsed) if not row[0].startswith("scrape_")] == [
        (f"node_load1,__name__=node_load1,{common}", TIME_MS, 0.55),
        (f"{network},__name__={network},device=eth0,{common}", TIME_MS, 123456789.0),
        (f"{network},__name__={network},device=lo,{common}", TIME_MS, 4096.0),
        (f"up,__name__=up,{common}", TIME_MS, 1.0),
    ]
    ended = RemoteWriteReader().read(captured("prometheus-ended.b64"))
    found = [(name.partition(" ")[2], value) for name, _, value in rows(ended) if not name.startswith("scrape_")]
    assert found == [("__stale__", 1.0)] * 3 + [("", 0.0)]
    assert (ended.samples, ended.error_count) == (ended.rows, 0)


@pytest.mark.parametrize("version", [1, 2])
@pytest.mark.parametrize(
    ("labels", "samples", "stored"),
    [
        (UP, [(TIME_MS, 1.0)], [(KEY, TIME_MS, 1.0)]),
        (UP, [(TIME_MS, 0.0)], [(KEY, TIME_MS, 0.0)]),
        (UP, [(TIME_MS, -0.0), (TIME_MS + 1, 0.0)], [(KEY, TIME_MS, 0.0), (KEY, TIME_MS + 1, 0.0)]),
        (UP, [(0, 1.0), (-5, 2.0)], [(KEY, -5, 2.0), (KEY, 0, 1.0)]),
        (
            UP,
            [(1, math.nan), (2, math.inf), (3, 3.0), (4, -math.inf), (5, STALE_NAN), (6, QUIET_STALE_NAN)],
            [
                (KEY, 3, 3.0),
                *[(NONFINITE, time, code) for time, code in [(1, 0), (2, 1), (4, -1), (6, 0)]],
                (f"{KEY} __stale__", 5, 1.0),
            ],
        ),
        (UP, [(1, STALE_NAN)], [(f"{KEY} __stale__", 1, 1.0)]),
        (UP, [], []),
        ({"a": "b"}, [(TIME_MS, 0.0)], [("prom_metric_not_specified,a=b", TIME_MS, 0.0)]),
        ({"job": "node"}, [(TIME_MS, 1.0)], [("prom_metric_not_specified,job=node", TIME_MS, 1.0)]),
        (
            {"__name__": "a:b", "path": "C:\\", "text": "x, y=z\n", "empty": ""},
            [(TIME_MS, 1.0)],
            [("a:b,__name__=a:b,path=C:\\\ufdd0,text=x\\,\\ y\\=z\ufdd0n", TIME_MS, 1.0)],
        ),
    ],
)
def test_samples(version: int, labels: dict, samples: list, stored: list) -> None:
    reader = RemoteWriteReader()
    for _ in range(2):  # on the second pass, the series is cached
        parsed = read(version, series(labels, *samples), reader=reader)
        assert rows(parsed) == stored
        assert (parsed.rows, parsed.samples) == (len(stored), len(stored))
        assert (parsed.error_count, parsed.conflict_count) == (0, 0)


@pytest.mark.slow
@pytest.mark.parametrize("version", [1, 2])
@pytest.mark.parametrize(
    ("bad", "reason"),
    [
        (series({**UP, "time": "x"}, (TIME_MS, 1.0)), 'input tag "time" on measurement "up" is invalid'),
        (series({**UP, "a": "x" * 70_000}, (TIME_MS, 1.0)), "65535 bytes"),
        (series(UP, (2**62, 1.0)), "time outside range"),
        (series(UP, histograms=[{"timestamp": 2**62}]), "time outside range"),
        (series(UP, histograms=[{"schema": 99, "count_int": 1}]), "its schema is 99"),
        pytest.param(series(UP, histograms=[HUGE]), "the limit is 65536", id="huge"),
    ],
)
def test_one_bad_series_does_not_lose_the_others(version: int, bad: bytes, reason: str) -> None:
    good = series({"__name__": "b"}, (TIME_MS, 2.0))
    parsed = read(version, good, bad, series({"__name__": "c"}, (TIME_MS, 3.0)))
    assert [value for _, _, value in rows(parsed)] == [2.0, 3.0]
    assert (parsed.error_count, parsed.samples, parsed.histograms) == (1, 2, 0)
    assert reason in parsed.errors[0].reason


def test_missing_symbol_rejects_only_its_series() -> None:
    request = Request2.FromString(request_2(series(UP, (TIME_MS, 1.0))))
    request.timeseries.add(labels_refs=[1, 99], samples=[{"value": 1}])
    parsed = RemoteWriteReader().read(request.SerializeToString(), 2)
    assert (parsed.rows, parsed.error_count) == (1, 1)


@pytest.mark.parametrize("version", [1, 2])
def test_invalid_protobuf_is_rejected(version: int) -> None:
    with pytest.raises(RequestError, match="not a valid protobuf"):
        RemoteWriteReader().read(b"\x0a\xff\xff\xff\xff\xff", version)


@pytest.mark.slow
def test_small_request_cannot_allocate_excessive_memory() -> None:
    """In Remote Write 2.0, a short series can reference long labels."""
    long = [b"x%05d" % number + b"y" * 60_000 for number in range(2)]
    refs = [{"labels_refs": [1, 2 + number % 2, 4 + number, 1], "samples": [{"value": 1}]} for number in range(2_000)]
    symbols = [b"", b"n", *long, *(b"%d" % number for number in range(2_000))]
    with pytest.raises(BodyTooLarge, match="in several requests"):
        RemoteWriteReader().read(Request2(symbols=symbols, timeseries=refs).SerializeToString(), 2)


def test_label_cache_is_bounded_and_retains_recently_used_series() -> None:
    known = KnownSeries(max_bytes=100_000)
    up = Target("up", b"up,__name__=up")
    for number in range(5_000):
        known.add(number, Target("m", b"m,__name__=m,n=%d" % number))
        if known.find("up") is None:
            assert number == 0
            known.add("up", up)
    assert len(known.recent) < 200
    assert known.find("up") is up


names = st.sampled_from(["__name__", "a", "b", "time", "", "é"])
labels = st.dictionaries(names, st.text(max_size=5), max_size=4)
times = st.one_of(st.integers(TIME_MS, TIME_MS + 5), st.integers(-(2**63), 2**63 - 1))
values = st.one_of(st.just(0.0), st.floats())
requests = st.lists(st.tuples(labels, st.lists(st.tuples(times, values), max_size=3)), max_size=6)


@pytest.mark.slow
@given(requests, requests)
def test_cached_series_and_both_versions_yield_same_points(first: list, second: list) -> None:
    readers = [RemoteWriteReader(), RemoteWriteReader(), RemoteWriteReader(is_compiled=False)]
    for request in (first, second):
        encoded = [series(labels, *samples) for labels, samples in request]
        wanted = read(1, *encoded, reader=RemoteWriteReader(is_compiled=False))
        for reader, version in zip(readers, (1, 2, 1), strict=True):
            assert answer(read(version, *encoded, reader=reader)) == answer(wanted)
        assert wanted.rows == len(rows(wanted)) <= sum(len(samples) for _, samples in request)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(4))
def test_compiled_parser_matches_python_parser_for_markers(seed: int) -> None:
    choose = random.Random(seed)
    numbers = [0.0, 1.5, math.nan, -math.nan, math.inf, -math.inf, STALE_NAN, QUIET_STALE_NAN]
    histograms = [{"count_int": 1, "zero_count_int": 1}, {"sum": STALE_NAN}, {"schema": -53, "custom_values": [1]}]
    compiled, reference = RemoteWriteReader(), RemoteWriteReader(is_compiled=False)
    for _ in range(40):
        sent = [
            series(
                {"__name__": choose.choice(["a", "b", "#c"]), "job": choose.choice(["x", "y\\"])},
                *[(choose.randrange(3), choose.choice(numbers)) for _ in range(choose.randrange(4))],
                histograms=choose.sample(histograms, choose.random() < 0.1),
            )
            for _ in range(choose.randrange(8))
        ]
        wanted = answer(read(1, *sent, reader=reference))
        assert answer(read(1, *sent, reader=compiled)) == answer(read(2, *sent)) == wanted


@pytest.mark.slow
@pytest.mark.parametrize("cache_bytes", [0, 30_000, 300_000, 30_000_000])
def test_compiled_parser_matches_python_parser_while_its_cache_is_replaced(cache_bytes: int) -> None:
    choose = random.Random(cache_bytes)
    lengths = [*range(1, 70), 600, 40_000]
    labels = [{"__name__": f"m{at % 7}", "a": f"{at}".rjust(choose.choice(lengths), "x")} for at in range(400)]
    compiled, reference = RemoteWriteReader(cache_bytes), RemoteWriteReader(is_compiled=False)
    for count in (1, 63, 64, 65, 300, 300, 128, 300):
        sent = [series(one, (at, choose.random())) for at, one in enumerate(choose.choices(labels, k=count))]
        assert answer(read(1, *sent, reader=compiled)) == answer(read(1, *sent, reader=reference))


@given(st.integers(0, 2**32), st.integers(1, 8))
def test_corrupt_bodies_are_parsed_or_rejected(seed: int, changes: int) -> None:
    choose = random.Random(seed)
    reader, reference = RemoteWriteReader(), RemoteWriteReader(is_compiled=False)
    good = [series({**UP, "n": str(number)}, (TIME_MS, float(number))) for number in range(4)]
    read(1, *good, reader=reader)
    wanted = outcome(reference.read, body := damaged(request_1(*good), choose, changes))
    assert outcome(reader.read, body) == wanted
    outcome(lambda body: reader.read(body, 2), damaged(request_2(*good), choose, changes))


def damaged(body: bytes, choose: random.Random, changes: int) -> bytes:
    found = bytearray(body)
    for _ in range(changes):
        found[choose.randrange(len(found))] = choose.randrange(256)
    return bytes(found)


def outcome(read: Callable[[bytes], RemoteWrite], body: bytes) -> object:
    """Return the parsed contents of ``body``, or the error message if it is rejected."""
    try:
        parsed = read(body)
    except RequestError as error:
        return error.message
    # The markers of a histogram are further fields of one of its points.
    assert len(rows(parsed)) - 2 * parsed.histograms <= parsed.rows <= min(len(rows(parsed)), len(body))
    return answer(parsed)


def answer(parsed: RemoteWrite) -> tuple[object, ...]:
    """Return the parts of a parsed request that the tests compare."""
    assert isinstance(parsed.points, Samples)
    assert set(parsed.points.field_of.tolist()) == set(range(len(parsed.points.fields)))
    assert set(parsed.points.key_of.tolist()) == set(range(len(parsed.points.keys)))
    about = parsed.errors, parsed.rows, parsed.error_count, parsed.conflict_count, parsed.samples, parsed.histograms
    return rows(parsed), about


@pytest.mark.slow
@pytest.mark.parametrize("cache_bytes", [4_000, 1 << 20])
def test_a_partly_repeated_order_of_series_is_parsed_as_in_python(cache_bytes: int) -> None:
    """Some label sets extend the label set that the compiled parser expects next, or are a prefix of it."""
    chance, reader, plain = random.Random(1), RemoteWriteReader(cache_bytes), RemoteWriteReader(is_compiled=False)
    for turn in range(60):
        sent = []
        for number in range(chance.choice([4, 80])):
            labels = {"__name__": f"m{number % 3}", "n": str(number)}
            one = series(chance.choice([*[labels] * 8, labels | {"z": "1"}, {"__name__": "m1"}]), (turn, number))
            sent.append(one + chance.choice([*[b""] * 20, series({"y": "after the sample"}), b"\x0a"]))
        if turn % 5 == 4:
            chance.shuffle(sent)
        found, expected = reader.read(request_1(*sent)), plain.read(request_1(*sent))
        assert (rows(found), found.error_count) == (rows(expected), expected.error_count)
