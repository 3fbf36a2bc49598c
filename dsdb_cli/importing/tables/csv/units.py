"""Recognizes currency signs and units next to numbers, and relates the units of one column to each other. Pure."""

from __future__ import annotations

import re
from collections.abc import Collection

CURRENCY = r"(?:US|CA|AU|NZ|[ACR])?\$|[€£¥₹₩₽₿]|EUR|USD|GBP|CHF|JPY|CAD|AUD|SEK|NOK|DKK|PLN|CZK|kr\.?|zł|Kč|ct|¢"
_PREFIXES = {
    "n": 1e-9, "μ": 1e-6, "u": 1e-6, "m": 1e-3, "c": 1e-2, "": 1.0, "h": 1e2, "k": 1e3, "K": 1e3, "M": 1e6, "G": 1e9,
    "T": 1e12, "P": 1e15, "Ki": 2.0**10, "Mi": 2.0**20, "Gi": 2.0**30, "Ti": 2.0**40, "Pi": 2.0**50,
}  # fmt: skip
_BASES = "Wh|Wp|W|VAh|VAr?|varh?|V|Ah|A|Hz|Pa|bar|B/s|b/s|bit/s|bps|B|J|Ω|g|[lL]|m|s|lx"
_PREFIXED = re.compile(f"({'|'.join(_PREFIXES)})({_BASES})")
_OTHER = re.compile(
    rf"{CURRENCY}|%(?: ?(?:RH|rH|H))?|‰|° ?[CFK]?|[CF]|deg ?[CF]?|ppm|ppb|rpm|RPM|dBm?|dB\(?A\)?|psi|inHg|mmHg|mb|in|ft"
    r"|mi|mph|kph|km/h|kn|kts?|m/s|mm/h|in/hr?|[wW]/m2|[μum]g/m3|m3(?:/h)?|[lL]/(?:s|min|h)|gal|lbs?|lux|bpm|k?cal|kwh"
    r"|KWH|min|mins|sec|h|hours?|days?|steps|(?:req|ops)/s|(?:ct|€|\$|EUR)/[kM]Wh"
)
_MAGNITUDES = {
    "": 1.0,
    "K": 1e3,
    "k": 1e3,
    "M": 1e6,
    "Mil": 1e6,
    "Mio": 1e6,
    "B": 1e9,
    "Bil": 1e9,
    "T": 1e12,
    "Tri": 1e12,
}
_COUNT_NAME = re.compile(r"vol(?!t)|cap\b|umsatz", re.IGNORECASE)


def is_unit(text: str) -> bool:
    """Return whether the text next to a number is a known unit, currency or magnitude."""
    return text in _MAGNITUDES or bool(_PREFIXED.fullmatch(text) or _OTHER.fullmatch(text))


def unit_factors(units: Collection[str], column: str) -> tuple[dict[str, float], str] | None:
    """Return the factor for each unit in a column and a description, or None if the units are incompatible.

    An empty string stands for numbers without a unit.
    """
    named = sorted(set(units) - {""})
    is_count = len(units) > 1 or _COUNT_NAME.search(column)
    if is_count and all(unit in _MAGNITUDES for unit in named):
        return {unit: _MAGNITUDES[unit] for unit in units}, f"with {', '.join(named)} multiplied out"
    if len(named) == 1:
        return dict.fromkeys(units, 1.0), f'without the unit "{named[0]}"'
    parts = [found for unit in named if (found := _PREFIXED.fullmatch(unit))]
    if len(parts) < len(named) or len({found[2] for found in parts}) > 1:
        return None
    factors = {found[0]: _PREFIXES[found[1]] for found in parts}
    return {"": 1.0, **factors}, f"converted from {', '.join(named)} to {parts[0][2]}"
