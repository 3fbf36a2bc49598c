"""Derivative-free minimisation with the Nelder-Mead simplex method (1965).

The implementation follows InfluxDB 1.x (which is based on M. F. Hutt's) step for step, because the result depends on
where the search stops.
"""

from __future__ import annotations

import math
import sys
from collections.abc import Callable, Iterable
from functools import reduce
from operator import add

MAX_STEPS = 1000
_UNBOUNDED = math.nan
"""The bound to pass to the objective function if it must not stop its evaluation early.

It is NaN, so no value reaches it, not even infinity.
"""
Function = Callable[[list[float], float], float]


def minimise(
    function: Function, start: list[float], epsilon: float, most_steps: int = MAX_STEPS
) -> tuple[float, list[float]]:
    """Search for a minimum near ``start``, and return the function value and the point.

    The search stops when the standard deviation of the values at the simplex vertices falls below ``epsilon``, or after
    ``most_steps`` steps.

    ``function`` receives a point and a bound, and must not return NaN. It may modify the point in place, in which case
    the modified point is treated as the evaluated point. Once its value reaches the bound, it may return any value at
    or above the bound, and the point is discarded. Exceptions abort the search.
    """
    size = len(start)
    root = math.sqrt(size + 1)
    near = (root - 1 + size) / (size * math.sqrt(2))
    far = (root - 1) / (size * math.sqrt(2))
    vertices = [list(start)]
    vertices += [[(near if one == place else far) + start[place] for place in range(size)] for one in range(size)]
    values = [function(vertex, _UNBOUNDED) for vertex in vertices]
    for _ in range(most_steps):
        _step(function, vertices, values)
        spread = 0.0
        mean = _sequential_sum(values) / (size + 1)
        for value in values:
            distance = value - mean
            spread += distance * distance / size
        if math.sqrt(spread) < epsilon:
            break
    best_index = values.index(min(values))
    best = list(vertices[best_index])
    return function(vertices[best_index], _UNBOUNDED), best


def _sequential_sum(numbers: Iterable[float]) -> float:
    """Sum floats with rounding after each addition. Since Python 3.12, ``sum`` rounds differently."""
    return sum(numbers, 0.0) if sys.version_info < (3, 12) else reduce(add, numbers, 0.0)


def _step(function: Function, vertices: list[list[float]], values: list[float]) -> None:
    """Reflect, expand or contract the worst vertex, or shrink the simplex toward the best vertex."""
    size = len(vertices) - 1
    low, high = min(values), max(values)
    best_index, worst = values.index(low), values.index(high)
    second = values.index(max([value for value in values if value < high], default=low))
    others = vertices[:worst] + vertices[worst + 1 :]
    middle = [_sequential_sum(column) / size for column in zip(*others, strict=True)]
    reflected = [m + (m - w) for m, w in zip(middle, vertices[worst], strict=True)]
    value = function(reflected, high)
    if low <= value < values[second]:
        vertices[worst], values[worst] = list(reflected), value
    if value < low:
        stretched = [m + 2.0 * (r - m) for m, r in zip(middle, reflected, strict=True)]
        further = function(stretched, value)
        if further < value:
            vertices[worst], values[worst] = stretched, further
        else:
            vertices[worst], values[worst] = list(reflected), value
    # If all vertices have equal values, the second-worst vertex is also the worst and has already moved.
    if value < values[second]:
        return
    if value < values[worst]:
        closer = [m + 0.5 * (r - m) for m, r in zip(middle, reflected, strict=True)]
    else:
        closer = [m - 0.5 * (m - w) for m, w in zip(middle, vertices[worst], strict=True)]
    contracted = function(closer, values[worst])
    if contracted < values[worst]:
        vertices[worst], values[worst] = closer, contracted
    else:
        _shrink(function, vertices, values, (best_index, worst, second))


def _shrink(function: Function, vertices: list[list[float]], values: list[float], places: tuple[int, int, int]) -> None:
    """Move all vertices halfway toward the best vertex, and re-evaluate only the two worst."""
    best_index, worst, second = places
    best = vertices[best_index]
    for vertex, other in enumerate(vertices):
        if vertex != best_index:
            vertices[vertex] = [b + (o - b) / 2.0 for b, o in zip(best, other, strict=True)]
    values[worst] = function(vertices[worst], _UNBOUNDED)
    values[second] = function(vertices[second], _UNBOUNDED)
