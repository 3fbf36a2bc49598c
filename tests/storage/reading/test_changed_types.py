"""A field with values of several types is one field for queries."""

from __future__ import annotations

import numpy as np
import pyarrow as pa

from dsdbd.model.columns import Column
from dsdbd.model.field_type import FieldType
from dsdbd.model.predicate import EVERY_SERIES
from dsdbd.model.scan import Edge, ScanChunk, ScanRequest, SeriesSet
from dsdbd.model.series import Series
from dsdbd.storage.reading.changed_types import of_one_type, summarize, with_all_keys

FLOAT, INTEGER, STRING = FieldType.FLOAT, FieldType.INTEGER, FieldType.STRING
STORED = {"v": FLOAT, "v\rinteger": INTEGER, "w": INTEGER}


def test_summary_lists_mixed_field_once_with_its_query_type() -> None:
    found = summarize({"s": STRING, "s\rfloat": FLOAT, **STORED}, {"host"}, ())
    assert found.fields == {"s": FLOAT, "v": FLOAT, "w": INTEGER}
    assert found.changed == {"s": {"s": STRING, "s\rfloat": FLOAT}, "v": {"v": FLOAT, "v\rinteger": INTEGER}}


def test_edge_hint_is_used_only_if_all_types_are_numeric() -> None:
    request = ScanRequest(
        measurement="m", predicate=EVERY_SERIES, min_ns=0, max_ns=9, fields=["v", "w"], edge=Edge(1, newest=True)
    )
    changed = summarize(STORED, set(), ()).changed
    assert with_all_keys(request, changed).fields == ["v", "v\rinteger", "w"]
    assert with_all_keys(request, changed).edge == request.edge
    changed = summarize({"v": FLOAT, "v\rstring": STRING}, set(), ()).changed
    assert with_all_keys(request, changed).edge is None


def test_rows_are_split_by_type() -> None:
    series = SeriesSet.of("m", [Series("m", (("host", "a"),)), Series("m", (("host", "b"),))])
    fields = {
        "v": Column(FLOAT, np.array([1.5, 0, 0, 2.5, 0]), np.array([1, 0, 0, 1, 0], bool)),
        "v\rinteger": Column(INTEGER, np.array([0, 2, 0, 7, 3]), np.array([0, 1, 0, 1, 1], bool)),
        "w": Column(STRING, pa.array(["a", "b", "c", "d", "e"])),
    }
    piece = ScanChunk(series, np.array([0, 1], np.int32), np.array([0, 3]), np.arange(5), fields)
    found = {}
    for part in of_one_type(piece, summarize({**STORED, "w": STRING}, set(), ()).changed):
        assert set(part.fields) <= {"v", "w"}
        of_row = part.spread(np.array([0, 1], np.int32)).tolist()
        columns = {key: column.to_arrow().to_pylist() for key, column in part.fields.items()}
        for at, time_ns in enumerate(part.time_ns.tolist()):
            found[time_ns] = of_row[at], {key: cells[at] for key, cells in columns.items()}
    assert found == {
        0: (0, {"v": 1.5, "w": "a"}),
        1: (0, {"v": 2, "w": "b"}),
        2: (0, {"w": "c"}),
        3: (1, {"v": 2.5, "w": "d"}),  # stored with both types: the type that SHOW FIELD KEYS prefers wins
        4: (1, {"v": 3, "w": "e"}),
    }
