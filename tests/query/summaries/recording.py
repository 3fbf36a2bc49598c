"""The recorded demands of InfluxQL statements, and the recorded estimates of some signals.

Nodes of different versions exchange demands and combine their estimates, so neither may change by accident. After an
intended change, run ``python -m tests.query.summaries.recording``, and review the diff. To add a statement, first
append it to ``demands.txt``.
"""

import math
import random
import re
from functools import cache
from itertools import accumulate
from pathlib import Path

import msgspec
import numpy as np

from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.query import plan_by_types, qualify_sources
from dsdbd.query.logical_plan import FieldLeaf, Lit, MathCall, Op, Shape, TagLeaf
from dsdbd.query.summaries.influxql import with_demands
from dsdbd.query.summaries.points import estimate_points
from tests.query.query_engine import parse_one
from tests.query.summaries.rows import SCHEMA, SECOND, summarized

DEMANDS, ESTIMATES = Path(__file__).with_name("demands.txt"), Path(__file__).with_name("estimates.txt")
SHAPES = {
    "plain": Shape(),
    "area": Shape(area=True),
    "fall": Shape(increase="fall"),
    "reset": Shape(increase="reset"),
    "variance": Shape(variance=True),
    **{f"peaks-{size}s": Shape(peaks=True, bucket_ns=size * SECOND) for size in (2, 6, 15, 39)},
    **{f"variance-{size}s": Shape(peaks=True, variance=True, bucket_ns=size * SECOND) for size in (3, 12, 37)},
}
_COUNTS = 2, 3, 4, 5, 3, 4, 7, 6, 12, 36, 40, 75


def _text(expr):
    match expr:
        case Op(name, lhs, rhs):
            return f"({_text(lhs)} {name} {_text(rhs)})"
        case MathCall(name, arguments):
            return f"{name or '?'}({', '.join(map(_text, arguments))})"
        case FieldLeaf(name) | Lit(name):
            return str(name)
        case TagLeaf(name):
            return f"{name}::tag"
    return repr(expr)


def _settings(struct, *omitted):
    """Describe the attributes that are set."""
    found = {name: value for name, value in msgspec.structs.asdict(struct).items() if value and name not in omitted}
    found |= {name: dict(sorted(value.items())) for name, value in found.items() if isinstance(value, dict)}
    return " ".join(name if value is True else f"{name}={value}" for name, value in found.items())


def _lines(nested):
    if (demands := nested.plan.demands) is not None:
        yield _settings(demands, "requirements", "shapes")
        yield from (f"{name}: {_settings(shape)}" for name, shape in sorted(demands.shapes.items()))
        for one in demands.requirements:
            condition = "" if one.condition is None else f" {_text(one.condition)} selects {one.selected}"
            yield f"needs {one.kind} of {','.join(one.fields)} from {one.bucket_ns}ns{condition} for {one.subject}"
    for inner in nested.inner:
        yield from _lines(inner)


def demands_of(statement):
    """Return a line for the flags of the demands, for each shape, and for each requirement."""
    select = qualify_sources(parse_one(statement), "d", lambda _: "p")
    (nested,) = plan_by_types(select, {("d", "p"): {"m": SCHEMA}}, 1000).plans
    lines = "\n".join(_lines(with_demands(nested, lambda demands: demands)))
    return lines.replace(str(MIN_TIME_NS), "MIN").replace(str(MAX_TIME_NS), "MAX").splitlines()


def recorded_demands():
    blocks = (block.splitlines() for block in re.split(r"\n(?=SELECT)", DEMANDS.read_text().strip()))
    return {statement: [line.strip() for line in lines] for statement, *lines in blocks}


@cache
def signals():
    """Return the values of some short and some long summaries for each signal."""
    draw = random.Random(1).random  # Unlike NumPy's generators, it returns the same numbers in every version.

    def steps(count, low, high):
        return [low + (high - low) * draw() for _ in range(count)]

    def restarted(count):
        values, at = list(accumulate(steps(count, 1, 90), initial=500 * draw()))[1:], int(draw() * (count - 1))
        return values[: at + 1] + [value - values[at] for value in values[at + 1 :]]

    makers = {
        "noise": lambda count: steps(count, 20, 900),
        "walk": lambda count: list(accumulate(steps(count, -40, 45), initial=2000))[1:],
        "wave": lambda count: [500 + 300 * math.sin(at / 7) + one for at, one in enumerate(steps(count, 0, 30))],
        "rising": lambda count: list(accumulate(one * at + 1 for at, one in enumerate(steps(count, 0, 9)))),
        "falling": lambda count: [9000 - one for one in accumulate(steps(count, -9, 100))],
        "restarted": restarted,
        "wrapping": lambda count: [one % 200 for one in accumulate(steps(count, 1, 70))],
        "signed": lambda count: [one * (draw() < 0.8) for one in steps(count, -300, 500)],
        "negative": lambda count: [min(one, 0.0) for one in steps(count, -300, 100)],
        "crossing": lambda count: [one - 15 * count for one in accumulate(steps(count, 1, 60))],
    }
    levels = -3, -1, 0, 0, 1, 2, 7, 90
    short = {
        "codes": [[float(levels[int(one)]) for one in steps(2 + at % 7, 0, 8)] for at in range(140)],
        "doors": [[(0.3, 71.7)[int(one)] for one in steps(3 + at % 9, 0, 2)] for at in range(18)],
        "skewed": [[at * one**4 + 9 * count for at, one in enumerate(steps(count, 0, 2))] for count in range(3, 30)],
    }
    return {name: [make(count) for count in _COUNTS] for name, make in makers.items()} | short


def estimates_of(name):
    """Return a weighted sum of the estimates for each shape and variant, which any changed or moved value affects."""
    floats, found = signals()[name], {}
    integers = [[round(value) for value in one] for one in floats]
    uneven = list(
        accumulate((1, 1, 30, 2, 9, 25, 1, 3)[at * at // 3 % 8] * 10**8 for at in range(sum(map(len, floats))))
    )
    chunks = summarized(v=floats), summarized(v=integers, time_ns=uneven), summarized(v=floats, has_details=False)
    for key, shape in SHAPES.items():
        values = [next(estimate_points(one, {"v": ("v", shape)}, (0, 2**62))).fields["v"].values for one in chunks]
        found[key] = [float(one @ np.sin(np.arange(len(one)) ** 2)) for one in values]
    return found


def recorded_estimates(name):
    rows = [line.split() for line in ESTIMATES.read_text().splitlines()[1:]]
    return {shape: list(map(float, sums)) for signal, shape, *sums in rows if signal == name}


if __name__ == "__main__":
    DEMANDS.write_text("".join("\n    ".join([one, *demands_of(one)]) + "\n" for one in recorded_demands()))
    ESTIMATES.write_text(
        "signal shape floats integers-at-uneven-times floats-of-0.3.0\n"
        + "".join(
            f"{name} {shape} {' '.join(f'{one:.4f}' for one in sums)}\n"
            for name in signals()
            for shape, sums in estimates_of(name).items()
        )
    )
