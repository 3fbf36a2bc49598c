"""Recognizes the units and multipliers next to numbers, and chooses the scale at which a column is stored.

A column with one unit is stored as written, and a column with several in their base unit. See ADR 24.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from fractions import Fraction
from typing import NamedTuple

CURRENCY = r"(?:US|CA|AU|NZ|[ACR])?\$|[€£¥₹₩₽₿]|EUR|USD|GBP|CHF|JPY|CAD|AUD|SEK|NOK|DKK|PLN|CZK|kr\.?|zł|Kč|ct|¢"
PLAIN = "1"
"""The unit of numbers whose suffixes are only multipliers."""


def _sizes(text: str) -> dict[str, Fraction]:
    """Parse a list such as ``s=1 min,mins=60``."""
    groups = (group.split("=") for group in text.split())
    return {name: Fraction(size) for names, size in groups for name in names.split(",")}


_BINARY = {name: Fraction(1024**power) for power, name in enumerate(("Ki", "Mi", "Gi", "Ti", "Pi"), 1)}
_PREFIXES = _sizes("=1 n=1e-9 μ,u=1e-6 m=1e-3 c=1e-2 h=1e2 k,K=1e3 M=1e6 G=1e9 T=1e12 P=1e15") | _BINARY
_BASES = "Wh|Wp|W|VAh|VAr|VA|varh|var|V|Ah|A|Hz|Pa|bar|B/s|b/s|bit/s|bps|B|J|Ω|g|l|m|s|lx"
_MAGNITUDES = _sizes("k,K=1e3 M,Mil,Mio=1e6 B,Bil=1e9 T,Tri=1e12")
_OPTIONAL_MAGNITUDES = _sizes("n=1e-9 μ,u=1e-6 milli=1e-3 G=1e9 P=1e15") | _BINARY
"""Suffixes that are multipliers only with -units. Otherwise, a cell such as 4G is text."""
_CELSIUS, _FAHRENHEIT = "°C,C,degC", "°F,F,degF"

_SCALED = {base: {prefix + base: size for prefix, size in _PREFIXES.items()} for base in _BASES.split("|")}
"""The units that programs switch between as a value grows, with their sizes, by base unit."""
_SCALED["Wh"] |= _sizes("kwh,KWH=1e3")
_SCALED["l"] |= {f"{prefix}L": size for prefix, size in _PREFIXES.items()}
_SCALED["s"] |= _sizes("sec=1 min,mins=60 h,hour,hours=3600 day,days=86400")
_SCALED |= {"€": _sizes("€,EUR=1 ct=.01"), "$": _sizes("$,US$,USD=1 ¢=.01")}
_FIXED = {
    "°C": _sizes(f"{_CELSIUS},°K=1 {_FAHRENHEIT}=5/9"),
    "%": _sizes("%,%RH,%rH,%H=1 ‰=.1"),
    "ppm": _sizes("ppm=1 ppb=1e-3"),
    "m": _sizes("in=.0254 ft=.3048 mi=1609.344"),
    "g": _sizes("lb,lbs=453.59237"),
    "Pa": _sizes("mb=100 psi=6894.757293168 inHg=3386.389 mmHg=133.322387415"),
    "lx": _sizes("lux=1"),
    "m/s": _sizes("m/s=1 km/h,kph=5/18 mph=.44704 kn,kt,kts=463/900"),
    "mm/h": _sizes("mm/h=1 in/h,in/hr=25.4"),
    "μg/m3": _sizes("μg/m3,ug/m3=1 mg/m3=1e3"),
    "l": _sizes("m3=1e3"),
    "l/h": _sizes("l/h,L/h=1 l/min,L/min=60 l/s,L/s=3600 m3/h=1e3"),
    "cal": _sizes("cal=1 kcal=1e3"),
    "€/kWh": _sizes("€/kWh,EUR/kWh=1 ct/kWh=.01 €/MWh,EUR/MWh=1e-3 ct/MWh=1e-5"),
    "$/kWh": _sizes("$/kWh=1 $/MWh=1e-3"),
}
"""The convertible units that a source keeps from one file to the next. Only -units converts them."""
_ZEROS = _sizes(f"{_CELSIUS}=273.15 {_FAHRENHEIT}=45967/180")
_OTHER = re.compile(rf"{CURRENCY}|°|deg|rpm|RPM|dBm?|dB\(?A\)?|[wW]/m2|gal|bpm|steps|(?:req|ops)/s")
_OTHER_MEANINGS = {
    PLAIN: _MAGNITUDES | _OPTIONAL_MAGNITUDES | _sizes("m=1e-3"),
    "B": _BINARY | _sizes("k,K=1e3 M=1e6 G=1e9 T=1e12"),
    "s": _sizes("m=60"),
    "%": _sizes("1=100"),
    "°C": _sizes("K=1"),
    "T": _sizes("T=1"),
    "$": _sizes("ct=.01"),
}
"""What a suffix means in a column that is known to have a given base unit."""
_TEMPERATURE_NAME = re.compile(r"temp|kelvin", re.IGNORECASE)
_COUNT_NAME = re.compile(r"vol(?!t)|cap\b|umsatz", re.IGNORECASE)


class _Unit(NamedTuple):
    """A unit, as a multiple of its base unit. Only temperatures have different zero points."""

    base: str
    size: Fraction = Fraction(1)
    zero: Fraction = Fraction(0)


_UNITS = {
    name: _Unit(base, size, _ZEROS.get(name, Fraction(0)))
    for table in ({PLAIN: _OTHER_MEANINGS[PLAIN]}, _SCALED, _FIXED)
    for base, sizes in table.items()
    for name, size in sizes.items()
}


class Conversion(NamedTuple):
    """Converts a number to the unit of its field: ``number * factor + offset``."""

    factor: Fraction = Fraction(1)
    offset: Fraction = Fraction(0)


class Scale(NamedTuple):
    """How the numbers of a column are stored.

    Attributes:
        units: The unit of the field, or one unit for each quantity if the column has unrelated units.
        conversions: The conversion for each suffix. A cell with another suffix is not a number.
        doubtful: A suffix that makes the scale ambiguous, if there is one. ``units`` is then only a suggestion.
    """

    units: tuple[str, ...]
    conversions: Mapping[str, Conversion]
    doubtful: str = ""

    @property
    def converts(self) -> bool:
        """Whether any number is stored differently than it is written."""
        return any(conversion != Conversion() for conversion in self.conversions.values())

    def description(self) -> str:
        """Describe what happens to the suffixes, or return an empty string if there are none."""
        named = ", ".join(sorted(filter(None, self.conversions)))
        if not self.converts:
            return named and f'without the unit "{named}"'
        if self.units == (PLAIN,):
            return f"with {named} applied as a multiplier"
        return f"converted from {named or 'plain numbers'} to {', '.join(self.units)}"

    def rivals(self) -> dict[str, float]:
        """Return the other units of a column that has several, each with the factor that converts values to it."""
        if len(self.units) != 1 or not (self.doubtful or (len(self.conversions) > 2 and self.units != (PLAIN,))):
            return {}
        own = _unit(self.units[0])
        others = {
            "milli" if (name, own.base) == ("m", PLAIN) else name: _unit(name, own.base)
            for name in filter(None, (*self.conversions, own.base))
        }
        return {name: float(own.size / one.size) for name, one in others.items() if one.base == own.base and one != own}


def is_unit(text: str, *, is_declared: bool = False) -> bool:
    """Return whether a number's suffix is a unit or a multiplier. ``is_declared`` says if -units lists the column."""
    if text in _OPTIONAL_MAGNITUDES:
        return is_declared
    return not text or _compact(text) in _UNITS or bool(_OTHER.fullmatch(text))


def is_multiplier(suffix: str) -> bool:
    """Return whether a suffix can be a multiplier without a unit."""
    return suffix in _OTHER_MEANINGS[PLAIN]


def is_currency(unit: str) -> bool:
    """Return whether a unit is a currency."""
    return bool(re.fullmatch(CURRENCY, unit))


def declared_scale(suffixes: Collection[str], units: Sequence[str]) -> Scale:
    """Return the scale that converts numbers to the given units.

    A number without a suffix already has the unit, unless that is only a multiplier: 2 is 2000 ``milli``.
    """
    first = _unit(units[0])
    conversions = {
        "": Conversion(1 / first.size) if first.base == PLAIN and units[0] not in ("K", "T") else Conversion()
    }
    for name in units:
        # K is a multiplier or kelvin, and m is a multiplier or meters, so the suffix selects the meaning of the unit.
        for suffix in suffixes:
            for base in (_unit(name).base, _unit(suffix).base):
                source, target = _unit(suffix, base), _unit(name, base)
                if source.base == target.base:
                    conversion = Conversion(source.size / target.size, (source.zero - target.zero) / target.size)
                    conversions.setdefault(suffix, conversion)
    return Scale(tuple(units), conversions)


def default_scale(examples: Mapping[str, str], column: str, *, has_bare: bool, is_typed: bool) -> Scale:
    """Return the scale of a column that -units does not list.

    ``examples`` has a cell for each suffix. ``has_bare`` says whether a nonzero number has no suffix, and ``is_typed``
    whether -types lists the column.
    """
    groups: dict[str, list[str]] = {}
    preferred, doubtful = _meaning_of_letters(examples, column, has_bare=has_bare, is_typed=is_typed)
    for suffix in sorted(examples):
        groups.setdefault(_unit(suffix, preferred).base, []).append(suffix)
    units, conversions = [], {"": Conversion()}
    for base, suffixes in groups.items():
        is_uniform = len({_unit(suffix, base) for suffix in suffixes}) == 1
        if base != PLAIN and not is_uniform and not _SCALED.get(base, {}).keys() >= set(suffixes):
            doubtful = suffixes[-1]
        units.append(suffixes[0] if base != PLAIN and (is_uniform or doubtful in suffixes) else base)
        conversions |= declared_scale(suffixes, units[-1:]).conversions
    return Scale(tuple(units), conversions, doubtful)


def _meaning_of_letters(examples: Mapping[str, str], column: str, *, has_bare: bool, is_typed: bool) -> tuple[str, str]:
    """Return the base unit that explains K, B, T and m, and a letter that could be a multiplier or a unit, if any."""
    letters, is_count = sorted(filter(is_multiplier, examples)), bool(_COUNT_NAME.search(column))
    spaced = [letter for letter in letters if examples[letter].split()[-1].isalpha()]
    only = letters[0] if len(letters) == 1 and not (has_bare or is_count) else ""
    if "K" in letters and (_TEMPERATURE_NAME.search(column) or (only and is_typed)):
        return "°C", ""
    if only == "K" or len(letters) < len(examples):
        return "", "K" if only == "K" else ""
    if "m" in letters:
        return ("m", "") if letters == ["m"] and (spaced or not has_bare) else (PLAIN, "m")
    if only in ("B", "T"):
        return only, ""
    return PLAIN, "B" if not is_count and (letters == ["B"] or "B" in spaced) else ""


def _unit(name: str, base: str = "") -> _Unit:
    """Return the meaning of a suffix, preferring one with the given base unit."""
    if name in _OTHER_MEANINGS.get(base, ()):
        return _Unit(base, _OTHER_MEANINGS[base][name])
    return _UNITS.get(_compact(name), _Unit(name))


def _compact(name: str) -> str:
    return re.sub("^(°|%|deg) ", r"\1", name)
