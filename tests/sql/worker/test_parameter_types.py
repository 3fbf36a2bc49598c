"""The parameter types that DuckDB's binder determines."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pyarrow as pa
import pytest

from dsdbd.sql.protocol import InstanceLimits
from dsdbd.sql.statements.parameters import parameter_names
from dsdbd.sql.worker.functions import Functions
from dsdbd.sql.worker.instance import Instance
from dsdbd.sql.worker.parameter_types import TIMESTAMPTZ, base_type, infer_types

if TYPE_CHECKING:
    from collections.abc import Iterator

COLUMNS = {"time": pa.timestamp("us", "UTC"), "host": pa.string(), "v": pa.float64(), "n": pa.int64(), "up": pa.bool_()}


@pytest.fixture(scope="module")
def instance(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Instance]:
    found = Instance(InstanceLimits(256 << 20, 1, 0), str(tmp_path_factory.mktemp("temp")), "duckdb", Functions())
    found.register("m", pa.schema(COLUMNS).empty_table())
    yield found
    found.close()


def types_of(instance: Instance, text: str, **declared: str) -> list[str]:
    text = text if text.startswith(("SELECT", "WITH")) else f"SELECT 1 FROM m WHERE {text}"
    found = infer_types(instance, text, {name.strip("p"): kind for name, kind in declared.items()})
    names = parameter_names(instance.parse(text).tree)
    return [base_type(found.get(name, "?")).replace(TIMESTAMPTZ, "TIMESTAMPTZ") for name in names]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        # Comparisons
        ("n * 1.0 / n > $1 AND n * 1.0 > $2 AND n > $3", "DOUBLE DECIMAL BIGINT"),
        ("time BETWEEN $1 AND $2 AND host IN ($3, $4) AND up = $5", "TIMESTAMPTZ TIMESTAMPTZ VARCHAR VARCHAR BOOLEAN"),
        ("host = ANY($1) AND v + n <> ALL($2) AND $3 IN (SELECT v FROM m)", "VARCHAR[] DOUBLE[] DOUBLE"),
        ("(time, host) > ($1, $2) AND (n, v) IN (($3, 1), (2, $4))", "TIMESTAMPTZ VARCHAR BIGINT DOUBLE"),
        ("WITH a AS (SELECT max(time) AS t FROM m WHERE v > $2) SELECT * FROM a WHERE t < $1", "TIMESTAMPTZ DOUBLE"),
        ("WITH unused AS (SELECT v + $1 FROM m WHERE time > $2) SELECT $3::int", "DOUBLE TIMESTAMPTZ INTEGER"),
        ("SELECT host FROM m GROUP BY 1 HAVING count(*) > $1 AND avg(n) > $2 LIMIT $3", "BIGINT DOUBLE BIGINT"),
        (
            "SELECT CASE WHEN $1 THEN $2 ELSE v END, coalesce($3, n), greatest(v, $4) FROM m",
            "BOOLEAN DOUBLE BIGINT DOUBLE",
        ),
        # DuckDB computes integers here, but PostgreSQL would not truncate 0.5.
        ("SELECT 1 FROM (SELECT extract(hour FROM time) AS h, n FROM m) WHERE h > $1 AND n > $2", "DECIMAL BIGINT"),
        ("round(n) > $1 AND extract(minute FROM time) * $2 > 1", "DECIMAL DECIMAL"),
        # Several uses
        ("n > $1 AND v > $1", "DOUBLE"),
        ("($1 IS NULL OR time > $1) AND ($2 = '' OR v > $2::double)", "TIMESTAMPTZ VARCHAR"),
        ("SELECT $1 + INTERVAL '1 day' FROM m WHERE time >= $1", "TIMESTAMPTZ"),
        # Arithmetic
        ("v + $1 > $2 AND n % $3 = $4 AND n / $5 > 1", "DOUBLE DOUBLE BIGINT BIGINT DOUBLE"),
        ("v > -$1 AND v > $2 * $3 AND n > $4 * 1000", "DOUBLE DOUBLE DOUBLE BIGINT"),
        ("time > now() - $1 AND time - $2 > INTERVAL '1 day'", "INTERVAL TIMESTAMPTZ"),
        ("time > $1 - INTERVAL '1 day' AND time < now() + $2 * INTERVAL '1 hour'", "TIMESTAMPTZ DOUBLE"),
        ("time BETWEEN $1::timestamptz - $2 AND $3 + INTERVAL '1 day'", "TIMESTAMPTZ INTERVAL TIMESTAMPTZ"),
        ("SELECT 1 FROM m a ASOF JOIN m b ON a.time >= b.time - $1", "INTERVAL"),
        ("SELECT now() - $1, max(time) - $2 FROM m", "INTERVAL TIMESTAMPTZ"),
        ("SELECT floor(v / $1), time_bucket($2, time) FROM m GROUP BY floor(v / $1), 2", "DOUBLE INTERVAL"),
        # Functions and casts
        (
            "SELECT round(v, $1), abs($2), length($3), date_trunc('day', $4) FROM m",
            "INTEGER DOUBLE VARCHAR TIMESTAMPTZ",
        ),
        ("SELECT quantile_cont(v, $1) > $2, approx_quantile(v, $3) FROM m", "DOUBLE DOUBLE FLOAT"),
        ("SELECT avg(v) OVER (ORDER BY time RANGE $1 PRECEDING) FROM m", "INTERVAL"),
        ("SELECT * FROM generate_series($1::timestamptz, $2, $3)", "TIMESTAMPTZ TIMESTAMPTZ INTERVAL"),
        ("SELECT * FROM unnest($1::int[]) AS t (x) WHERE x > $2", "INTEGER[] INTEGER"),
        ("SELECT $1::numeric, $2::uuid, $3", "DECIMAL UUID ?"),
        ("SELECT * FROM (VALUES (1.5, $1), ($2, now()))", "TIMESTAMPTZ DECIMAL"),
        ("SELECT v, time FROM m UNION ALL SELECT $1, $2", "DOUBLE TIMESTAMPTZ"),
        ("host LIKE '%' || $pattern AND v > $low", "DOUBLE VARCHAR"),
        # Binding does not evaluate anything.
        ("SELECT error('ran') FROM range(1000000000000) WHERE range > $1", "BIGINT"),
    ],
)
def test_types(instance: Instance, text: str, expected: str) -> None:
    assert types_of(instance, text) == expected.split()


def test_declared_types_determine_the_other_parameters(instance: Instance) -> None:
    assert types_of(instance, "n * $1 > $2", p1="DOUBLE") == ["DOUBLE", "DOUBLE"]
    assert types_of(instance, "coalesce($1, n) > $2", p1="DOUBLE") == ["DOUBLE", "DOUBLE"]
    assert types_of(instance, "time > $1 - $2", p1=TIMESTAMPTZ) == ["TIMESTAMPTZ", "INTERVAL"]


@pytest.mark.slow_except(term=["v > ${}"])
@pytest.mark.parametrize("term", ["v > ${}", "v * ${} > 1", "(v + {0}) * ${0} > 1"])
def test_work_is_bounded_for_many_parameters(instance: Instance, term: str, monkeypatch: pytest.MonkeyPatch) -> None:
    bound: list[str] = []
    bind = instance.parameter_types
    monkeypatch.setattr(instance, "parameter_types", lambda text: bound.append(text) or bind(text))
    assert types_of(instance, " OR ".join(map(term.format, range(1, 201)))) == ["DOUBLE"] * 200
    assert len(bound) <= 30
