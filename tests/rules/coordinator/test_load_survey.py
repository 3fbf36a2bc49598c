"""The sampled load of a tag value is close to its exact load."""

import random

import pytest

from dsdbd.coordinator.reads.local import load_survey


@pytest.mark.slow
@pytest.mark.parametrize("is_sampled", [False, True])
@pytest.mark.parametrize("has_stray_points", [False, True])
def test_share_of_a_busy_host(cluster, monkeypatch, is_sampled, has_stray_points):
    for name, value in {"_MAX_MEASUREMENTS": 10, "_MAX_ROWS": 2_000, "MAX_SAMPLED_SERIES": 300}.items():
        monkeypatch.setattr(load_survey, name, value if is_sampled else 10**6)
    (node,) = cluster.grow(1)
    node.rows("CREATE DATABASE d")
    rng = random.Random(1)
    keys = [f"m{name},host={'busy' if rng.random() < 0.4 else n},n={n}" for name in range(20) for n in range(50)]
    lines = [f"{key} a=1,b=2 {time_ns}" for key in keys for time_ns in range(20)]
    # The latest time range then has only one row, which says nothing about the other series.
    lines += [f"m{name},host=ahead a=1,b=2 1000000" for name in range(20) if has_stray_points]
    assert node.write("\n".join(lines), db="d").status == 204

    def survey(services):
        shards = services.reader.cluster.shards.choose("d", "autogen", (0, 1))
        return load_survey.survey(shards.readers.open(), 10**18, lambda: None)

    found, busy = node.call(survey), sum("busy" in line for line in lines)
    assert found.tags["host"].values["busy"] / found.total == pytest.approx(
        busy / len(lines), rel=0.2 * is_sampled + 1e-9
    )
    assert found.total == pytest.approx(2 * len(lines), rel=0.2 * is_sampled + 1e-9)
