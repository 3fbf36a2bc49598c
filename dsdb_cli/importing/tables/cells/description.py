"""The one result of detection. Conversion reads nothing else, and -dry-run prints it as flags."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from dsdb_cli.importing.tables.cells.fields import FieldFormat
from dsdb_cli.importing.tables.cells.layout import Layout
from dsdb_cli.importing.tables.cells.plan import HeaderPlan, time_settings
from dsdb_cli.importing.tables.flags import TAG, Setting
from dsdb_cli.importing.tables.times.strings import TimeStrings


@dataclass(frozen=True, slots=True)
class Description:
    """How the cells of a table become points.

    Attributes:
        layout: The position of the header.
        plans: The time, tag and field columns under each header.
        times: The format of each set of time columns.
        zone: The time zone of local times, or an empty string for UTC.
        fields: The type, unit and decimal separator of each imported field, by measurement and key.
    """

    layout: Layout
    plans: Mapping[tuple[str, ...], HeaderPlan]
    times: Mapping[tuple[str, ...], TimeStrings]
    zone: str
    fields: Mapping[tuple[str, str], FieldFormat]

    def settings(self) -> Iterator[Setting]:
        """Yield the flags that give this description with -no-detection."""
        yield from (Setting(*one) for one in self.layout.flags.items())
        for plan in self.plans.values():
            if not plan.is_influx and "unpivot" not in self.layout.flags:  # These formats name their own time column.
                yield from time_settings(plan.time, plan.time_names)
            yield from (Setting("types", TAG, name) for name in plan.chosen_tags())
        for times in self.times.values():
            yield from times.settings(self.zone)
        for (_, key), field in self.fields.items():
            yield from field.settings(key)
