"""A condition that is bound to a shape is split by time exactly as ``split_by_time`` would split it."""

from zoneinfo import ZoneInfo

import pytest

from dsdbd.influxql.condition_shape import ConditionShape, UnsupportedShape
from dsdbd.influxql.parser.statements import parse
from dsdbd.influxql.unquoted_dates import EARLY_NS
from dsdbd.influxql.where import split_by_time
from dsdbd.model.timestamps import MAX_TIME_NS

NOW, ZONE = 17 * 10**17, ZoneInfo("Asia/Kolkata")


def select(condition):
    return parse(f"SELECT v FROM m {condition and 'WHERE'} {condition}")[0]


@pytest.mark.parametrize(
    "template",
    [
        "",
        "time > now() - {n}h",
        "time >= '2024-01-0{n}' AND time < now()",
        "time <= now() + {n}h AND time > '2024-01-0{n}'",
        "host = '{n}' AND time < now() AND v > {n}.5",
        "(host =~ /{n}/ OR v != {n} AND w <= 1) AND (time > now())",
    ],
)
def test_other_constants_give_the_plain_result(template):
    shape, other = ConditionShape(select(template.format(n=1)), ZONE), select(template.format(n=2))
    assert (shape.bind(other, NOW),) == split_by_time(other.condition, NOW, ZONE)


@pytest.mark.parametrize(
    "condition",
    [
        "true",
        "time = now()",
        "time > now() AND time >= now()",
        "time < now() AND time <= now()",
        "time > now() OR v > 1",
        "v > 1 OR (time > now() AND v > 1)",
        "now() > time",
        "1 < 2",
        "v > w",
        "v + 1",
        "(" * 20 + "v > 1" + ")" * 20,
    ],
)
def test_other_conditions_have_no_shape(condition):
    with pytest.raises(UnsupportedShape):
        ConditionShape(select(condition), None)


@pytest.mark.parametrize(
    "other",
    [
        "",
        "v > 1",
        "time >= now() AND v > 1",
        "time > now() OR v > 1",
        "w > now() AND v > 1",
        "time > now() AND time > 1",
        "time > now() AND v > now()",
        "time > 'noon' AND v > 1",
        f"time > {EARLY_NS - 1} AND v > 1",
        f"time > {MAX_TIME_NS} AND v > 1",
    ],
)
def test_another_shape_or_a_doubtful_time_is_not_bound(other):
    shape = ConditionShape(select("time > now() AND v > 1"), None)
    assert shape.bind(select(f"time > {EARLY_NS} AND v > 2"), NOW).times.min_ns == EARLY_NS + 1
    assert shape.bind(select(other), NOW) is None
