"""One node and a cluster return the results that were recorded from InfluxDB."""

import itertools
import time
from dataclasses import replace

import pytest

from tests.inprocess.cluster import InProcessCluster
from tests.live.daemons import request
from tests.reference.recording import RECORDED_AT, SEQUENCES, TABLES, recorded
from tests.reference.servers.pair import Connection, unintended_difference
from tests.reference.statements.dataset import SETUP

ON_A_CLUSTER = {
    # The default replication factor is three.
    b'"odd name","0s","168h0m0s",1': b'"odd name","0s","168h0m0s",3',
    # This sum is a float, so its last digit depends on the order in which the owners' results are added.
    b",9007199254740998,": b",9007199254740998.0,",
}


class Client(Connection):
    """A client that waits on the cluster's clock."""

    def request(self, method, path, body, headers):
        return request(method, f"http://{self.host}:{self.port}{path}", body, headers)


@pytest.fixture(scope="module", params=[1, 3], ids=["one node", "three nodes"])
def clients(request, tmp_path_factory):
    with InProcessCluster(tmp_path_factory.mktemp("recorded")) as cluster:
        cluster.shift_wall_clocks(int(RECORDED_AT.read_text()) - time.time())
        nodes = cluster.grow(request.param, settings={"http": ["log-enabled = false"]})
        made = [Client(node.host, node.http_port) for node in nodes]
        made[-1].fill([f"{SETUP[0]} WITH REPLICATION 1", *SETUP[1:]])
        cluster.barrier()
        yield made


@pytest.mark.slow_except(clients=[1])
@pytest.mark.parametrize("table", [*TABLES, *SEQUENCES], ids=lambda path: path.stem)
def test_results_match_influxdb(clients, table):
    # A cluster runs a third of the independent statements, because each one costs work on every node.
    chosen = recorded(table)[:: 1 if table in SEQUENCES else len(clients)]
    for old, new in ON_A_CLUSTER.items() if len(clients) > 1 else ():
        chosen = [(step, replace(theirs, body=theirs.body.replace(old, new))) for step, theirs in chosen]
    report = [
        f"{step.text}\n    {found}"
        for client, (step, theirs) in zip(itertools.cycle(clients), chosen)
        if (found := unintended_difference(step.text, step.send(client), theirs))
    ]
    assert not report, f"{len(report)} of {len(chosen)} differ:\n" + "\n".join(report)
