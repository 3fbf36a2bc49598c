"""Remembers how imports read each field, because the cluster stores neither units nor notations.

The record is local and can be missing or outdated, so it never causes a conversion. See ADR 24.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import asdict, dataclass
from pathlib import Path

from dsdb_cli.importing.state_file import save_state


@dataclass(slots=True)
class Reading:
    """How the tables so far have been read for one field, or for the key ``time``.

    A notation is a character: a decimal separator, or the initial of the order of dates with dots.

    Attributes:
        unit: The unit in which the numbers are stored.
        shown: The notations that the cells have shown.
        guessed: The notations that were assumed for cells such as ``1.234`` and ``01.02.2026``.
        records: The path of the JSON records, with NUL between its keys.
    """

    unit: str = ""
    shown: str = ""
    guessed: str = ""
    records: str = ""

    def add_notation(self, notation: str, *, is_given: bool, is_guessed: bool) -> bool:
        """Record a notation, and return False if it casts doubt on a guess. A flag replaces the earlier notations."""
        if is_given:
            self.shown, self.guessed = notation, ""
        elif is_guessed:
            self.guessed = "".join(sorted({*self.guessed, notation}))
        else:
            self.shown = "".join(sorted({*self.shown, notation}))
        return not self.guessed or len({*self.guessed, *self.shown}) == 1


def load_readings(path: Path) -> dict[tuple[str, str], Reading]:
    """Return the saved readings of a target by measurement and field key, or nothing if there is no readable file."""
    try:
        return {(name, key): Reading(**one) for name, key, one in json.loads(path.read_bytes())}
    except (OSError, ValueError, TypeError):
        return {}


def save_readings(path: Path, readings: Mapping[tuple[str, str], Reading]) -> None:
    """Replace the readings of the given fields, unless the directory is read-only."""
    saved = load_readings(path)
    merged = {field: one for field, one in {**saved, **readings}.items() if one != Reading()}
    if merged != saved:
        save_state(path, [(*field, asdict(one)) for field, one in merged.items()])
