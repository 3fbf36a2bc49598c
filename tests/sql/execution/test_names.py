"""The retention policies in which a table name is looked up."""

import msgspec
import pytest

from dsdbd.meta.state import MetaState
from dsdbd.meta.state.meta_state import Database, RetentionPolicy
from dsdbd.sql.execution.names import default_schema, locations_of
from dsdbd.sql.interface import SqlError, SqlSession

POLICY = RetentionPolicy(name="", duration_ns=0, shard_group_duration_ns=0, replica_n=1)


def database(name, default, *others):
    policies = {one: msgspec.structs.replace(POLICY, name=one) for one in (default, *others)}
    return Database(name=name, policies=policies, default_rp=default)


DATABASES = [
    database("telegraf", "autogen", "week", "odd"),
    database("odd", "autogen", "public", "system"),
    *(database(name, "autogen") for name in ("Week", "system", "plant", "Plant", "secret")),
]
STATE = MetaState(databases={one.name: one for one in DATABASES})


def places(qualifier, **session):
    client = SqlSession(may_read=lambda name: name != "secret", database="telegraf", **session)
    return [f"{place.database}.{place.policy}" for place in locations_of(STATE, client, qualifier)]


@pytest.mark.parametrize(
    ("qualifier", "expected"),
    [
        ((), ["telegraf.autogen"]),
        (("public",), ["telegraf.autogen"]),
        (("PUBLIC",), ["telegraf.autogen"]),
        (("week",), ["telegraf.week"]),
        (("Week",), ["Week.autogen"]),
        (("odd",), ["telegraf.odd"]),
        (("odd", "public"), ["odd.public"]),
        (("ODD", "AUTOGEN"), ["odd.autogen"]),
        (("odd", "system"), ["odd.system", "odd."]),
        (("system",), ["telegraf.", "system.autogen"]),
        (("Plant",), ["Plant.autogen"]),
        (("SECRET",), []),
        (("nowhere",), []),
        (("a", "b", "c"), []),
    ],
)
def test_qualifier_selects_retention_policies(qualifier, expected):
    assert places(qualifier) == expected


def test_search_path_skips_missing_schemas():
    assert places((), search_path=("nowhere", "week", "public")) == ["telegraf.week", "telegraf.autogen"]


def test_name_that_matches_several_databases_is_rejected():
    with pytest.raises(SqlError, match='use "Plant" or "plant"'):
        places(("PLANT",))


def test_default_schema_avoids_a_retention_policy_named_public():
    assert [default_schema(STATE, name) for name in ("telegraf", "odd", "")] == ["public", "autogen", "public"]
