"""``to_char`` for numbers. This module performs no I/O."""

from __future__ import annotations

import math
import re
from decimal import ROUND_HALF_UP, Context, Decimal
from typing import Any

import pyarrow as pa

from dsdbd.sql.catalog.formatting.templates import FormatError, Part, ordinal_suffix, parts_of, unsupported

_LETTERS = {"9": "9", "0": "9", ".": ".", "D": ".", ",": ",", "G": ",", "S": "s", "PR": "p", "TH": "t"}
_LETTERS |= {"MI": "m", "SG": "m", "PL": "+", "L": "_", "": "_"}
_LAYOUT = re.compile(r"(?P<before>[_sm+]*+)(?P<digits>(?>[,_]*+9)++(?:\.9++)?|\.9++)(?P<after>[_smpt+]*+)")
"""Matches the ``to_char`` number formats that DSDB supports.

The input is an abbreviated format, in which ``_LETTERS`` has replaced each pattern, such as ``MI``, with one character.
"""
_EXACT = Context(prec=2_000, rounding=ROUND_HALF_UP)


def format_numbers(values: Any, template: str) -> Any:
    """Return ``to_char(value, template)`` for each value of an Arrow array without nulls. Raises FormatError."""
    if not template:
        return pa.repeat("", len(values))
    significant = {pa.float32(): 6, pa.float64(): 15}.get(values.type, 0)
    form = _NumberFormat(template)
    return pa.array([form.text(value, significant) for value in values.to_pylist()], pa.string())


class _NumberFormat:
    """A parsed ``to_char`` number format: one sequence of digits, with optional signs and text before or after it."""

    def __init__(self, template: str) -> None:
        all_parts = parts_of(template, is_number=True)
        parts = [part for part in all_parts if part.pattern != "FM"]
        if unknown := next((part for part in parts if part.pattern not in _LETTERS), None):
            raise unsupported(unknown, "for numbers; put literal text in double quotes")
        letters = "".join(_LETTERS[part.pattern] for part in parts)
        layout = _LAYOUT.fullmatch(letters)
        if layout is None or sum(map(letters.count, "smp+")) > 1:
            raise FormatError(f'the number format "{template}" is not supported; use a format such as FM9,990.00')
        start, end = layout.span("digits")
        self._before, self._digits, self._after = parts[:start], parts[start:end], parts[end:]
        self._fill = " " if len(parts) == len(all_parts) else ""
        self._sign = next((part.pattern for part in parts if _LETTERS[part.pattern] in "smp+"), "")
        self._is_sign_last = "s" in layout["after"]
        self._has_point = "." in letters
        whole, _, fraction = (
            "".join(part.pattern for part in self._digits if _is_digit(part)).replace("D", ".").partition(".")
        )
        self._width, self._scale = len(whole), len(fraction)
        self._min_width = len(whole.lstrip("9"))
        self._min_scale = len(fraction.rstrip("9"))
        if not whole and self._sign == "S":
            raise FormatError('the pattern "S" requires a digit before the decimal point')

    def text(self, value: float | Decimal, significant: int) -> str:
        """Format one number. Floating-point numbers show at most ``significant`` digits."""
        is_negative, whole, fraction = self._rounded(value, significant)
        ordinal = whole if not (is_negative or self._has_point or len(whole) > self._width) else ""
        is_overflow = len(whole) > self._width
        if is_overflow:
            whole, fraction = "#" * self._width, "#" * len(fraction)
        is_cut = len(fraction) < self._scale
        if is_cut and (self._after or (whole == "0" and not fraction)):
            raise FormatError(
                f"the format requires more than the {significant} significant digits of the value; cast it to numeric"
            )
        point = "." if self._has_point and (fraction or is_overflow) else ""
        if not self._fill:
            fraction = fraction.rstrip("0").ljust(min(self._min_scale, len(fraction)), "0")
        if whole == "0" and fraction and not self._min_width:
            whole = ""
        leading, trailing = self._signs(is_negative=is_negative)
        digits = self._whole_text(whole.rjust(self._min_width, "0"), leading) + point + fraction + trailing
        before, after = (
            "".join(self._fixed_text(part, ordinal, is_negative=is_negative) for part in parts)
            for parts in (self._before, self._after)
        )
        return before + digits + after

    def _rounded(self, value: float | Decimal, significant: int) -> tuple[bool, str, str]:
        """Return whether a number is negative, and its digits before and after the decimal point."""
        if not significant:
            rounded = Decimal(value).quantize(Decimal(1).scaleb(-self._scale), context=_EXACT)
            text = f"{rounded if rounded else rounded.copy_abs():f}"
        elif math.isfinite(value):
            text = f"{value:.{max(min(self._scale, significant - len(f'{abs(value):.0f}')), 0)}f}"
        else:
            raise FormatError("to_char does not support NaN and infinite numbers")
        whole, _, fraction = text.lstrip("-").partition(".")
        return text.startswith("-"), whole, fraction

    def _signs(self, *, is_negative: bool) -> tuple[str, str]:
        """Return the sign characters to print before the first digit and after the last digit."""
        if self._sign == "S":
            sign = "-" if is_negative else "+"
            return ("", sign) if self._is_sign_last else (sign, "")
        if self._sign == "PR":
            return ("<", ">") if is_negative else (self._fill, self._fill)
        if self._sign in ("MI", "SG"):
            return "", ""
        return "-" if is_negative else self._fill, ""

    def _whole_text(self, whole: str, sign: str) -> str:
        """Format the integer part of a number, including padding, the sign and group separators."""
        texts, position = [], len(whole) - self._width
        for part in self._digits:
            if part.pattern in ("9", "0"):
                texts.append(self._fill if position < 0 else sign * (position == 0) + whole[position])
                position += 1
            elif part.pattern in (",", "G"):
                texts.append("," if position > 0 else self._fill)
            elif _is_digit(part):
                break
            else:
                texts.append(" " if part.pattern == "L" else part.text)
        return "".join(texts) + ("" if whole else sign)

    def _fixed_text(self, part: Part, ordinal: str, *, is_negative: bool) -> str:
        """Return the ``to_char`` output for a sign, suffix or literal text before or after a number's digits."""
        if part.pattern == "TH":
            return ordinal and ordinal_suffix(ordinal, part.text)
        if is_negative:
            return {"": part.text, "L": " ", "MI": "-", "SG": "-", "PL": self._fill}.get(part.pattern, "")
        return {"": part.text, "L": " ", "MI": self._fill, "SG": "+", "PL": "+"}.get(part.pattern, "")


def _is_digit(part: Part) -> bool:
    """Return True if a format element is a digit placeholder or the decimal point."""
    return _LETTERS[part.pattern] in "9."
