"""Line protocol from tables is exact, or the rows are skipped."""

import itertools

import numpy as np
import pyarrow as pa
import pytest

from dsdb_cli.output.table_points import exact_lines
from dsdbd.model.line_protocol.grammar import read_point
from dsdbd.model.line_protocol.line_reader import numbered_lines

NAMES = ["".join(chars) for size in (1, 2) for chars in itertools.product('a\\\n\r\t ,=#"', repeat=size)]
NAMES += ["a" + "\\" * count + end for count in (1, 2, 3) for end in ("", "\n", "a", ",", " ", "=", '"')]


@pytest.mark.slow
@pytest.mark.parametrize("place", range(4), ids=["measurement", "tag key", "tag value", "field key"])
def test_a_name_is_read_back_unchanged_or_skipped(place):
    written = set()
    for name in NAMES:
        measurement, key, value, field = (name if number == place else "x" for number in range(4))
        lines = exact_lines(measurement, {key: pa.array([value])}, np.array([5]), [(field, pa.array([1.5]))])
        assert lines.points + sum(lines.skipped.values()) == 1
        points = [read_point(line, 1) for _, line in numbered_lines(lines.body)]
        expected = ((measurement, ((key, value),)), [(field, 1.5)], 5, ())
        assert [point[1:] for point in points] == [expected] * lines.points, name
        written.update([name] * lines.points)
    assert written >= {"a\\\n", "a\\a", ",=", " a", 'a"', "a\t"}
