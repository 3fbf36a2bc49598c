"""Every bucket gets its own valid retention policy, which its name selects if the name is valid."""

from __future__ import annotations

import random

from dsdb_cli.importing.access.bucket_names import define_buckets
from dsdb_cli.importing.buckets import Bucket, Dbrp, Organization, databases_of, place_buckets
from dsdb_cli.importing.options import BucketOptions
from dsdb_cli.importing.schema import Policy
from dsdb_cli.importing.source import Definition
from dsdbd.coordinator.statements.ddl import _set_bucket
from dsdbd.http.api.bucket_name import resolve_bucket, split_bucket
from dsdbd.influxql import parse
from dsdbd.meta.apply.buckets import set_bucket
from dsdbd.meta.apply.handler import Context, check_name
from dsdbd.meta.state import Database, MetaState, RetentionPolicy, lookups
from dsdbd.meta.state import buckets as state_buckets

_VALID = ["a", "a/autogen", "a/autogen_2", "a/x", "a/x_y", "a b", "a_b", "a_b/x", "b/x"]
_INVALID = ["a/x/y", "a\\b", "a\tb/x", "/x", "..", "a/", "é" * 150, "a/" + "x" * 300]


def test_buckets_are_never_merged_and_keep_their_names() -> None:
    seed = random.Random(58)
    for _ in range(500):
        buckets = []
        for name in seed.sample(_VALID + _INVALID, seed.randint(1, 10)):
            mapping = Dbrp(seed.choice("ab"), seed.choice(["x", "autogen", "z"]), seed.random() < 0.5)
            buckets.append(Bucket(name, name, Organization("1", "o"), Policy(""), (mapping,) * seed.randrange(2)))
        placed = place_buckets("source", buckets, BucketOptions(), "")
        assert placed == place_buckets("source", buckets[::-1], BucketOptions(), "")
        targets = {(one.database, one.policy): one for one in placed}
        assert len(targets) == len(buckets)
        targets |= {(one.database, ""): one for one in placed if one.is_default}
        for one in placed:
            check_name(one.database)
            check_name(one.policy)
            if one.bucket.name in _VALID and not any(bucket.mappings for bucket in buckets):
                assert targets[split_bucket(one.bucket.name)] is one


def test_a_bucket_stays_where_an_earlier_import_has_put_it() -> None:
    def places(names: list[str], prefix: str = "") -> list[tuple[str, str]]:
        rows = [
            {"id": f"{n:016}", "name": name, "database": name, "retentionPolicy": "autogen", "organizationId": "1"}
            for n, name in enumerate(("room", "old", "trial_x"))
        ]
        buckets = [Bucket(f"{n:016}", name, Organization("1", "o"), Policy("")) for n, name in enumerate(names)]
        placed = place_buckets("source", buckets, BucketOptions(prefix=prefix, existing=lambda: rows), "")
        return [(one.database, one.policy) for one in sorted(placed, key=lambda one: one.bucket.id)]

    assert places(["room", "renamed", "x", "room/autogen", "old"]) == [
        ("room", "autogen"),
        ("old", "autogen"),
        ("x", "autogen"),
        ("room", "autogen_2"),
        ("old", "autogen_2"),
    ]
    assert places(["room"], "copy_") == [("copy_room", "autogen")]


def test_every_name_of_a_bucket_still_selects_it() -> None:
    seed = random.Random(90)
    for _ in range(200):
        names = seed.sample(_VALID + _INVALID, seed.randint(1, 8))
        free = seed.sample([(database, policy) for database in "abc" for policy in ("x", "autogen", "z")], 9)
        mapped = {pair: seed.choice(names) for pair in free[: seed.randrange(5)]}
        defaults = dict(list(mapped))  # InfluxDB gives each database one default.
        buckets = [
            Bucket(
                f"{number:016x}",
                name,
                Organization("0" * 16, "o"),
                Policy(""),
                tuple(Dbrp(*pair, defaults[pair[0]] == pair[1]) for pair, target in mapped.items() if target == name),
            )
            for number, name in enumerate(names)
        ]
        placed = place_buckets("source", buckets, BucketOptions(), "")
        databases = {
            one.name: Database(
                one.name, one.default_policy, {own.name: RetentionPolicy(own.name, 0, 1, 1) for own in one.policies}
            )
            for one in databases_of(placed)
        }
        state = MetaState(databases=databases)
        items = list(define_buckets(placed, placed, BucketOptions()))
        for definition in (item for item in items if isinstance(item, Definition)):
            state, _ = set_bucket(state, _set_bucket(parse(definition.statement)[0]), Context(0, 0))

        def found(place, state=state):
            return lookups.policy(state, *place).bucket.name

        explicit = set(mapped)
        for bucket in sorted(buckets, key=lambda one: one.name):
            assert found(resolve_bucket(state, bucket.name)) == found(resolve_bucket(state, bucket.id)) == bucket.name
            database, slash, policy = bucket.name.partition("/")
            if database and (policy or not slash):
                mapped.setdefault((database, policy or "autogen"), bucket.name)
            if not slash:
                defaults.setdefault(database, "autogen")
        mapped |= {(database, ""): mapped[database, policy] for database, policy in defaults.items()}
        lost = {pair for pair, name in mapped.items() if found(state_buckets.mapped(state, *pair)) != name}
        # A derived mapping can be the name of another bucket's retention policy, as "a"."autogen" is for "a/autogen".
        assert not lost & explicit
        assert all(f'mapping "{database}"."{policy}". Its' in str(items) for database, policy in lost)
