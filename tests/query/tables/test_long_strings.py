"""String columns that exceed Arrow's 2 GiB limit, tested with a lowered limit."""

from __future__ import annotations

import numpy as np
import pyarrow as pa
import pytest

from dsdbd.errors import RequestError
from dsdbd.model.columns import Column
from dsdbd.model.field_type import FieldType
from dsdbd.query import within_text_limit
from dsdbd.query.tables.column_ops import concat, is_dictionary


def strings(*texts: str | None) -> Column:
    valid = np.array([text is not None for text in texts])
    return Column(FieldType.STRING, pa.array(texts, pa.string()), None if valid.all() else valid)


def test_long_strings_are_concatenated_as_dictionaries(monkeypatch: pytest.MonkeyPatch) -> None:
    parts = [strings("a", "b" * 50, "a"), strings(None, "b" * 50), strings("c")]
    plain = concat(parts)
    monkeypatch.setattr("dsdbd.query.tables.long_strings.MAX_COLUMN_TEXT_BYTES", 100)
    joined = concat(parts)
    assert is_dictionary(joined) and not is_dictionary(plain)
    assert joined.values.dictionary.to_pylist() == ["a", "b" * 50, "c"]
    assert joined.to_arrow().to_pylist() == plain.to_arrow().to_pylist() == ["a", "b" * 50, "a", None, "b" * 50, "c"]
    # A dictionary-encoded part can be concatenated again.
    assert concat([joined, strings("d" * 200)]).to_arrow().to_pylist()[-2:] == ["c", "d" * 200]


@pytest.mark.parametrize(
    "error",
    [pa.ArrowInvalid("offset overflow while concatenating arrays"), pa.ArrowCapacityError("more than 2147483646")],
)
def test_string_overflow_error_reports_limit(error: Exception) -> None:
    def fail() -> None:
        raise error

    with pytest.raises(RequestError, match="exceeds the memory limit of 2 GiB of distinct strings"):
        within_text_limit(fail)


def test_other_errors_pass_through() -> None:
    with pytest.raises(pa.ArrowInvalid):
        within_text_limit(pa.array, ["a"], pa.int64())
