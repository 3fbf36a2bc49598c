"""The points at which a rare layout can take over from the reading of an ordinary table."""

from __future__ import annotations

from dsdb_cli.importing.tables.rare import csv_grid, cubes, periods, sheet_dates, sheet_grid, side_by_side


class RareLayouts:
    """Everything that other packages may use."""

    csv_table = staticmethod(csv_grid.open_table)
    csv_grid_advice = staticmethod(csv_grid.advice)
    sheet_grid = staticmethod(sheet_grid.find_grid)
    with_true_dates = staticmethod(sheet_dates.with_true_dates)
    in_format = staticmethod(sheet_dates.in_format)
    separated = staticmethod(side_by_side.separated)
    from_cube = staticmethod(cubes.from_cube)
    periods = periods.Periods
