"""The metric names, units and labels of Prometheus' default translation, ``UnderscoreEscapingWithSuffixes``."""

from __future__ import annotations

import re
from collections.abc import Mapping

from dsdbd.model.metric_storage import NAME_LABEL

_SEPARATORS = re.compile(r"[^a-zA-Z0-9:]+")
_INVALID_IN_LABEL = re.compile(r"[^a-zA-Z0-9_]")
_BYTE_PREFIXES = {"K": "kilo", "M": "mega", "G": "giga", "T": "tera", "Ki": "kibi", "Mi": "mebi", "Gi": "gibi"}
_UNITS = {
    "1": "",
    "%": "percent",
    "A": "amperes",
    "By": "bytes",
    "Cel": "celsius",
    "Hz": "hertz",
    "J": "joules",
    "TiBy": "tibibytes",  # Prometheus' spelling
    "V": "volts",
    "W": "watts",
    "d": "days",
    "g": "grams",
    "h": "hours",
    "m": "meters",
    "min": "minutes",
    "ms": "milliseconds",
    "ns": "nanoseconds",
    "s": "seconds",
    "us": "microseconds",
    **{f"{symbol}By": f"{prefix}bytes" for symbol, prefix in _BYTE_PREFIXES.items()},
}
_PERIODS = {"s": "second", "m": "minute", "h": "hour", "d": "day", "w": "week", "mo": "month", "y": "year"}


def metric_name(name: str, unit: str, *, is_counter: bool, is_gauge: bool) -> str:
    """Return a metric's name with its suffixes, or an empty string if the name has no valid character."""
    words = list(filter(None, _SEPARATORS.split(name)))
    if not words:
        return ""
    words += [word for word in _unit_words(unit) if word not in words]
    if last := "total" if is_counter else "ratio" if is_gauge and unit == "1" else "":
        words = [*(word for word in words if word != last), last]
    return "_".join(["", *words] if words[0][0].isdigit() else words)


def unit_name(unit: str) -> str:
    """Return a unit as Prometheus' metadata shows it, such as ``bytes_per_second`` for ``By/s``."""
    return "_".join(_unit_words(unit)).strip("_")


def _unit_words(unit: str) -> list[str]:
    """Return the suffixes for the numerator and the denominator. Annotations such as ``{request}`` have none."""
    main, _, period = ("" if "{" in part or "}" in part else part.strip() for part in unit.partition("/"))
    main = _SEPARATORS.sub("_", _UNITS.get(main, main)).lstrip("_")
    period = _SEPARATORS.sub("_", _PERIODS.get(period, period)).strip("_")
    return list(filter(None, (main.rstrip("_"), f"per_{period}") if period else (main,)))


def labels_of(attributes: Mapping[str, str]) -> dict[str, str]:
    """Convert attributes to labels. The values of attributes that get the same name are joined. Raises ValueError."""
    labels: dict[str, str] = {}
    for key, value in sorted(attributes.items()):
        name = _INVALID_IN_LABEL.sub("_", key)
        if name[:1].isdigit():
            name = f"key_{name}"
        elif name[:1] == "_" and name[:2] != "__":
            name = f"key{name}"
        if not name.strip("_"):
            raise ValueError(f'the attribute "{key[:40]}" has no ASCII letter or digit for a label name; rename it')
        labels[name] = f"{labels[name]};{value}" if labels.get(name) else value
    labels.pop(NAME_LABEL, None)
    return labels
