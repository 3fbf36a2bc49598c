"""Parses the numbers in cells, and converts them exactly. This module performs no I/O."""

from __future__ import annotations

from decimal import Context, Decimal
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdb_cli.importing.tables.arrays import matches, to_ascii, to_numpy
from dsdb_cli.importing.tables.cells.units import CURRENCY, Conversion, is_unit
from dsdbd.model.columns import Bools

_AFFIXED = (
    rf"^(?P<open>\()?(?P<sign>[+-])? ?(?P<prefix>{CURRENCY})? ?(?P<inner_open>\()?(?P<inner_sign>[+-])?"
    r"(?P<digits>[.,]?[0-9][0-9.,]*(?:[eE][+-]?[0-9]{1,3})?)(?P<inner_close>\))?"
    r" ?(?P<suffix>[^0-9 .,)+-][^)]*|dB\(A\))?(?P<close>\))?(?P<trailing_sign>-)?$"
)
_PRECISE = (
    r"^-?(?:9[0-9]{15}|[1-9][0-9]{16}|[0-9]{14,}\.0*[1-9]|[0.]*[1-9](?:\.?[0-9]){16,}\.?[1-9])|[eE]-[3-9][0-9]{2}"
)
"""Matches the numbers for which rounding to a float matters, unlike the 17 digits with which programs print floats."""
_ARITHMETIC = Context(prec=60)


def _decimal(point: str, thousands: str) -> str:
    groups = f"[1-9][0-9]{{0,2}}(?:{thousands}[0-9]{{2,3}})*{thousands}[0-9]{{3}}(?:{point}[0-9]*)?"
    return f"^-?(?:{groups}|[0-9]+{point}?[0-9]*|{point}[0-9]+)(?:[eE][+-]?[0-9]+)?$"


NUMBER = {".": _decimal(r"\.", ","), ",": _decimal(",", r"\.")}


class Numbers(NamedTuple):
    """Cells split into a signed number and a unit. The number is empty if the cell does not have this form."""

    digits: Any
    units: Any
    is_bracketed: Bools


def split(cells: Any, *, has_declared_unit: bool) -> Numbers:
    """Split numeric CSV cells into their digits and any signs, brackets, currencies and units."""
    cells = pc.replace_substring_regex(to_ascii(cells), "([0-9])[ '’]([0-9]{3})", r"\1\2")
    cells = pc.replace_substring_regex(cells, "([0-9])[ '’]([0-9]{3})", r"\1\2")
    if matches(cells, r"^(?:-?[0-9][0-9.,]{0,300})?$").all():
        return Numbers(cells, pa.repeat("", len(cells)), np.zeros(len(cells), np.bool_))
    parts = pc.extract_regex(cells, _AFFIXED)
    part = {group.name: pc.struct_field(parts, group.name).fill_null("") for group in parts.type}

    def count(text: str, *names: str) -> Any:
        return sum(to_numpy(pc.equal(part[name], text)).astype(np.int64) for name in names)

    brackets = count("(", "open", "inner_open")
    negations = brackets + count("-", "sign", "inner_sign", "trailing_sign")
    units = pc.binary_join_element_wise(part["prefix"], part["suffix"], "")
    known = pa.array(
        [unit for unit in pc.unique(units).to_pylist() if is_unit(unit, is_declared=has_declared_unit)], pa.string()
    )
    is_number = (brackets == count(")", "close", "inner_close")) & (negations <= 1) & to_numpy(pc.is_in(units, known))
    is_number &= ~matches(part["digits"], r"[eE]\+?(?:30[89]|3[1-9]\d|[4-9]\d\d)$|\d{300}")
    digits = pc.binary_join_element_wise(pc.if_else(pa.array(negations == 1), "-", ""), part["digits"], "")
    return Numbers(pc.if_else(pa.array(is_number), digits, ""), units, brackets > 0)


def with_common_separator(digits: Any, separator: str) -> Any:
    """Rewrite the fractions that are numbers only with the other decimal separator."""
    other = "," if separator == "." else "."
    differs = ~matches(digits, NUMBER[separator]) & matches(digits, NUMBER[other]) & matches(digits, f"[{other}]")
    rewritten = pc.replace_substring(pc.replace_substring(digits, separator, ""), other, separator)
    return pc.if_else(pa.array(differs), rewritten, digits)


def are_too_long(digits: Any) -> Bools:
    """Return a mask of the cells that are integers too large for 64 bits."""
    found = matches(digits, "^-?[0-9]{19,}$").copy()
    found[found] = [not -(2**63) <= int(text) < 2**63 for text in digits.filter(pa.array(found)).to_pylist()]
    return found


def may_be_rounded(digits: Any) -> bool:
    """Return False if ``first_rounded`` finds nothing in these numbers, whichever decimal separator they have."""
    if np.asarray(pc.binary_length(digits)).max(initial=0) < 16 and not matches(digits, "[eE]").any():
        return False  # Compiling the pattern takes longer than examining a short column.
    large = "[0-9]{14}[0-9.,]{2}|[0-9]{1,3}(?:[.,][0-9]{3}){4}"
    return bool(matches(digits, f"^-?(?:{large}|[0.,]*[1-9](?:[.,]?[0-9]){{17}}|[0-9.,]+[eE]-[3-9][0-9][0-9])").any())


def first_rounded(numbers: Any) -> int | None:
    """Return the index of the first number, given as text with a decimal point, that loses digits as a float."""
    for index in np.flatnonzero(matches(numbers, _PRECISE)).tolist():
        text = str(numbers[index])
        if Decimal(text) not in (Decimal(float(text)), Decimal(repr(float(text)))):
            return int(index)
    return None


def converted(number: str, conversion: Conversion) -> str:
    """Convert a number in decimal arithmetic, so that 1.1 kW is exactly 1100 W."""
    (top, bottom), (shift, divisor) = conversion.factor.as_integer_ratio(), conversion.offset.as_integer_ratio()
    result = _ARITHMETIC.divide(_ARITHMETIC.fma(Decimal(number), top * divisor, shift * bottom), bottom * divisor)
    return f"{result:f}"


def to_integers(numbers: Any) -> Any:
    """Convert numbers such as 3, 3.0 and 3e2 to integers. A fraction or a number beyond 64 bits becomes null."""
    try:
        return pc.replace_substring_regex(numbers, r"\.0*$", "").cast(pa.int64())
    except pa.ArrowInvalid:
        return pa.array([text and _integer(Decimal(text)) for text in numbers.to_pylist()], pa.int64())


def _integer(number: Decimal) -> int | None:
    return int(number) if -(2**63) <= number < 2**63 and number == int(number) else None
