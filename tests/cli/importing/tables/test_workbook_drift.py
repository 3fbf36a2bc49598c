"""Times of a workbook that a formula has filled down."""

import random
import zipfile
from datetime import date, datetime, time, timedelta
from itertools import accumulate

import numpy as np
import openpyxl
import pyarrow as pa
import pytest
from openpyxl.utils.datetime import CALENDAR_MAC_1904

from dsdb_cli.importing.readings import Reading
from dsdb_cli.importing.tables.workbook.drift import rounded_times
from tests.cli.importing.tables.reading import read

START, START_NS, HOUR_NS = datetime(2026, 1, 1), 1_767_225_600 * 10**9, 3_600 * 10**9
HOURS = [START_NS + hour * HOUR_NS for hour in range(50)]
SERIALS = list(accumulate([0.04166666] * 49, initial=46023.0))
"""Each step is 0.6 ms too short."""


def times_of(lines):
    return [int(line.rpartition(" ")[2]) for line in lines]


def saved(directory, columns, *, is_1904=False):
    """Save a sheet whose columns are given as a number format and values, by name."""
    book = openpyxl.Workbook()
    book.epoch = CALENDAR_MAC_1904 if is_1904 else book.epoch
    book.active.append(list(columns))
    for column, (number_format, values) in enumerate(columns.values(), 1):
        for row, value in enumerate(values, 2):
            book.active.cell(row, column, value).number_format = number_format
    book.save(directory / "t.xlsx")
    return directory / "t.xlsx"


@pytest.mark.slow
@pytest.mark.parametrize(("shown", "is_1904"), [("yyyy-mm-dd hh:mm", False), ("yyyy-mm-dd", True)])
def test_times_and_durations_are_rounded(tmp_path, shown, is_1904):
    times, durations = [one - 1_462 * is_1904 for one in SERIALS], [one - 46023 for one in SERIALS]
    lines, _, _ = read(saved(tmp_path, {"time": (shown, times), "run": ("[h]:mm", durations)}, is_1904=is_1904))
    assert lines == [f't run="{hour:02}:00:00" {at}' for hour, at in enumerate(HOURS)]


@pytest.mark.slow
def test_times_of_day_beside_dates_are_rounded(tmp_path):
    days, clocks = zip(*(divmod(one, 1) for one in SERIALS), strict=True)
    path = saved(tmp_path, {"date": ("yyyy-mm-dd", days), "time": ("hh:mm", clocks), "v": ("0", SERIALS)})
    assert times_of(read(path)[0]) == HOURS


@pytest.mark.slow
def test_a_sheet_that_shows_milliseconds_keeps_them(tmp_path):
    path = saved(tmp_path, {"time": ("yyyy-mm-dd hh:mm:ss.000", SERIALS), "v": ("0", SERIALS)})
    assert times_of(read(path)[0])[-1] == HOURS[-1] - 28_000_000


@pytest.mark.slow
def test_an_opendocument_spreadsheet(tmp_path):
    text = '<table:table-cell office:value-type="string" office:string-value="{}"/>'
    cells = '<table:table-cell office:value-type="date" office:date-value="{}"/>'
    cells += '<table:table-cell office:value-type="time" office:time-value="{}"/>'
    rows = [("2026-01-01", "PT01H00M00S"), ("2026-01-01T00:59:59.998", "PT24H59M59.998S")]
    body = "".join(
        f"<table:table-row>{row}</table:table-row>"
        for row in (text.format("time") + text.format("run"), *(cells.format(*row) for row in rows))
    )

    def lines(styles):
        with zipfile.ZipFile(tmp_path / "t.ods", "w") as archive:
            archive.writestr("mimetype", "application/vnd.oasis.opendocument.spreadsheet")
            archive.writestr("META-INF/manifest.xml", "<manifest:manifest/>")
            archive.writestr("content.xml", f'{styles}<table:table table:name="Data">{body}</table:table>')
        return read(tmp_path / "t.ods")[0]

    assert lines("")[1] == f't run="25:00:00" {HOURS[1]}'
    assert lines('<number:seconds number:decimal-places="3"/>')[1] == f't run="24:59:59.998" {HOURS[1] - 2_000_000}'


def after(milliseconds):
    return [START + timedelta(milliseconds=one) for one in milliseconds]


def rounded(cells, shown_s):
    changes = rounded_times(([one] for one in cells), timedelta(seconds=shown_s))
    return [changes[row][0] if row in changes else one for row, one in enumerate(cells)]


@pytest.mark.parametrize(
    "cells",
    [
        after(range(0, 600_000, 7_000)),
        after(range(17_000, 6_000_000, 300_000)),
        after(range(3_000)),
        after(range(0, 9_000, 100)),
        after([0, 2, 60_000]),
        after(second * 1_000 + random.Random(second).randrange(-40, 40) for second in range(900)),
        after(sorted(random.Random(1).sample(range(10**9), 50))),
        after(range(-1, 10**9, 86_400_000)),
        [date(2026, 1, 1), datetime.max, time(1)],
    ],
)
def test_measured_times_are_not_changed(cells):
    assert rounded(cells, 60) == cells


@pytest.mark.parametrize("step", [1, -1])
def test_a_drift_is_removed_in_either_order_beside_a_measured_time(step):
    cells = after([*(second * 1_000 - second // 10 for second in range(1_000)), 10**9 + 678])[::step]
    assert rounded(cells, 1)[::step] == after([*range(0, 1_000_000, 1_000), 10**9 + 1_000])


@pytest.mark.slow
@pytest.mark.parametrize("shown", ["yyyy-mm-dd hh:mm", "m/d/yy h:mm"])
@pytest.mark.parametrize(
    ("serials", "step_s"),
    [
        ([46023 + hour * 0.0416667 for hour in range(1_000)], 3_600),
        ([46023 + hour / 24 - 0.058 / 86_400 for hour in range(50)], 3_600),
        ([round(46023 + step / 144, 5) for step in range(200)], 600),
    ],
    ids=["drift of seconds", "continued column", "five decimals"],
)
def test_times_are_those_that_the_sheet_shows(tmp_path, shown, serials, step_s):
    lines, _, _ = read(saved(tmp_path, {"time": (shown, serials), "v": ("0", serials)}))
    assert times_of(lines) == [START_NS + row * step_s * 10**9 for row in range(len(serials))]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("shown", "last_ms"), [("yyyy-mm-dd hh:mm:ss", 3_000), ("h:mm:ss", 3_000), ("yyyy-mm-dd hh:mm:ss.0", 2_877)]
)
def test_seconds_that_the_sheet_shows_are_kept(tmp_path, shown, last_ms):
    serials = [46023 + hour * 0.0416667 for hour in range(1_000)]
    lines, _, _ = read(saved(tmp_path, {"time": (shown, serials), "v": ("0", serials)}))
    assert times_of(lines)[-1] == START_NS + 999 * HOUR_NS + last_ms * 10**6


class Stored:
    """A target that has points at the given times, or that may not be read."""

    def __init__(self, times):
        self._times = times

    def types(self, *_):
        return set()

    tag_keys = types

    def reading(self, *_):
        return Reading()

    def shard_duration_ns(self):
        return 0

    def points(self, _measurement, first_ns, last_ns):
        if self._times is None:
            return None
        times = np.array([one for one in self._times if first_ns <= one <= last_ns], "M8[ns]")
        return [pa.record_batch({"time": times})]


@pytest.mark.slow
def test_a_repeated_import_does_not_add_rounded_times_beside_drifted_ones(tmp_path):
    path = saved(tmp_path, {"time": ("yyyy-mm-dd hh:mm", SERIALS), "v": ("0", SERIALS)})
    for stored, keeps_drift in ((HOURS, False), ([HOURS[5] + 1], False), ([HOURS[5] - 3_000_000], True), (None, True)):
        lines, _, notes = read(path, target=Stored(stored))
        assert times_of(lines)[5] == HOURS[5] - 3_000_000 * keeps_drift
        assert ("are not rounded" in notes, "are rounded" in notes) == (keeps_drift, not keeps_drift)
