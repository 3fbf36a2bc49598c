"""PostgreSQL's ``numeric`` arithmetic on decimal strings, including its rules for the scale of a result."""

from __future__ import annotations

import decimal
import functools
import math
from collections.abc import Callable, Sequence
from decimal import Decimal

from dsdbd.sql.postgresql.errors import bad_argument, division_by_zero, out_of_range, unsupported

MAX_DIGITS = 1_000
_SIGNIFICANT_DIGITS = 16
_MAX_SERIES_ROWS = 100_000
_LOG10_E = 0.434294481903252
_EXACT = decimal.Context(prec=5 * MAX_DIGITS, rounding=decimal.ROUND_HALF_UP)
_COMPLEMENT = str.maketrans("0123456789", "9876543210")


def read(text: str) -> Decimal:
    """Parse a decimal string, which may have an exponent."""
    value = Decimal(text)
    if not value.is_finite():
        raise unsupported("NaN and infinity as numeric values", "Use float8.")
    if abs(value.adjusted()) > MAX_DIGITS or len(text) > 2 * MAX_DIGITS:
        raise out_of_range(f"numeric value has more than {MAX_DIGITS} digits")
    return value


def write(value: Decimal) -> str:
    """Format a ``numeric`` value as PostgreSQL prints it."""
    return format(value if value else value.copy_abs(), "f")


def _scale(value: Decimal) -> int:
    return max(0, -int(value.as_tuple().exponent))


def _rounded(value: Decimal, scale: int, rounding: str = decimal.ROUND_HALF_UP) -> Decimal:
    return value.quantize(Decimal((0, (1,), -max(-MAX_DIGITS, min(scale, MAX_DIGITS)))), rounding, _EXACT)


def _leading_group(value: Decimal) -> tuple[int, int]:
    """Return the weight and the value of the first base-10,000 digit, on which PostgreSQL bases result scales."""
    weight = value.adjusted() // 4 if value else 0
    return weight, abs(int(value.scaleb(-4 * weight, _EXACT)))


def _division_scale(left: Decimal, right: Decimal) -> int:
    (left_weight, left_group), (right_weight, right_group) = _leading_group(left), _leading_group(right)
    weight = left_weight - right_weight - (left_group <= right_group)
    return min(max(_SIGNIFICANT_DIGITS - 4 * weight, _scale(left), _scale(right)), MAX_DIGITS)


def _divisor(value: Decimal) -> Decimal:
    if not value:
        raise division_by_zero()
    return value


def _divide(left: Decimal, right: Decimal) -> Decimal:
    scale = _division_scale(left, _divisor(right))
    truncated = _EXACT.divide_int(left.scaleb(scale + 1, _EXACT), right)
    return _rounded(truncated.scaleb(-scale - 1, _EXACT), scale)


def _context(digits: int) -> decimal.Context:
    """Return a ``decimal.Context`` precise enough for an irrational result to be rounded to ``digits`` digits."""
    return decimal.Context(prec=max(digits, 1) + 25)


def _root(value: Decimal, scale: int) -> Decimal:
    if value < 0:
        raise bad_argument("cannot take square root of a negative number")
    return _rounded(value.sqrt(_context(scale + value.adjusted() // 2)), scale)


def _sqrt(value: Decimal, _: Decimal) -> Decimal:
    return _root(value, max(_SIGNIFICANT_DIGITS - (2 * _leading_group(value)[0] + 1), _scale(value)))


def _logarithm_weight(value: Decimal) -> int:
    """Return PostgreSQL's estimate of the decimal exponent of ``ln(value)``."""
    if value <= 0:
        raise bad_argument(f"cannot take logarithm of {'a negative number' if value else 'zero'}")
    if Decimal("0.9") <= value <= Decimal("1.1"):
        return 0 if value == 1 else _EXACT.subtract(value, 1).adjusted()
    shift = 4 * _leading_group(value)[0] - 4
    return int(math.log10(abs(math.log(int(value.scaleb(-shift, _EXACT))) + shift * math.log(10))))


def _inexact(function: Callable[[decimal.Context], Decimal], weight: int, *operands: Decimal) -> Decimal:
    """Compute an inexact ``numeric`` result, such as a logarithm, at the scale that PostgreSQL would use.

    ``weight`` is an estimate of the result's decimal exponent.
    """
    scale = max(_SIGNIFICANT_DIGITS - weight, *map(_scale, operands))
    if scale + max(weight, 0) > MAX_DIGITS:
        raise out_of_range(f"numeric value has more than {MAX_DIGITS} digits")
    return _rounded(function(_context(scale + weight)), scale)


def _log(base: Decimal, value: Decimal) -> Decimal:
    weight = _logarithm_weight(value) - _logarithm_weight(base)
    return _inexact(lambda exact: exact.divide(value.ln(exact), _divisor(base.ln(exact))), weight, base, value)


def _fractional_power(base: Decimal, exponent: Decimal) -> Decimal:
    if base < 0 or (not base and exponent < 0):
        raise bad_argument("a negative number or zero cannot be raised to this power")
    if not base:
        return _rounded(base, _SIGNIFICANT_DIGITS)
    # PostgreSQL estimates the size of the result from a logarithm with eight digits.
    scale = max(8 - _logarithm_weight(base), 0)
    estimate = _rounded(_EXACT.multiply(_rounded(base.ln(_context(8)), scale), exponent), scale)
    return _inexact(lambda exact: exact.power(base, exponent), int(float(estimate) * _LOG10_E), base, exponent)


def _power(base: Decimal, exponent: Decimal) -> Decimal:
    if exponent != exponent.to_integral_value():
        return _fractional_power(base, exponent)
    if abs(exponent) * len(write(base)) > 2 * MAX_DIGITS:
        raise unsupported("a numeric power with a large exponent", "Cast the base to float8.")
    power = _EXACT.power(base, abs(int(exponent))) if exponent else Decimal(1)
    result = _EXACT.divide(1, _divisor(power)) if exponent < 0 else power
    scale = max(_SIGNIFICANT_DIGITS, _scale(base))
    return _rounded(result, scale)


_OPERATIONS: dict[str, Callable[[Decimal, Decimal], Decimal]] = {
    "+": _EXACT.add,
    "-": _EXACT.subtract,
    "*": _EXACT.multiply,
    "/": _divide,
    "%": lambda left, right: _EXACT.remainder(left, _divisor(right)),
    "^": _power,
    "div": lambda left, right: _EXACT.divide_int(left, _divisor(right)),
    "round": lambda value, scale: _rounded(value, int(scale)),
    "trunc": lambda value, scale: _rounded(value, int(scale), decimal.ROUND_DOWN),
    "floor": lambda value, _: _rounded(value, 0, decimal.ROUND_FLOOR),
    "ceil": lambda value, _: _rounded(value, 0, decimal.ROUND_CEILING),
    "abs": lambda value, _: value.copy_abs(),
    "sign": lambda value, _: Decimal((value > 0) - (value < 0)),
    "sqrt": _sqrt,
    "exp": lambda value, _: _inexact(value.exp, int(float(value) * _LOG10_E), value),
    "ln": lambda value, _: _inexact(value.ln, _logarithm_weight(value), value),
    "log": _log,
    "trim_scale": lambda value, _: value.normalize(_EXACT),
}


def compute(operation: str, left: str, right: str) -> str:
    """Apply a ``numeric`` operator or function to decimal strings. Unary functions ignore ``right``."""
    return write(_OPERATIONS[operation](read(left), read(right)))


def aggregate(function: str, texts: Sequence[str | None]) -> str | None:
    """Return the minimum, maximum, sum, average, variance or standard deviation of the non-NULL values."""
    values = [read(text) for text in texts if text is not None]
    count = Decimal(len(values))
    if count <= function.endswith("_samp"):
        return None
    if function in ("min", "max"):
        return write((min if function == "min" else max)(reversed(values)))
    total = functools.reduce(_EXACT.add, values)
    if function in ("sum", "avg"):
        return write(total if function == "sum" else _divide(total, count))
    squares = functools.reduce(_EXACT.add, (_EXACT.multiply(value, value) for value in values))
    numerator = _EXACT.subtract(_EXACT.multiply(count, squares), _EXACT.multiply(total, total))
    if numerator <= 0:
        return "0"
    variance = _divide(numerator, count * (count - function.endswith("_samp")))
    return write(variance if function.startswith("var") else _root(variance, _scale(variance)))


def series(*texts: str) -> list[str]:
    """Return the rows of ``generate_series(start, stop, step)``."""
    start, stop, step = map(read, texts)
    if not step:
        raise bad_argument("step size cannot equal zero")
    distance = _EXACT.subtract(stop, start)
    count = 0 if distance and (distance < 0) != (step < 0) else int(_EXACT.divide_int(distance, step)) + 1
    if count > _MAX_SERIES_ROWS:
        raise unsupported(f"a series of more than {_MAX_SERIES_ROWS} numeric values", "Generate integers.")
    return [write(_EXACT.fma(index, step, start) if index else start) for index in range(count)]


def size_text(text: str) -> str:
    """Format a size in bytes as ``pg_size_pretty`` does."""
    size = read(text)
    if size.copy_abs() < 10 * 1024:
        return f"{write(size)} bytes"
    halves, units = abs(int(size)) >> 9, ["PB", "TB", "GB", "MB", "kB"]
    while halves >= 20 * 1024 - 1 and len(units) > 1:
        halves >>= 10
        units.pop()
    return f"{'-' * (size < 0)}{(halves + 1) // 2} {units[-1]}"


def sort_key(text: str) -> str:
    """Return a string that sorts in numeric order. Equal numbers, such as 1.0 and 1.00, have equal keys."""
    value = read(text)
    if not value:
        return "1"
    key = f"{value.adjusted() + 5 * MAX_DIGITS:04}" + write(value).replace(".", "").strip("-0")
    return "2" + key if value > 0 else "0" + key.translate(_COMPLEMENT) + "~"
