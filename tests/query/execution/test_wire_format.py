"""The encoding of partial results between nodes."""

import numpy as np
import pyarrow as pa

from dsdbd.model.columns import Column
from dsdbd.model.field_type import FieldType
from dsdbd.query.execution.wire_format import _array, _column


def test_missing_strings_of_a_dictionary_stay_missing():
    column = Column(FieldType.STRING, pa.array(["on", "off", "on"]).dictionary_encode(), np.array([True, False, True]))
    assert _column(_array(column)).to_arrow().to_pylist() == ["on", None, "on"]
