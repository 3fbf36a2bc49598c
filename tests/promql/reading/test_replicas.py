"""Deduplication returns what one uninterrupted server would have stored, whichever part of the data is read."""

import random
from itertools import pairwise

import numpy as np
import pytest

from dsdbd.promql.reading import replicas as merging
from dsdbd.promql.reading.replicas import deduplicated, with_context
from dsdbd.promql.reading.runs import FoundSamples, Runs
from dsdbd.promql.reading.samples import SeriesRuns, is_stale
from dsdbd.promql.reading.selection import Selection
from tests.inputs.prometheus.requests import STALE_NAN

STALE = "stale"


def merge(stored, function="", start=-1e6, end=1e6):
    """Deduplicate {(name, le, replica): [(seconds, value)]}."""
    selection, found = Selection((), round(start * 1000), round(end * 1000), function), FoundSamples()
    read = with_context(selection)
    for key, samples in stored.items():
        labels = tuple(pair for pair in zip(("__name__", "le", "replica"), key, strict=True) if pair[1])
        if own := [(ms, value) for at, value in samples if read.min_ms <= (ms := round(at * 1000)) <= read.max_ms]:
            values = np.array([STALE_NAN if value == STALE else float(value) for _, value in own])
            time_ns = np.array([ms for ms, _ in own]) * 10**6
            found.runs.append(Runs([labels], np.array([0]), np.array([len(own)]), time_ns, values))
    result = SeriesRuns(deduplicated(found, selection, "replica").runs).joined()
    merged = {}
    for row, labels in enumerate(result.labels):
        time_ms, values = result.series(row)
        merged["".join(value for _, value in labels)] = [
            (ms / 1000, STALE if stale else value)
            for ms, value, stale in zip(time_ms.tolist(), values.tolist(), is_stale(values), strict=True)
        ]
    return merged


def one(*replicas, **options):
    return merge({("x", "", "a" * rank): samples for rank, samples in enumerate(replicas)}, **options)["x"]


def scrapes(start, end, value=lambda at: at + 1000, interval=15):
    return [(at, value(at)) for at in range(start, end, interval)]


def falls(samples):
    return sum(after < before for (_, before), (_, after) in pairwise(samples))


@pytest.mark.parametrize("interval", [1, 15, 60, 300, 600])
def test_healthy_pair_equals_its_first_replica(interval):
    choose = random.Random(interval)
    for offset in (0, 0.01, 0.45, 0.5, -0.5, *((0.9, -0.9) if interval <= 300 else ())):
        first, second = (
            [(round((n + own + choose.uniform(0, 0.02)) * interval, 3), n + own) for n in range(30)]
            for own in (0, offset)
        )
        assert one(first, second) == first


@pytest.mark.slow
@pytest.mark.parametrize("offset", range(-7, 8))
def test_each_missed_scrape_is_replaced_by_its_counterpart(offset):
    choose = random.Random(offset)
    replicas = [scrapes(0, 9000), scrapes(offset, 9000 + offset)]
    kept = [list(own) for own in replicas]
    for start in range(550, 0, -50):
        del kept[start // 50 % 2][start : start + choose.choice((1, 2, 3, 20, 45))]
    assert all(after - before <= 15 for (before, _), (after, _) in pairwise(one(*kept, function="rate")))
    merged = one(*kept)
    assert len(merged) == 600
    assert set(kept[0]) <= set(merged) <= {*kept[0], *kept[1]}
    assert all(6 < after - before < 24 for (before, _), (after, _) in pairwise(merged))


def test_history_is_followed_by_a_pair():
    merged = one(scrapes(0, 600), scrapes(303, 900), scrapes(305, 1200))
    assert merged == scrapes(0, 600) + scrapes(603, 900) + scrapes(905, 1200)


@pytest.mark.slow
@pytest.mark.parametrize("function", ["", "rate", "last_over_time"])
@pytest.mark.parametrize("lag", [0, 25, -25, 70, -70])
def test_switching_neither_invents_nor_hides_a_reset(function, lag):
    for reset in (10**6, *range(500, 1600, 13)):

        def counter(at, reset=reset):
            return at + 10_000 if at < reset else at - reset

        first, second = (
            scrapes(0, 600, counter) + scrapes(1500, 2100, counter),
            scrapes(5, 2100, lambda at: counter(at - lag)),
        )
        merged = one(first, second, function=function)
        assert falls(merged) == (reset < 2100), reset
        assert len(merged) >= 140 - (abs(lag) + 14) // 15, reset
    assert len(one(first, second, function="count_over_time")) == 140


def test_reset_between_replicas_that_do_not_overlap():
    first, restarted = scrapes(0, 600), scrapes(660, 900, lambda at: at - 650)
    assert one(first, restarted, function="rate") == first + restarted
    assert falls(one(first, scrapes(600, 900, lambda at: at + 970), function="rate")) == 0


@pytest.mark.parametrize("gauge", [lambda _: 0, lambda at: at * 7 % 11, lambda at: -at])
def test_lower_gauge_takes_over_at_once(gauge):
    assert one(scrapes(0, 600, lambda _: 20), scrapes(5, 900, gauge))[40:] == scrapes(605, 900, gauge)


@pytest.mark.parametrize("spike", [570, 585])
@pytest.mark.parametrize("later_spike", [0, 710])
def test_idle_gauge_does_not_stick(spike, later_spike):
    first, second = scrapes(0, 600, lambda at: 50 * (at == spike)), scrapes(5, 900, lambda at: 50 * (at == later_spike))
    assert one(first, second) == first + second[40:]


def test_stale_markers():
    first, ended = scrapes(0, 60), [*scrapes(0, 60), (60, STALE)]
    assert one(ended, scrapes(5, 120)) == first + scrapes(65, 120)
    assert one(scrapes(5, 120), ended) == scrapes(5, 120)
    assert one(ended, scrapes(5, 60)) == first, "the next scrape of the second replica is still to come"
    assert one(ended, [*scrapes(5, 60), (65, STALE)]) == [*first, (65, STALE)]
    assert one(ended, ended) == one(ended, scrapes(5, 30)) == one(scrapes(0, 30), ended) == ended


def test_buckets_come_from_one_complete_scrape():
    stored = {
        ("h", "1", "a"): scrapes(0, 570, lambda _: 5),
        ("h", "+Inf", "a"): scrapes(0, 600),
        ("h", "1", "b"): scrapes(5, 900, lambda _: 5),
        ("h", "+Inf", "b"): scrapes(5, 900, lambda at: at + 1000 - 30 * (at < 700)),
    }
    merged = merge(stored, "rate")
    assert [at for at, _ in merged["h1"]] == [at for at, _ in merged["h+Inf"]]
    assert falls(merged["h+Inf"]) == 0


def random_replica(choose, interval):
    samples, at, lag = [], choose.uniform(0, 500), choose.choice((0, 40, 900))
    while at < 6000:
        samples.append((round(at, 3), STALE if choose.random() < 0.03 else (at - lag) % 1700))
        at += interval * choose.uniform(0.9, 1.1) + (choose.uniform(0, 900) if choose.random() < 0.08 else 0)
    return samples


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(12))
def test_result_depends_neither_on_the_range_nor_on_other_series(seed):
    choose, function, stored = random.Random(seed), ("", "rate", "sum_over_time")[seed % 3], {}
    for name, interval in zip("pqrs", (15, 15, 60, 280), strict=True):
        for replica in "ab":
            samples = random_replica(choose, interval)
            for bound in ("1", "2") if name in "qr" else ("",):
                stored[name, bound, replica] = [sample for sample in samples if choose.random() < 0.97]
    whole, pieces = merge(stored, function), {}
    for name in "pqrs":
        for start in range(0, 6000, 300):
            alone = {key: samples for key, samples in stored.items() if key[0] == name}
            for key, samples in merge(alone, function, start, start + 299.999).items():
                pieces.setdefault(key, []).extend(samples)
    if function == "rate":  # The level of a counter is that of its first sample in the range.
        pieces, whole = ({key: [at for at, _ in own] for key, own in found.items()} for found in (pieces, whole))
    assert pieces == whole


@pytest.mark.slow
@pytest.mark.parametrize("function", ["", "rate"])
def test_shortcut_for_healthy_groups_equals_the_plain_path(function, monkeypatch):
    choose, stored, masks, are_healthy = random.Random(function), {}, [], merging._are_healthy
    for name in range(1500):
        interval, jitter, count = choose.choice((1, 15, 300)), choose.choice((0, 0.02, 0.3)), choose.choice((1, 2, 9))
        for replica in "abc"[: choose.randint(1, 3)]:
            offset = choose.uniform(0, 1.3)
            times = [(n + offset + choose.uniform(0, jitter)) * interval for n in range(count)]
            for bound in ("1", "2") if name % 2 else ("",):
                samples = [(at, STALE if choose.random() < 0.01 else at) for at in times if choose.random() < 0.97]
                stored[f"{name}_", bound, replica] = samples
    expected = merge(stored, function, 2, 2000)

    def without_shortcut(*arguments):
        masks.append(are_healthy(*arguments))
        return np.zeros_like(masks[0])

    monkeypatch.setattr(merging, "_are_healthy", without_shortcut)
    monkeypatch.setattr(merging, "_BLOCK_SAMPLES", 500)
    assert merge(stored, function, 2, 2000) == expected
    assert 0.2 < masks[0].mean() < 0.8
