"""The web UI's pure JavaScript modules, run in the browser."""

from __future__ import annotations

import json
import random
from datetime import datetime
from typing import TYPE_CHECKING, Any
from zoneinfo import ZoneInfo

import pytest

from dsdb_cli.output.table import size_text
from dsdbd.influxql import parse
from dsdbd.influxql.parser.lexer import KEYWORDS

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.helpers.browser import Browser, Page
    from tests.live.daemons import Daemon

pytestmark = pytest.mark.slow


def call(page: Page, module: str, function: str, *arguments: Any) -> Any:
    """Call a function of a web UI module and return its result."""
    texts = ", ".join(json.dumps(one) for one in arguments)
    return page.js(f"import('./page/{module}.js').then((module) => module.{function}({texts}))")


def toggle(page: Page, language: str, query: str, measurement: str, key: str, value: str) -> Any:
    """Return a query after a click on a tag value, or None if the query cannot be filtered."""
    return page.js(
        f"Promise.all([import('./page/explore/{language}.js'), import('./page/explore/conditions.js')]).then("
        f"([one, other]) => {{ const found = one.tagFilter(...{json.dumps([query, key, measurement])});"
        f"return found && other.toggled(found, {json.dumps(value)}); }})"
    )


@pytest.fixture(scope="module")
def loaded(open_daemon: Daemon, browser: Browser, idle_tabs: list[Page]) -> Iterator[Page]:
    """One page for all tests, which is enough because the modules have no state."""
    tab = idle_tabs.pop() if idle_tabs else browser.new_page()
    tab.open(open_daemon.url("/"))
    yield tab
    tab.open("about:blank")
    idle_tabs.append(tab)


@pytest.fixture
def modules(loaded: Page) -> Iterator[Page]:
    yield loaded
    problems, loaded.problems = loaded.problems, []
    assert problems == []


def test_numbers_sizes_and_durations_are_human_readable(modules: Page) -> None:
    def text(function: str, *arguments: Any) -> Any:
        return call(modules, "format", function, *arguments)

    assert [text("shortNumber", one) for one in (0, 12.345, 999.9, 1234, 2_500_000, -0.00012, None)] == [
        "0",
        "12.3",
        "1k",
        "1.23k",
        "2.5M",
        "-1.20e-4",
        "–",
    ]
    for size in (0, 999, 1000, 1536, 27_699_838, 5 * 2**30, 2**52):
        assert text("bytes", size) == size_text(size)
    assert text("bytes", None) == "–"
    assert [text("duration", one) for one in (0.25, 3, 61, 3600, 90_000, 90_061)] == [
        "250 ms",
        "3 s",
        "1 min 1 s",
        "1 h",
        "1 d 1 h",
        "1 d 1 h",
    ]


def test_integers_beyond_javascript_safe_range_remain_exact(modules: Page) -> None:
    numbers = "9223372036854775807,0.1234567890123456789,-9007199254740993,1234567890123456"
    text = f'{{"a":[{numbers}],"b":"x 99999999999999999999"}}'
    parsed = call(modules, "server", "parseExact", text)
    assert parsed["a"] == ["9223372036854775807", 0.12345678901234568, "-9007199254740993", 1234567890123456]
    assert parsed["b"] == "x 99999999999999999999"


@pytest.mark.parametrize("name", ['a"b', "a\\b", "a b", "sélect", "a\nb", "/x/"])
def test_any_name_can_be_used_in_query(modules: Page, name: str) -> None:
    query = call(modules, "explore/influxql", "fieldQuery", "", name, name)
    narrowed = toggle(modules, "influxql", query, name, name, name)
    text = call(modules, "explore/influxql", "inRange", narrowed, {"last": "1h"})
    (statement,) = parse(text)
    assert statement.sources[0].name == name  # type: ignore[attr-defined]
    assert toggle(modules, "influxql", narrowed, name, name, name) == query


def test_time_range_is_substituted_into_query(modules: Page) -> None:
    def text(query: str, **wanted: Any) -> Any:
        return call(modules, "explore/influxql", "inRange", query, wanted)

    query = "select mean(a) from m where $timeFilter group by time($__interval)"
    assert text(query, last="1h") == "select mean(a) from m where time > now() - 1h group by time(15s)"
    assert "time >= 1000ms AND time <= 601000ms group by time(2s)" in text(query, **{"from": 1000, "to": 601_000})


def test_axis_ticks_are_round_values(modules: Page) -> None:
    assert call(modules, "charts/ticks", "valueTicks", 0, 1, 5) == [0, 0.2, 0.4, 0.6, 0.8, 1]
    assert call(modules, "charts/ticks", "valueTicks", -3, 17, 4) == [0, 5, 10, 15]
    day_ms = 86_400_000
    for span_ms in (50, 1000, 60_000, 3_600_000, day_ms, 30 * day_ms, 400 * day_ms, 40_000 * day_ms):
        ticks = call(modules, "charts/ticks", "timeTicks", 1_750_000_000_000, 1_750_000_000_000 + span_ms, 8)
        assert 1 <= len(ticks) <= 9 and len({tick["label"] for tick in ticks}) == len(ticks), span_ms


def test_completion_quotes_names_that_are_keywords(modules: Page) -> None:
    words = modules.js("import('./page/explore/completion.js').then((module) => [...module.KEYWORDS])")
    assert {word.upper() for word in words} == KEYWORDS
    place = call(modules, "explore/completion", "wordAt", "select ex from m", 9)
    offered = call(modules, "explore/completion", "candidates", place, ["exact", "extra"])
    assert {one["label"]: one["text"] for one in offered if "(" not in one["text"]} == {
        "exact": '"exact"',
        "extra": "extra",
    }


def test_completion_offers_only_existing_functions(modules: Page) -> None:
    functions = modules.js("import('./page/explore/completion.js').then((module) => module.FUNCTIONS)")
    two = {"percentile", "sample", "top", "bottom", "pow", "moving_average", "exponential_moving_average"}
    for name in functions:
        if name != "holt_winters":
            parse(f"select {name}(v{', 2' if name in two else ''}) from m")
    assert len(functions) > 30


def test_only_range_vectors_and_strings_need_an_instant_query(modules: Page) -> None:
    instant = ["a[5m]", "(a[5m] offset 1h)", "rate(a[1m])[1h:] @ end()", "((a + b)[1h:1m])", "# c\n('a')", "`(`"]
    ranged = ["1", 'a{b="[5m]"}', "a # [5m]", "(rate (a[5m]))", "sum by (a) (rate((b[5m])))", '{"a"}']
    assert [text for text in instant + ranged if call(modules, "explore/promql", "needsInstant", text)] == instant


def test_promql_steps_end_at_the_end_of_the_range_and_missing_steps_are_gaps(modules: Page) -> None:
    query = "rate(a[$__rate_interval]) + delta(a[$interval])"
    request = call(modules, "explore/promql", "requestOf", query, {"last": "6h"}, [100_500, 21_700_500])
    assert request == {
        "route": "query_range",
        "params": {"query": "rate(a[135s]) + delta(a[2m])", "start": 101, "end": 21_701, "step": 120},
    }
    series = {"name": "a", "samples": [[20, "1.5"], [40, "2"]]}
    curve = call(modules, "explore/promql", "curveOf", series, {"start": 10, "end": 50, "step": 10})
    assert (curve["times"], curve["values"]) == ([10_000, 20_000, 30_000, 40_000, 50_000], [None, 1.5, None, 2, None])


def test_non_finite_values_do_not_affect_the_value_axis(modules: Page) -> None:
    curves = "[{times: [1, 2, 3, 4, 5], values: [NaN, Infinity, -Infinity, 0, 100]}]"
    assert modules.js(f"import('./page/charts/curves.js').then((one) => one.valueExtent({curves}, [1, 5]))") == [0, 105]


@pytest.mark.parametrize(
    ("measurement", "field", "selector", "filtered"),
    [
        ("up", "value", "up", 'up{"a b"="\\"$&"}'),
        ("cpu", "idle", "cpu_idle", 'cpu_idle{"a b"="\\"$&"}'),
        ("disk.io}", "value", '{"disk.io}"}', '{"disk.io}", "a b"="\\"$&"}'),
    ],
)
def test_promql_selector_for_a_field(modules: Page, measurement: str, field: str, selector: str, filtered: str) -> None:
    assert call(modules, "explore/promql", "fieldQuery", "", measurement, {"fieldKey": field}) == selector
    assert toggle(modules, "promql", selector, measurement, "a b", '"$&') == filtered
    assert toggle(modules, "promql", filtered, measurement, "a b", '"$&') == selector


def test_sql_rows_become_lines_in_time_order(modules: Page) -> None:
    types = {"day": "date", "time": "timestamp without time zone", "host": "text", "n": "bigint", "list": "integer[]"}
    rows = [
        ["1970-01-01", "1970-01-01T00:00:02", "a", 2, []],
        ["1970-01-01", "1970-01-01T00:00:01.5", "a", None, []],
        ["1970-01-01", None, "a", 3, []],
        ["1970-01-01", "1970-01-01T00:00:01", None, "9007199254740992", []],
    ]
    columns = [{"name": name, "type": kind} for name, kind in types.items()]
    assert call(modules, "explore/sql", "curvesOfRows", {"columns": columns, "rows": rows}) == [
        {"name": "n", "times": [1000], "values": [2**53]},
        {"name": "host=a", "times": [1500, 2000], "values": [None, 2]},
    ]


@pytest.mark.parametrize(
    ("language", "query", "expected"),
    [
        ("influxql", "select v from m -- where", "select v from m WHERE B -- where"),
        ("influxql", "select v from m where k = 'b' limit 1", "select v from m limit 1"),
        ("influxql", "select v from m where (k::tag='a' and v/2>1/3)", "select v from m where v/2>1/3 AND (A OR B)"),
        ("influxql", "select v from m where v=1 or v=2 fill(0)", "select v from m where (v=1 or v=2) AND B fill(0)"),
        ("influxql", "select v from (select v from m where k =~ /'a/)", "select v from (select v from m where B)"),
        ("influxql", "select m from other", None),
        ("influxql", "delete from m where k = 'b'", None),
        ("sql", "from m where k in ('a') and v between 1 and 2", "from m where v between 1 AND 2 AND (A OR B)"),
        ("sql", "select extract(hour from time) from m;", "select extract(hour from time) from m WHERE B;"),
        ("promql", "sum by (m) (rate(m_v[5m])) / m_w", 'sum by (m) (rate(m_v{k="b"}[5m])) / m_w{k="b"}'),
        ("promql", "m{k='a.', j=\"},\"}", r'm{j="},", k=~"a\\.|b"}'),
        ("promql", 'm{k=~"a.*"}', 'm{k="b"}'),
        ("promql", "more", None),
    ],
)
def test_tag_value_filters_a_typed_query(modules: Page, language: str, query: str, expected: str | None) -> None:
    found = toggle(modules, language, query, "m", "k", "b")
    assert (found and found.replace("\"k\" = 'a'", "A").replace("\"k\" = 'b'", "B")) == expected


def test_statements_are_split_as_the_node_splits_them(modules: Page) -> None:
    deletes = [r"delete from /a;'\/--/", "DROP/*;*/series FROM m WHERE k = ';\\''", "DELETE\u00a0FROM \u201ca;b\u201d"]
    others = ['SELECT a / 2 FROM "; DELETE "', "SHOW MEASUREMENTS WITH MEASUREMENT = /;/", "EXPLAIN DELETE FROM m"]
    separators = [";", " ;;\n", "; -- it's; \n", " /* ; ' */ ;", "; -- c\r"]
    rng = random.Random(1)
    for _ in range(50):
        statements = rng.choices(deletes + others, k=4)
        text = "".join(one + rng.choice(separators) for one in statements)
        steps = call(modules, "explore/influxql", "stepsOf", text)
        assert [parse(step["text"])[0] for step in steps] == list(parse(text))
        assert [bool(step["explain"]) for step in steps] == [one in deletes for one in statements]


@pytest.mark.parametrize("zone", ["UTC", "Europe/Berlin", "America/St_Johns", "Australia/Lord_Howe"])
def test_time_zones_agree_with_zoneinfo(modules: Page, zone: str) -> None:
    hours_s = range(1_704_067_200, 1_735_689_600, 3600)
    local = [datetime.fromtimestamp(one, ZoneInfo(zone)) for one in hours_s]
    call(modules, "zone", "setZone", zone)
    try:
        found = modules.js(
            "Promise.all([import('./page/zone.js'), import('./page/format.js')]).then(([zone, {timeText}]) =>"
            f"{list(hours_s)}.map((s) => [timeText(s * 1000), zone.instantOf(+zone.wallClock(s * 1000)) / 1000]))"
        )
        ticks = call(modules, "charts/ticks", "timeTicks", hours_s[0] * 1000, hours_s[-1] * 1000, 400)
    finally:
        call(modules, "zone", "setZone", "")
    assert found == [[f"{one:%F %T}", one.replace(fold=0).timestamp()] for one in local]
    assert {f"{datetime.fromtimestamp(tick['ms'] / 1000, ZoneInfo(zone)):%T}" for tick in ticks} == {"00:00:00"}
