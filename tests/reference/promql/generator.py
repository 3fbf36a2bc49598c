"""Generates random PromQL expressions over ``dataset`` that must have equal results in Prometheus 2.42 and DSDB.

Rounding errors differ between implementations, and an operation such as ``floor``, ``==`` or ``1 / x`` can magnify them
without bound. Such operations get only *exact* operands, which are computed without rounding.

Each change between Prometheus 2.42 and 3 has one rule, marked "Version rule" below or described in ``dataset``. Text
between « and » is sent only to Prometheus.
"""

from __future__ import annotations

import random
import re
from collections.abc import Callable
from dataclasses import dataclass

from tests.reference.promql.dataset import END_S, START_S

AGGREGATIONS = ("sum", "min", "max", "count", "group")
COMPARISONS = ("==", "!=", "<", "<=", ">", ">=")
EXACT_FUNCTIONS = ("abs", "ceil", "floor", "round", "sgn", "sort", "sort_desc")
ROUNDING_FUNCTIONS = (
    *("sqrt", "exp", "ln", "log2", "log10", "deg", "rad", "sin", "cos", "tan", "asin", "acos", "atan"),
    *("sinh", "cosh", "tanh", "asinh", "acosh", "atanh"),
)
DATE_FUNCTIONS = ("minute", "hour", "day_of_week", "day_of_month", "day_of_year", "days_in_month", "month", "year")
STABLE_WINDOW_FUNCTIONS = tuple(f"{name}_over_time" for name in ("sum", "min", "max", "last", "count", "present"))
EXACT_WINDOW_FUNCTIONS = ("changes", "resets", "idelta", "absent_over_time")
ROUNDING_WINDOW_FUNCTIONS = ("avg_over_time", "stddev_over_time", "stdvar_over_time", "delta", "irate", "deriv")
_MATCHERS = (
    *('host="a"', 'host!="b"', 'host=~"a|c"', 'host=~"[b-d]"', 'host!~"a.*"', 'zone="east"', 'zone=""', 'zone!=""'),
    *('zone=~"w.+|"', 'disk="x"', 'disk!="z"', 'disk=~".*"', 'disk!~"x|y"', 'missing!="1"', 'host=~"(?i)B"'),
)


@dataclass(frozen=True)
class Expression:
    """An expression and its direct subexpressions."""

    text: str
    parts: tuple[Expression, ...] = ()

    @property
    def for_dsdb(self) -> str:
        text = self.text
        while "«" in text:
            text = re.sub("«[^«»]*»", "", text)
        return text

    @property
    def for_prometheus(self) -> str:
        return re.sub("[«»]", "", self.text)


def _compose(template: str, *parts: Expression) -> Expression:
    """Replace #0, #1 and #2 with the parts."""
    return Expression(re.sub(r"#(\d)", lambda found: parts[int(found[1])].text, template), parts)


class Generator:
    """Each method with the parameters ``depth`` and ``exact`` returns a random expression of one form."""

    def __init__(self, choose: random.Random) -> None:
        self.choose = choose

    def one_of(self, *options: object) -> str:
        return str(self.choose.choice(options))

    def expression(self) -> Expression:
        depth, kind = self.choose.randint(1, 3), self.choose.random()
        if kind < 0.05:
            return self.scalar(depth)
        return self.window(depth, exact=False) if kind < 0.1 else self.vector(depth, exact=kind < 0.45)

    def vector(self, depth: int, exact: bool) -> Expression:
        if depth <= 0:
            return Expression(self.series() + self.modifiers())
        forms: list[Callable[[int, bool], Expression]] = [
            *(self.aggregation, self.arithmetic, self.window_function, self.function) * 2,
            *(self.comparison, self.set_operation, self.ranking, self.relabeling, self.conversion),
        ]
        if not exact:
            forms += [self.rate, self.rate, self.histogram, self.statistic, self.division, self.rounding_function] * 2
        return self.choose.choice(forms)(depth - 1, exact)

    def operand(self, depth: int, exact: bool) -> Expression:
        return self.vector(self.choose.choice((depth, depth, 0)), exact)

    def unsigned_zero(self, depth: int) -> Expression:
        """Return an exact operand without -0. The sign of ``min(0, -0)`` or ``sum(-0)`` is not specified."""
        return _compose("(#0 + 0)", self.operand(depth, exact=True))

    def series(self, metric: str = "") -> str:
        matchers = self.choose.sample(_MATCHERS, self.choose.choice((0, 0, 1, 1, 2)))
        metric = metric or self.one_of(*("level", "state", "odd", "ops_total") * 6, "owner", "nothing", "")
        if not metric:
            matchers.append(self.one_of('__name__=~"level|owner"', '__name__=~"o.*r|state"', 'team=~".+"'))
        return metric + ("{" + ", ".join(matchers) + "}" if matchers else "")

    def modifiers(self, *, at: bool = True) -> str:
        text = ""
        if at and self.choose.random() < 0.12:
            text += " @ " + self.one_of("start()", "end()", self.choose.randint(START_S, END_S))
        if self.choose.random() < 0.2:
            text += " offset " + self.one_of("1s", "47s", "5m", "11m3s", "-20s", "-4m")
        return text

    def range_of(self, series: str, *, at: bool = True) -> Expression:
        return Expression(f"{series}[{self.one_of('20s', '1m', '95s', '5m', '5m', '17m')}]{self.modifiers(at=at)}")

    def subquery(self, inner: Expression, *, at: bool = True) -> Expression:
        # Version rule: Prometheus 3 excludes the start of a window. With 250 ms more, it never is a subquery step.
        length, resolution = self.one_of("40s", "2m", "5m", "9m"), self.one_of("", "13s", "30s", "1m", "150s")
        # If a window has no step, Prometheus still returns a sample of an expression with @, after the window's end.
        if "@" in inner.text and (length, resolution) in (("40s", ""), ("40s", "1m"), ("40s", "150s"), ("2m", "150s")):
            resolution = "30s"
        return _compose(f"(#0)[{length}250ms:{resolution}]{self.modifiers(at=at)}", inner)

    def window(self, depth: int, exact: bool, *, at: bool = True) -> Expression:
        if self.choose.random() < (0.6 if depth else 0.15):
            return self.subquery(self.operand(depth, exact), at=at)
        return self.range_of(self.series(), at=at)

    def scalar(self, depth: int) -> Expression:
        """Return an exact scalar."""
        kind = self.choose.random()
        if kind < 0.6:
            return Expression(self.one_of(0, 1, 1, 2, 2, 3, 0.5, 7.25, 50, "(-1)", "(-2.5)", "NaN", "Inf", "(-Inf)"))
        if kind < 0.72:
            return Expression(f"(time() % {self.one_of(2, 7, 64)})")
        if kind < 0.88 or depth <= 0:
            return _compose(self.one_of("scalar(#0)", "scalar(max(#0))"), self.operand(depth - 1, exact=True))
        operator = self.one_of("+", "-", "*", "%", self.one_of(*COMPARISONS) + " bool")
        return _compose(f"(#0 {operator} #1)", self.scalar(depth - 1), self.scalar(depth - 1))

    def grouping(self) -> str:
        labels = ", ".join(self.choose.sample(("host", "zone", "disk", "team"), self.choose.randint(0, 2)))
        return self.one_of("", f" by ({labels}) ", f" by ({labels}) ", f" without ({labels}) ")

    def binary(self, operator: str, left: Expression, right: Expression) -> Expression:
        """Combine two vectors, usually in a way that has unique matches."""
        side = self.one_of("()", "(team)", "(zone)")
        template = self.one_of(
            *("#0 OP #1", "#0 OP #1", "#0 OP on (host, disk) #1", "#0 OP ignoring (zone, team) #1"),
            "#0 OP on (host) #1",
            f"#0 OP on (host) group_left {side} max by (host, team) (#1)",
            f"min without (disk) (#0) OP ignoring (disk) group_right {side} #1",
            "#0 OP on () group_left () max(#1)",
        )
        if operator in COMPARISONS and "group_" not in template:
            # Version rule: Prometheus 3 also rejects duplicates that the filter removes, as 2.42 does only with bool.
            template += f"« or ({template.replace('OP', 'OP bool')}) > 1»"
        return _compose(f"({template.replace('OP', operator)})", left, right)

    def vector_or_scalar(self, operator: str, left: Expression, right: Expression, depth: int) -> Expression:
        kind = self.choose.random()
        if kind < 0.55:
            return self.binary(operator, left, right)
        scalar = _compose("(#0 + 0)", self.scalar(depth))
        return _compose(f"(#0 {operator} #1)", *((left, scalar) if kind < 0.8 else (scalar, right)))

    def arithmetic(self, depth: int, exact: bool) -> Expression:
        if self.choose.random() < 0.1:
            return _compose("(-#0)", self.operand(depth, exact))
        operator = self.one_of("+", "-", "*", "%")
        exact = exact or operator == "%"
        # One factor is a selector, so that a product does not need more than the 53 bits of a float.
        right = self.operand(0 if operator == "*" else depth, exact or operator == "*")
        return self.vector_or_scalar(operator, self.operand(depth, exact or operator == "*"), right, depth)

    def division(self, depth: int, exact: bool) -> Expression:
        operator = self.one_of("/", "/", "^", "atan2")
        # Version rule: atan2 keeps the metric name in Prometheus 2.42. These operands have no name.
        return self.vector_or_scalar(operator, self.unsigned_zero(depth), self.unsigned_zero(depth), depth)

    def comparison(self, depth: int, exact: bool) -> Expression:
        operator = self.one_of(*COMPARISONS) + self.one_of("", "", " bool")
        return self.vector_or_scalar(operator, self.operand(depth, True), self.operand(depth, True), depth)

    def set_operation(self, depth: int, exact: bool) -> Expression:
        matching = self.one_of("", "", "on (host)", "on (zone, disk)", "on ()", "ignoring (disk, team)")
        template = f"(#0 {self.one_of('and', 'or', 'unless')} {matching} #1)"
        return _compose(template, self.operand(depth, exact), self.operand(depth, exact))

    def aggregation(self, depth: int, exact: bool) -> Expression:
        name = self.one_of(*AGGREGATIONS, "sum", "sum" if exact else "avg", "sum" if exact else "avg", "count_values")
        if name == "count_values":
            label = self.one_of("value", "disk")
            return _compose(f'count_values{self.grouping()}("{label}", #0)', self.unsigned_zero(depth))
        grouping = " by (__name__, zone) " if self.choose.random() < 0.05 else self.grouping()
        return _compose(f"{name}{grouping}(#0)", self.operand(depth, exact))

    def quantile(self) -> str:
        return self.one_of(0, 0.1, 0.25, 0.5, 0.5, 0.9, 0.99, 1, -1, 2, "NaN")

    def statistic(self, depth: int, exact: bool) -> Expression:
        name, grouping = self.one_of("stddev", "stdvar", "quantile"), self.grouping()
        if name != "quantile":
            # Version rule: the variance of a single NaN or infinity is 0 in Prometheus 2.42, and NaN in Prometheus 3.
            return _compose(f"({name}{grouping}(#0)« + sum{grouping}(#0 * 0)»)", self.unsigned_zero(depth))
        if self.choose.random() < 0.3:
            return Expression(f"quantile{grouping}(time() % 9 / 8, {self.series()})")
        return _compose(f"quantile{grouping}({self.quantile()}, #0)", self.operand(depth, exact))

    def ranking(self, depth: int, exact: bool) -> Expression:
        """Return topk or bottomk. Ties are broken arbitrarily, so the values are distinct or are summed afterwards."""
        name, grouping = self.one_of("topk", "bottomk"), self.grouping()
        if self.choose.random() < 0.6:
            count = self.one_of(0, 1, 2, 3.5, 100, "time() % 4")
            return Expression(f"{name}{grouping}({count}, {self.series('level')}{self.modifiers(at=False)})")
        return _compose(f"sum{grouping}({name}{grouping}({self.one_of(1, 2, 5)}, #0))", self.operand(depth, exact))

    def function(self, depth: int, exact: bool) -> Expression:
        if self.choose.random() < 0.6:
            return _compose(f"{self.one_of(*EXACT_FUNCTIONS)}(#0)", self.operand(depth, exact=True))
        template = self.one_of("clamp(#0, #1, #2)", "clamp_min(#0, #1)", "clamp_max(#0, #1)")
        return _compose(template, self.operand(depth, exact), self.scalar(depth), self.scalar(depth))

    def rounding_function(self, depth: int, exact: bool) -> Expression:
        template = self.one_of(
            *(f"{name}(#0)" for name in ROUNDING_FUNCTIONS),
            *("round(#0, 0.1)", "round(#0, 5)", "(#0 * pi())", "timestamp(#0)", "timestamp(#0)"),
        )
        return _compose(template, self.operand(depth, exact=True))

    def conversion(self, depth: int, exact: bool) -> Expression:
        kind, name = self.choose.random(), self.one_of(*DATE_FUNCTIONS)
        if kind < 0.2:
            return _compose("vector(#0)", self.scalar(depth))
        if kind < 0.45:
            return _compose("absent(#0)", self.operand(depth, exact))
        # The date of NaN or an infinity depends on the CPU architecture, so the filter removes them.
        return (
            Expression(f"{name}()")
            if kind < 0.6
            else _compose(f"{name}((abs(#0) < 5000) * 7654321)", self.operand(depth, exact=True))
        )

    def relabeling(self, depth: int, exact: bool) -> Expression:
        template = self.one_of(
            'label_replace(#0, "team", "$1-${2}x", "zone", "(e|w)(.*)")',
            'label_replace(#0, "zone", "", "host", "a|c")',
            'label_replace(#0, "zone", "$name$9", "disk", "(?P<name>[xy])?")',
            'label_replace(#0, "host", "all", "host", "[ab]")',
            'label_join(#0, "team", "/", "host", "missing", "disk")',
            'label_join(#0, "zone", "", "__name__")',
        )
        return _compose(template, self.operand(depth, exact))

    def window_function(self, depth: int, exact: bool) -> Expression:
        kind = self.choose.random() * (0.5 if exact else 1)
        if kind < 0.3:
            return _compose(f"{self.one_of(*STABLE_WINDOW_FUNCTIONS)}(#0)", self.window(depth, exact))
        if kind < 0.85:
            name = self.one_of(*(EXACT_WINDOW_FUNCTIONS if kind < 0.5 else ROUNDING_WINDOW_FUNCTIONS))
            return _compose(f"{name}(#0)", self.window(depth, exact=True))
        if kind < 0.93:
            return _compose(f"quantile_over_time({self.quantile()}, #0)", self.window(depth, exact))
        # Version rule: in Prometheus 2.42, predict_linear of a window with @ returns only the first step.
        return _compose("predict_linear(#0, #1)", self.window(depth, exact=True, at=False), self.scalar(0))

    def rate(self, depth: int, exact: bool) -> Expression:
        name = self.one_of("rate", "increase")
        if self.choose.random() < 0.75:
            return _compose(f"{name}(#0)", self.range_of(self.series("ops_total")))
        # Version rule: the changed limit of the extrapolation (see ``dataset``) does not apply to negative values.
        return _compose(f"{name}(#0)", self.subquery(_compose("-abs(#0) - 1", self.operand(depth, exact=True))))

    def histogram(self, depth: int, exact: bool) -> Expression:
        if self.choose.random() < 0.5:
            buckets = _compose("rate(#0)", self.range_of(self.series("latency_bucket")))
        else:
            buckets = Expression(self.series(self.one_of("latency_bucket", "ragged_bucket")) + self.modifiers())
        inner = self.one_of("#0", "sum by (le) (#0)", "sum without (host) (#0)")
        return _compose(f"histogram_quantile({self.quantile()}, {inner})", buckets)
