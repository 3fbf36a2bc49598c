"""The rows of the table: functions that put a source into one state, and update its model.

Two states are applied in the order of ``STATES``.
"""

import json
import time
from itertools import pairwise

import pyarrow as pa

from dsdbd.model.histograms import messages
from dsdbd.model.histograms.classic import classic_samples
from dsdbd.model.histograms.packing import pack, validated
from tests.inputs.prometheus.requests import STALE_NAN
from tests.live.daemons import request, wait_until
from tests.rules.copies.source import DAY, HOSTS, HOUR, MINUTE, SECOND, TYPES, WEEK, line_protocol, point, stored_values
from tests.rules.downsampling.history import wait_finished


def ordinary_points(source):
    """Every field type, missing tags and fields, and timestamps a nanosecond apart."""
    for at, text in enumerate(("", "=1+1", 'a "b", c', "é")):
        source.write(point("door", {"room": "hall"} if at % 2 else {}, source.now_ns - DAY + at, text=text, on=at > 1))
    source.write(point("door", {}, source.old_ns, large=2**62 + 1, small=5e-324))


def size_limit(source):
    """MAX SIZE has deleted the oldest shard group, and rejects its time range."""
    source.execute("ALTER RETENTION POLICY autogen ON db MAX SIZE 2MB")
    start_ns = source.old_ns - 2 * WEEK
    lines = (f'cpu,host=h1 noise="{source.choose.randbytes(10_000).hex()}" {start_ns + at}' for at in range(250))
    assert source.first.write("\n".join(lines), db="db").status == 204
    source.flush()
    wait_until(lambda: all(group.start_ns > start_ns for group in source.groups()), "the group is deleted")
    source.cluster.barrier()


def mixed_types(source):
    """A shard group has two types of a field, as after concurrent writes. Some series and points have both."""
    header = f"# MIXED-TYPES: {json.dumps({'cpu': {'value': TYPES}})}\n"
    for week, kinds in ((1, (float, str)), (2, (int, float)), (3, (bool, int))):
        for at, kind in enumerate(kinds):
            for minute in range(at, 8, 1 if kind is str else 2):
                time_ns = source.old_ns + week * WEEK + minute * MINUTE
                for host in HOSTS[1 + at : 5 + at]:
                    source.written |= point("cpu", {"host": host}, time_ns, value=kind(source.number()))
    for kind in TYPES:
        values = {key: value for key, value in source.written.items() if _is_mixed(source, key) and key.type == kind}
        assert source.second.write(header + line_protocol(values), db="db", mixed_types="true").status == 204


def _is_mixed(source, key):
    return source.old_ns + DAY < key.time_ns < source.old_ns + 4 * WEEK


def native_histograms(source):
    for time_ns in (source.old_ns, source.old_ns + MINUTE, source.now_ns - DAY):
        for host in HOSTS[:3]:
            counts = [source.choose.randrange(1, 9) for _ in range(3)]
            fields = {
                "count_int": sum(counts),
                "zero_count_int": 0,
                "sum": source.number(),
                "positive_spans": [{"offset": source.choose.randrange(3), "length": 3}],
                "positive_deltas": [after - before for before, after in pairwise([0, *counts])],
            }
            _send(source, {"__name__": "delay", "host": host}, histograms=[fields | {"timestamp": time_ns // 10**6}])
            histogram = validated(messages.Histogram(**fields))
            for suffix, bound, value in classic_samples(histogram):
                name = f"delay{suffix}"
                tags = {"__name__": name, "host": host} | ({"le": bound} if bound else {})
                markers = {"__histogram__": 1.0, "__native__": pack(histogram)} if bound == "+Inf" else {}
                model = source.derived if bound and not markers else source.written
                model |= point(name, tags, time_ns, value=value, **markers)
    # Stale markers end the classic form on two hosts, and the native form on the second.
    end_ns = source.now_ns - DAY + MINUTE
    _send(
        source, {"__name__": "delay", "host": HOSTS[1]}, histograms=[{"timestamp": end_ns // 10**6, "sum": STALE_NAN}]
    )
    for name in ("delay_count", "delay_sum"):
        source.written |= point(name, {"__name__": name, "host": HOSTS[1]}, end_ns, __stale__=1.0)
    for host, markers in ((HOSTS[0], {}), (HOSTS[1], {"__stale__": 1.0})):
        tags = {"__name__": "delay_bucket", "host": host, "le": "+Inf"}
        _send(source, tags, samples=[{"timestamp": end_ns // 10**6, "value": STALE_NAN}])
        source.written |= point("delay_bucket", tags, end_ns, __classic_stale__=1.0, **markers)


def _send(source, tags, **values):
    labels = [{"name": name.encode(), "value": value.encode()} for name, value in tags.items()]
    body = messages.WriteRequest(timeseries=[messages.TimeSeries(labels=labels, **values).SerializeToString()])
    packed = pa.compress(body.SerializeToString(), codec="snappy", asbytes=True)
    url = source.first.url("/api/v1/prom/write", db="db")
    response = request("POST", url, packed, {"Content-Type": "application/x-protobuf"})
    assert response.status == 204, response.body


def database_options(source):
    source.execute("ALTER DATABASE db REPLICA LABEL scraper; ALTER DATABASE db OTLP TRANSLATION PROMETHEUS")
    source.options = ["scraper", "prometheus"]
    for scraper in "ab":
        for minute in range(3):
            tags = {"__name__": "workers", "scraper": scraper}
            source.write(point("workers", tags, source.now_ns - DAY + minute * MINUTE, value=source.number()))


def names_that_differ_in_case(source):
    """Measurements with dedicated and with shared files, tag keys, tag values and fields."""
    times_ns = range(source.old_ns, source.old_ns + HOUR, 5 * MINUTE)
    for name in ("CPU", "kWh", "kwh"):
        source.write(source.readings(times_ns, measurement=name))
    source.write(source.readings([source.now_ns - DAY], measurement="Cpu"))
    for tags in ({"room": "a"}, {"room": "A"}, {"Room": "a"}):
        source.write(point("kWh", tags, source.now_ns - DAY, value=source.number(), Value=source.number()))


def overwrites(source):
    """Whole points and single fields, first in a later file and then in memory."""
    for _ in range(2):
        source.flush()
        keys = [
            key for key in source.written if key.type == "float" and _may_change(key) and not _is_mixed(source, key)
        ]
        source.write({key: source.number() for key in source.choose.sample(keys, 20)})
        source.write(source.readings([source.old_ns], HOSTS[1:3]))


def _may_change(key):
    return key.measurement == "cpu" and key.tags != (("host", HOSTS[0]),)


def future_points_at_an_early_end(source):
    """The old group keeps hidden originals, of which one is outdated by a later write."""
    times_ns = [source.now_ns + hours * HOUR for hours in (6, 7, 30)]
    source.write(source.readings(times_ns))
    _end_early(source)
    source.write(source.readings(times_ns[:1], HOSTS[1:3]))


def type_change_at_an_early_end(source):
    """A field has another type from the second at which a group has ended."""
    source.write(source.readings([time.time_ns() // SECOND * SECOND], measurement="valve"))
    end_ns = -(-_end_early(source) // SECOND) * SECOND
    for host in HOSTS:
        for time_ns in (end_ns, end_ns + MINUTE):
            source.write(point("valve", {"host": host}, time_ns, value="open", n=1))


def _end_early(source):
    """Add a node, and return the time at which the current group ends as a result."""
    count = len(source.groups())
    source.join()
    wait_until(lambda: len(source.groups()) > count, "the group ends early", 180, 0.5)
    wait_until(lambda: source.first.status()["balancing"]["state"] == "balanced", "the moves have finished", 180, 0.5)
    source.cluster.barrier()
    return max(group.end_ns for group in source.groups() if group.original_end_ns)


def deletes(source):
    """By series, time and value, of rows in files. One point is written again afterwards."""
    source.flush()
    middle_ns = source.old_ns + 30 * MINUTE

    def is_of(key, host):
        return key.series == ("cpu", (("host", host),))

    source.delete("DELETE FROM cpu WHERE host = 'h1'", lambda key: is_of(key, "h1"))
    source.delete(
        f"DELETE FROM cpu WHERE host = 'h2' AND time >= {middle_ns}",
        lambda key: is_of(key, "h2") and key.time_ns >= middle_ns,
    )
    source.write(point("cpu", {"host": "h3"}, middle_ns, n=100))
    source.delete("DELETE FROM cpu WHERE n = 100", lambda key: is_of(key, "h3") and key.time_ns == middle_ns)
    source.write(source.readings([source.old_ns], ["h1"]))


def summaries(source):
    """The format of summaries is not modelled. The queries of ``check_database`` compare them with the raw points."""
    source.execute("ALTER RETENTION POLICY autogen ON db DOWNSAMPLE TO 1h AFTER 30d")
    source.cluster.shift_wall_clocks(120)
    wait_finished(*source.nodes)
    source.raw_from_ns = source.now_ns - 30 * DAY
    stored = stored_values(source.nodes, "db")
    source.summaries = {key: value for key, value in stored.items() if key.time_ns < source.raw_from_ns}
    assert any(key.field == "__summary_count_float__value" for key in source.summaries)


def owner_that_is_down(source):
    source.missing = _pattern(source.shards_of(source.second))
    source.flush()
    source.second.kill()
    source.first.wait_down(source.second)
    source.repairs.append(lambda: source.second.process or source.second.start())


def disk_that_is_not_mounted(source):
    """The directory of the database is a link to another disk, which is absent when the node starts."""
    node = source.second if source.second.process else source.first
    source.missing = "|".join(filter(None, [source.missing, _pattern(source.shards_of(node)), "data/db"]))
    link, disk, elsewhere = node.root / "data/db", source.directory / "disk", source.directory / "elsewhere"
    node.stop()
    link.rename(elsewhere)
    link.symlink_to(disk)
    node.start()

    def mount():
        node.stop()
        elsewhere.rename(disk)
        node.start()

    source.repairs.append(mount)


def _pattern(shards):
    return rf"\bshards? (?:\d+(?:,| and|, and) )*(?:{'|'.join(map(str, shards))})\b"


STATES = {
    function.__name__: function
    for function in (
        ordinary_points,
        size_limit,
        mixed_types,
        native_histograms,
        database_options,
        names_that_differ_in_case,
        overwrites,
        future_points_at_an_early_end,
        type_change_at_an_early_end,
        deletes,
        summaries,
        owner_that_is_down,
        disk_that_is_not_mounted,
    )
}
