"""The compiled table of remembered fields gives the same results as the plain code."""

from __future__ import annotations

import random

import msgspec
import pytest

from dsdbd.model.field_type import TYPES
from dsdbd.model.samples import SampledField
from dsdbd.storage.catalog.series_catalog import SeriesCatalog

compiled = pytest.importorskip("dsdbd.model.compiled_fields")


@pytest.mark.slow_except(count=[1])
@pytest.mark.parametrize("count", [1, 15, 16, 300, 66_000])
def test_results_match_the_plain_code(count: int) -> None:
    chance, catalogs = random.Random(count), [SeriesCatalog(), SeriesCatalog()]
    keys = ["größe", *("k" * size for size in (0, 31, 32, 88, 89, 255, 256, 65_535, 65_536))]
    fields = [SampledField(f"m{n}", keys[n] if n < len(keys) else "v", chance.choice(TYPES)) for n in range(count)]
    for _ in range(2 if count > 1_000 else 30):
        fields[chance.randrange(count)] = SampledField(f"new{chance.random()}", "v")
        chance.shuffle(fields)
        written, catalog = list(fields), chance.choice(catalogs)
        found = compiled.remembered_numbers(written, catalog.id, catalog.fields.numbers)
        assert found.tolist() == catalog.fields.numbers(written).tolist()
        plain = msgspec.msgpack.encode([(name, key, TYPES.index(kind)) for name, key, kind in written])
        assert compiled.encode_fields(written) == plain


def test_an_accepted_field_is_checked_again_only_for_another_schema() -> None:
    fields, catalog, checked = [SampledField("m", "v")], SeriesCatalog(), []
    compiled.remembered_numbers(list(fields), catalog.id, catalog.fields.numbers)

    def accepts(some: list[SampledField], schema: frozenset[SampledField]) -> bool:
        checked.extend(some)
        return schema.issuperset(some)

    full, empty = frozenset(fields), frozenset()
    found = [compiled.all_accepted(fields, schema, accepts) for schema in (full, full, empty, empty, full)]
    assert found == [True, True, False, False, True] and len(checked) == 4
