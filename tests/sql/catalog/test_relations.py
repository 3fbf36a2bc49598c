from __future__ import annotations

import re
from pathlib import Path

import pytest

from dsdbd.sql.catalog import TableInfo, relations
from dsdbd.sql.catalog.contents import SESSION_RELATIONS, TABLE_RELATIONS
from dsdbd.sql.catalog.definitions import definitions
from dsdbd.sql.catalog.fixed import FIXED
from dsdbd.sql.catalog.names import FIRST_OID, object_oids
from tests.sql.catalog.asking import TABLES


def test_relation_columns_match_postgresql() -> None:
    made = relations(
        [f"{one.schema}.{one.name}" for one in definitions().values()], "telegraf", ["telegraf"], TABLES, []
    )
    assert made.keys() == definitions().keys()
    for name, table in made.items():
        assert table.column_names == [column.name for column in definitions()[name].columns]


@pytest.mark.slow
def test_table_independent_relations_ignore_tables() -> None:
    others = [name for name in (*FIXED, *SESSION_RELATIONS) if name not in TABLE_RELATIONS]
    given = [f"{definitions()[name].schema}.{name}" if name in definitions() else name for name in others]
    with_tables = relations(given, "telegraf", ["telegraf"], TABLES, ["anna"])
    assert with_tables == relations(given, "telegraf", ["telegraf"], (), ["anna"])
    assert with_tables.keys() == set(others)


def test_measurement_shadows_catalog_relation() -> None:
    tables = [TableInfo("public", "pg_stat_activity", ())]
    assert not relations(["pg_stat_activity"], "telegraf", ["telegraf"], tables, [])
    assert relations(["pg_catalog.pg_stat_activity"], "telegraf", ["telegraf"], tables, [])


def test_tables_and_users_may_reuse_builtin_names() -> None:
    tables = [TableInfo("public", "pg_class", ())]
    found = relations(["dsdb_table_oids", "pg_catalog.pg_roles"], "telegraf", ["telegraf"], tables, ["dsdb", "anna"])
    names = found["dsdb_table_oids"]["lookup_key"].to_pylist()
    assert len(names) == len(set(names))
    roles = found["pg_roles"].select(["rolname", "oid", "rolcanlogin"]).to_pylist()
    assert {"rolname": "dsdb", "oid": 10, "rolcanlogin": True} in roles


def test_table_oid_is_independent_of_other_tables() -> None:
    names = [("telegraf", schema, f"m{number}") for schema in ("public", "one_week") for number in range(2_000)]
    numbers = object_oids(names)
    assert object_oids(names[:10]) == {name: numbers[name] for name in names[:10]}
    assert len(set(numbers.values())) == len(names)
    assert min(numbers.values()) >= FIRST_OID
    assert max(numbers.values()) < 2**31


def test_manual_lists_the_populated_relations() -> None:
    manual = (Path(__file__).parents[3] / "docs/reference/sql.md").read_text()
    table = manual.partition("| Relation | Rows |")[2].partition("\n\n")[0]
    named = {name for row in table.splitlines()[2:] for name in re.findall(r"`([\w.]+)`", row.split("|")[1])}
    assert {name.rpartition(".")[2] for name in named} == {
        name for name in (*FIXED, *SESSION_RELATIONS) if not name.startswith("dsdb_")
    }
