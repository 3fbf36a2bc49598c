"""Old points for the downsampling tests, random queries on them, and helpers to downsample and compare."""

import json
import math
import random
import re
import time

from tests.live.daemons import free_port, request, wait_until
from tests.live.pgsql import wire

HOUR, DAY = 3600, 86400
START = 1_711_670_400
"""2024-03-29, two days before Europe changes to daylight saving time, and three days before the next month."""
DAYS, OLD_DAYS = 6, 4
END, RAW_FROM = START + DAYS * DAY, START + OLD_DAYS * DAY
SETTINGS = {"retention": ['check-interval = "1s"']}
NUMERIC = ("count", "sum", "mean", "min", "max", "spread", "stddev", "first", "last")
FUNCTIONS = {
    **dict.fromkeys(("f", "i", "counter", "sparse", "retyped", "constant", "i::float"), NUMERIC),
    "huge": ("count", "mean", "min", "max", "first", "sum"),
    "s": ("count", "first", "last"),
    "b": ("count", "first", "last", "min", "max"),
}


def grow(cluster, count):
    """Start nodes, the first of which accepts PostgreSQL clients."""
    first = cluster.add(settings=SETTINGS, pgsql_port=free_port()).start()
    others = [cluster.add(settings=SETTINGS, join=[first.meta_address]).start() for _ in range(count - 1)]
    cluster.wait_servers(count)
    return [first, *others]


def create(node, replication=1, database="d"):
    node.rows(f"CREATE DATABASE {database} WITH REPLICATION {replication} SHARD DURATION 1d")


def write(node, lines, database="d"):
    response = node.write("\n".join(lines), db=database, precision="s", consistency="all")
    assert response.status == 204, response.body


def write_regular(node, database="d"):
    """Write a gauge, a counter with resets and a state every minute for two hosts."""
    rng, lines = random.Random(1), []
    for host in "ab":
        total = 0
        for second in range(START, END, 60):
            total = rng.randrange(5) if rng.random() < 0.002 else total + rng.randrange(100)
            lines.append(f"m,host={host} v={rng.uniform(5, 30)},total={total}i,on={second % 20000 < 6000} {second}")
    write(node, lines, database)


def write_irregular(node, seed):
    """Write sparse fields of every type out of order, with overwrites, a delete and a changed field type."""
    rng, lines = random.Random(seed), []
    series = [("m,host=a,room=x", 150), ("m,host=b,room=x", 400), ("m,host=c", 5000), ("n,host=a", 700)]
    for key, gap in [*series, *((f"small{number},host=a", 2500) for number in range(18))]:
        second, counter, states, absent = START, 0, {}, []
        while second < END:
            counter = rng.randrange(3) if rng.random() < 0.01 else counter + rng.randrange(10**9)
            if not states or rng.random() < 0.02:
                states = {"s": f'"{rng.choice(["", "on", "off", "é"])}"', "b": rng.random() < 0.5, "constant": 0.5}
                absent = rng.sample([*FUNCTIONS, *["sparse"] * 4], 3)
            fields = states | {
                "f": rng.uniform(-50, 50),
                "i": f"{rng.randrange(-30, 40)}i",
                "counter": f"{counter}i",
                "huge": f"{2**62 + rng.randrange(2**40)}i",
                "retyped": f"{rng.randrange(90)}{'i' * ((second - START) // DAY % 2)}",
                "sparse": rng.gauss(1000, 1),
            }
            chosen = ",".join(f"{name}={value}" for name, value in fields.items() if name not in absent)
            lines.append((second, f"{key} {chosen} {second}"))
            second += 0 if rng.random() < 0.002 else gap + rng.randrange(-3, 4) * (gap > 150)
    rng.shuffle(lines)
    for part in (lines[::2], lines[1::2]):
        for day in range(DAYS):
            write(node, [line for second, line in part if (second - START) // DAY == day])
    node.rows(f"DELETE FROM m WHERE host = 'a' AND time > {START + 5000}s AND time < {START + 20000}s", db="d")


def random_query(rng):
    """Return an aggregate query whose bounds and buckets are whole hours."""
    fields = rng.choices(sorted(FUNCTIONS), k=rng.choice((1, 1, 2, 4)))
    calls = [f"{rng.choice(FUNCTIONS[field])}({field})" for field in fields]
    low, high = sorted(rng.sample(range(START - HOUR, END + 2 * HOUR, HOUR), 2))
    where = f"time >= {low}s AND time < {high}s" + rng.choice(("", "", " AND host = 'a'", " AND room != 'x'"))
    bucket = rng.choice(("", "", "1h", "2h", "5h, 1h", "1d", "1w", "1mo"))
    dimensions = [*([f"time({bucket})"] if bucket else []), *rng.choice(([], [], ["host"], ["room"], ["*"]))]
    is_numeric = all(FUNCTIONS[field] is NUMERIC for field in fields)
    if bucket and is_numeric and rng.random() < 0.3:
        calls[0] = f"{rng.choice(('derivative', 'difference', 'cumulative_sum'))}({calls[0]})"
    elif len(calls) == 1 and calls[0].startswith(("min", "max", "first", "last")) and rng.random() < 0.3:
        calls.append("host")
    calls[0] += " AS x"
    text = f"SELECT {', '.join(calls)} FROM {rng.choice(('m', 'm', 'm', 'n', 'm, n', '/.*/'))} WHERE {where}"
    text += f" GROUP BY {', '.join(dimensions)}" if dimensions else ""
    text += rng.choice(("", " fill(none)", " fill(previous)", " fill(0)")) if bucket else ""
    if is_numeric and rng.random() < 0.1:
        return f"SELECT median(x), sum(x) FROM ({text})"
    return text + rng.choice(("", "", " ORDER BY time DESC", " LIMIT 3")) + rng.choice(("", " tz('Europe/Berlin')"))


def clause(interval="1h"):
    """Return the clause that downsamples the points before ``RAW_FROM``."""
    return f"DOWNSAMPLE TO {interval} AFTER {int(time.time()) - RAW_FROM - HOUR}s"


def enable(node, interval="1h"):
    node.rows(f"ALTER RETENTION POLICY autogen ON d {clause(interval)}")


def is_finished(node):
    return [one["pending"] for one in node.status()["downsampling"]] == [0]


def downsample(*nodes, interval="1h"):
    enable(nodes[0], interval)
    wait_finished(*nodes)


def wait_finished(*nodes):
    try:
        wait_until(lambda: all(map(is_finished, nodes)), "downsampling has finished", 90, 0.1)
    except AssertionError as error:
        status = nodes[0].status()
        raise AssertionError(status["notices"] + status["problems"]) from error


def result(node, statement, database="d"):
    response = node.query(statement, db=database, epoch="s")
    assert "results" in response, (statement, response)
    return response["results"][0]


def warning(found):
    return " ".join(one["text"] for one in found.pop("messages", []))


def sql(node, text, database="d", dialect="duckdb"):
    """Return the document of ``/sql``, and the warnings. Only PostgreSQL clients can choose another dialect."""
    if dialect == "postgresql":
        return _postgresql(node, text, database)
    response = request("POST", node.url("/sql", db=database), text.encode())
    return response.json, " ".join(value for name, value in response.headers.items() if "warning" in name.lower())


def _postgresql(node, text, database):
    with wire.Wire(node) as link:
        link.begin(database=database, options="-c dsdb.dialect=postgresql")
        received = link.ask(text)
    notices = " ".join(wire.fields(content)["M"] for letter, content in received if letter == b"N")
    document = {"rows": [list(_cells(content)) for letter, content in received if letter == b"D"]}
    for letter, content in received:
        if letter == b"E":
            return {"error": wire.fields(content)["M"]}, notices
        if letter == b"T":
            document["columns"] = content
    return document, notices


def _cells(row):
    at = 2
    while at < len(row):
        size = int.from_bytes(row[at : at + 4], signed=True)
        text, at = row[at + 4 : at + 4 + size].decode(), at + 4 + max(size, 0)
        yield None if size < 0 else json.loads(text) if re.fullmatch(r"-?[\d.]+(e[+-]\d+)?", text) else text


def promql(node, text, database="d", step=HOUR, seconds=(START + HOUR, END)):
    times = {"start": str(seconds[0]), "end": str(seconds[1]), "step": str(step)}
    found = node.get(f"/prometheus/{database}/api/v1/query_range", query=text, **times).json
    for series in found.get("data", {}).get("result", []):
        series["values"] = [[second, float(value)] for second, value in series["values"]]
    return found


def is_close(first, second):
    """Compare JSON values. Floats may differ by a factor of 1e-9, or by 1e-9 if they are smaller than 1."""
    if isinstance(first, dict) and isinstance(second, dict):
        return first.keys() == second.keys() and all(is_close(first[key], second[key]) for key in first)
    if isinstance(first, list) and isinstance(second, list):
        return len(first) == len(second) and all(map(is_close, first, second))
    if {type(first), type(second)} in ({float}, {float, int}):
        return math.isclose(first, second, rel_tol=1e-9, abs_tol=1e-9)
    return first == second
