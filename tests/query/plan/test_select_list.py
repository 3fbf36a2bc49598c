"""Wildcards expand to the tags of a measurement, up to a limit."""

from __future__ import annotations

import pytest

from dsdbd.errors import RequestError
from dsdbd.influxql import ast
from dsdbd.limits import MAX_WILDCARD_TAGS
from dsdbd.model.field_type import FieldType
from dsdbd.query.plan.select_list import expand_dimensions, expand_fields
from dsdbd.query.schema import MeasurementSchema


def test_wildcards_cover_a_limited_number_of_tags() -> None:
    tags = frozenset(f"t{number}" for number in range(MAX_WILDCARD_TAGS))
    most = MeasurementSchema({"v": FieldType.FLOAT}, tags, ())
    more = MeasurementSchema({"v": FieldType.FLOAT}, tags | {"another"}, ())
    everything = ast.Field(ast.Wildcard())
    assert expand_dimensions([ast.Wildcard()], most) == sorted(tags)
    assert len(expand_fields([everything], most, frozenset())) == len(tags) + 1
    assert expand_dimensions([ast.RegexLiteral("^another$")], more) == ["another"]
    assert len(expand_fields([everything], more, frozenset({"another"}))) == len(tags) + 1
    for refused in (
        lambda: expand_dimensions([ast.Wildcard()], more),
        lambda: expand_fields([everything], more, frozenset()),
    ):
        with pytest.raises(
            RequestError, match=f"matches {len(tags) + 1} tags, but the limit is {len(tags)}; list the tags"
        ):
            refused()
