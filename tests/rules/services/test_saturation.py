"""`dsdb status` suggests more processes only if they would help."""

import os

import pytest

from dsdbd.services.saturation import Sample, Saturation, idle_s, suggested_count


def samples(loop=0.95, process=1.0, idle=7.0, periods=3):
    return [Sample(at, at * loop, at * process, at * idle) for at in range(0, 10 * periods + 1, 10)]


@pytest.mark.parametrize(
    ("found", "count", "cpus", "budget_mib", "expected"),
    [
        pytest.param(samples(), 1, 8, 16384, 8, id="saturated"),
        pytest.param(samples(), 1, 8, 3072, 3, id="little memory"),
        pytest.param(samples(), 1, 8, 256, 0, id="no memory"),
        pytest.param(samples(), 1, 1, 16384, 0, id="quota"),
        pytest.param(samples(idle=0.2), 1, 8, 16384, 0, id="busy host"),
        pytest.param(samples(loop=0.2), 1, 8, 16384, 0, id="busy threads"),
        pytest.param(samples(periods=2), 1, 8, 16384, 0, id="too early"),
        pytest.param([*samples(periods=2), Sample(30, 20, 21, 210)], 1, 8, 16384, 0, id="burst"),
        pytest.param(samples(idle=6), 2, 8, 16384, 8, id="too few processes"),
        pytest.param(samples(), 8, 8, 16384, 0, id="idle siblings"),
    ],
)
def test_suggested_count(found, count, cpus, budget_mib, expected):
    assert suggested_count(found, count, cpus, budget_mib << 20) == expected


def test_only_usable_cores_count_as_idle(tmp_path):
    ticks, stat = os.sysconf("SC_CLK_TCK"), tmp_path / "stat"
    stat.write_text("".join(f"cpu{one} 1 1 1 {ticks} {ticks}\n" for one in ("", min(os.sched_getaffinity(0)), 99999)))
    assert idle_s(stat) == 2


def test_suggestion_is_a_notice_that_expires(cluster):
    (node,) = cluster.grow(1)
    began_s = cluster.now_s - 620

    def saturate(services):
        saturation = Saturation(services.node)
        for sample in samples():
            saturation.record(sample._replace(at_s=began_s + sample.at_s), 2)

    node.call(saturate)
    status = node.status()
    assert status["status"] == "pass"
    assert "set processes = 2" in status["notices"][0]
    cluster.advance(11)
    assert node.status()["notices"] == []
