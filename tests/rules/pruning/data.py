"""Data whose schema differs from host to host, in databases with several shard layouts."""

import random

from dsdbd.meta.commands import CreateShardGroups, UpdateRetentionPolicy
from dsdbd.meta.state import Partition
from dsdbd.meta.state.partitions import value_hash
from tests.live.daemons import free_port, wait_until
from tests.rules.downsampling import history
from tests.rules.downsampling.history import DAY, HOUR

START = history.RAW_FROM - DAY
HOSTS = (*"abcdefg", "A", "a b", "a,dc=x", "a.b", "a|b", "it's", "é世", "c:\\d", "1")
_RETYPED = ",changed={},widened={}i"
"""On the second day, only one host has these fields, with other types."""
BY_HOST = Partition("host")
LAYOUTS = {
    "plain": [BY_HOST, BY_HOST],
    "mixed": [Partition("host", ("a", "a b"), 7), Partition("dc"), None, BY_HOST],
    "old": [BY_HOST, BY_HOST],
    "named": [Partition("_name"), Partition("le")],
}
"""The partition of each day's shard group, by database. The first day of ``old`` is downsampled."""


def start(cluster, size):
    first = cluster.add(pgsql_port=free_port(), settings=history.SETTINGS).start()
    for _ in range(size - 1):
        cluster.add(join=[first.meta_address], pgsql_port=free_port(), settings=history.SETTINGS).start()
    cluster.wait_servers(size)
    wait_until(lambda: first.call(lambda services: services.node.metadata.state.feature_level) >= 5, "feature level 5")
    wait_until(lambda: all(node.call(_trusts_all_nodes) for node in cluster.running()), "all nodes have been probed")
    return cluster.running()


def _trusts_all_nodes(services):
    """New members doubt their replicas until they have exchanged probes, and a refused read costs another request."""
    verdict, own = services.repair.verdict, services.node.data_id
    peers = [services.detector.peer(one.id) for one in services.node.metadata.state.data_nodes if one.id != own]
    return verdict.is_settled() and all(peer and peer.started_ns and peer.report.settled for peer in peers)


def create(node, database, partitions, shard_count=0):
    def propose(command):
        node.call(lambda services: services.node.metadata.propose(command))

    history.create(node, 2, database)
    propose(UpdateRetentionPolicy(database, "autogen", shard_count=shard_count))
    for day, partition in enumerate(partitions):
        propose(CreateShardGroups(database, "autogen", ((START + day * DAY) * 10**9,), partition=partition))


def has_host(node, database, host):
    """Return whether a node owns a host's shard in the first shard group."""

    def owns(services):
        shards = services.node.metadata.state.databases[database].policies["autogen"].shard_groups[0].shards
        return services.node.data_id in shards[value_hash(host) % len(shards)].owners

    return node.call(owns)


def load(cluster, seed):
    """Create each database of ``LAYOUTS``, and a copy with the suffix ``_one`` that has one shard per group."""
    nodes = cluster.running()
    for name, partitions in LAYOUTS.items():
        lines = list(_lines(random.Random(seed), len(partitions)))
        for database, shard_count in ((name, 5), (f"{name}_one", 1)):
            create(nodes[0], database, partitions, shard_count)
            cluster.barrier()
            # Large and small writes are divided among the shards by different code.
            history.write(nodes[1], lines[8:], database)
            history.write(nodes[2], lines[:8], database)
            history.write(nodes[0], [f'cpu,host=c changed="text",widened=0.5 {START + DAY + 1}'], database)
            history.write(nodes[0], [f"retyped,host=a value=1 {START}"], database)
            history.write(nodes[0], [f'retyped,host=c value="text" {START + DAY}'], database)
    for database in ("old", "old_one"):
        nodes[0].rows(f"ALTER RETENTION POLICY autogen ON {database} {history.clause()}")
    wait_until(lambda: [one["pending"] for one in nodes[0].status()["downsampling"]] == [0, 0], "downsampling", 90, 0.5)
    history.create(nodes[0], 1, "target")
    cluster.barrier()


def _series():
    """Yield series keys with templates for their fields."""
    for number, host in enumerate(HOSTS):
        tag = "host=" + host.replace(",", "\\,").replace(" ", "\\ ").replace("=", "\\=")
        extra_tags = {"b": ",rack=r1", "d": ",status=ok", "e": ",DC=x", "f": ",t=x"}.get(host, "")
        extra_fields = {"a": ',status="bad"', "b": ",rare={}"}.get(host, "")
        for dc in "xy"[: 1 + number % 2]:
            yield f"cpu,{tag},dc={dc}{extra_tags}", "value={},n={}i" + _RETYPED + extra_fields
        yield f"mem,{tag}", 'value={}i,rack="r2"' + {"b": ',n="text"', "g": ",Value={}"}.get(host, "")
        yield f"clash,{tag}", "value={}" + {"c": ',host="a"', "f": ',host="c"'}.get(host, "")
    yield "cpu,dc=x", "value={}"
    yield "cpu,dc=z,xhost=a", "value={}"
    yield "cpu", "value={}"
    yield "clash,dc=x", 'value={},host="b"'
    yield "lone,host=b", "value={},only={}"
    yield "lone,host=e", 'value={},n="text"'
    yield "level,host=a", "value={}"
    yield "level,host=c", 'state="off"'
    for host in "abcd":
        yield f"latency,host={host}", "count=9,sum={},1=3,2=5,+Inf=9"


def _lines(rng, days):
    """Yield points with distinct timestamps, so that row order is defined. Only some hosts get summaries."""
    for number, (key, fields) in enumerate(_series(), 2):
        for day in range(days):
            for hour in rng.sample(range(24), 2):
                for minute in (0, 30) if "host=b" in key or "host=e" in key else (0,):
                    values = (fields.replace(_RETYPED, "") if day == 1 else fields).format(*rng.sample(range(100), 6))
                    yield f"{key} {values} {START + day * DAY + hour * HOUR + minute * 60 + number}"
