"""A cluster with automatic balancing, and a record of the points that it must have."""

import time
from collections import Counter

from dsdbd.meta.state import lookups
from tests.inprocess.programs import run_cli
from tests.live.daemons import wait_until

DAY_S, WEEK_S = 86_400, 604_800
SURVEY = "/internal/balancing"


class Growing:
    """``first`` is the only voter, unless ``voters`` is higher. The wall clock starts in the middle of a week.

    A few points are enough to be balanced, unless ``moves_trifles`` is False, which keeps the default settings.
    """

    def __init__(self, cluster, count, clause="", *, voters=1, zones="", moves_trifles=True):
        cluster.shift_wall_clocks(-time.time() % WEEK_S)
        self.cluster, self.nodes, self.points = cluster, [], {}
        self._voters, self._zones = voters, zones
        self._balancing = ["balancing-min-size = 0"] if moves_trifles else []
        self.first = self.join()
        self.join(count - 1)
        self.first.rows(f"CREATE DATABASE d {clause}")

    def join(self, count=1):
        for at in range(len(self.nodes), len(self.nodes) + count):
            settings = {"meta": [f"enabled = {str(at < self._voters).lower()}"], "cluster": [*self._balancing]}
            if self._zones:
                settings["cluster"].append(f'zone = "{self._zones[at]}"')
            join = [one.meta_address for one in self.nodes[:1]]
            self.nodes.append(self.cluster.add(join=join, settings=settings, balanced=True).start())
        return self.nodes[-1]

    def write(self, *offsets_s, node=None, hosts=30, **params):
        """Write a point for each host at each offset from the current time."""
        now_ns = time.time_ns()
        keys = [(now_ns + int(offset_s * 1e9), f"h{host}") for offset_s in offsets_s for host in range(hosts)]
        new = {key: len(self.points) + at for at, key in enumerate(keys)}
        lines = "\n".join(f"m,host={host} v={value}i {at_ns}" for (at_ns, host), value in new.items())
        response = (node or self.first).write(lines, db="d", **params)
        assert response.status == 204, response
        self.points |= new

    def write_weeks(self, count):
        self.write(*(-week * WEEK_S for week in range(1, count + 1)))

    def check_points(self, db="d"):
        """Compare the points from each group boundary on, which excludes the earlier groups, on every node."""
        for at, start_ns in enumerate([0, *(group.end_ns for group in self.groups()[-4:])] * 2):
            expected = sorted([*key, value] for key, value in self.points.items() if key[0] >= start_ns)
            node = self.cluster.running()[at % len(self.cluster.running())]
            assert sorted(node.rows(f"SELECT host, v FROM m WHERE time >= {start_ns}", db=db, epoch="ns")) == expected

    def policy(self, node=None):
        node = node or self.cluster.running()[0]
        return node.call(lambda services: lookups.policy(services.node.metadata.state, "d"))

    def groups(self):
        return self.policy().shard_groups

    def current(self):
        return lookups.group_for_time(self.policy(), time.time_ns())

    def shards(self):
        return [shard for group in self.groups() for shard in group.shards]

    def replicas(self, shards=None):
        """Return the number of replicas on each running node."""
        counts = Counter(owner for shard in shards or self.shards() for owner in shard.owners)
        return [counts[data_id(node)] for node in self.cluster.running()]

    def status(self):
        return self.cluster.running()[-1].get("/cluster/status").json

    def is_in(self, state):
        return (self.status()["balancing"] or {}).get("state") == state

    def wait(self, state="balanced"):
        wait_until(lambda: self.is_in(state), f"balancing is {state}", 180, 0.5)

    def dsdb(self, *arguments):
        command, *rest = map(str, arguments)
        return run_cli(command, "-host", self.first.address, *rest)


def data_id(node):
    return node.call(lambda services: services.node.data_id)
