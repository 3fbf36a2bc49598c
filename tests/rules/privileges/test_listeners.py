"""Listeners know no users, and write only to their configured database. A new listener needs a row here."""

import socket

from dsdbd.config.schema import listeners
from tests.inputs.collectd.packets import packet
from tests.live.daemons import free_port, request, wait_until
from tests.rules.privileges.roles import administer, start

MESSAGES = {
    "graphite": (socket.SOCK_STREAM, b"graphite 1 1\n"),
    "opentsdb": (socket.SOCK_STREAM, b"put opentsdb 1600000000 1 k=a\n"),
    "udp": (socket.SOCK_DGRAM, b"udp v=1 1"),
    "collectd": (socket.SOCK_DGRAM, packet("collectd", (1, 1.0))),
}


def test_every_listener_has_a_row():
    names = [name for name in vars(listeners) if name.endswith("Config")]
    assert {name.removesuffix("Config").lower() for name in names} == {"http", "admin", *MESSAGES}


def test_listeners_accept_points_without_a_user(cluster, tmp_path):
    ports = {name: free_port() for name in MESSAGES}
    common = ["enabled = true", 'database = "d"', "batch-size = 1"]
    settings = {f"[{name}]": [*common, f'bind-address = "127.0.0.1:{port}"'] for name, port in ports.items()}
    (tmp_path / "types.db").write_text("gauge value:GAUGE:U:U\n")
    settings["[collectd]"].append(f'typesdb = "{tmp_path}/types.db"')
    node = start(cluster, **settings)
    for name, (kind, message) in MESSAGES.items():
        with socket.socket(type=kind) as sender:
            sender.connect((node.host, ports[name]))
            sender.send(message)
            wait_until(lambda name=name: administer(node, f"SELECT * FROM /{name}/"), f"the {name} point is stored")
    url, point = f"http://{node.host}:{ports['opentsdb']}", b'{"metric": "put", "timestamp": 1600000000, "value": 1}'
    assert request("POST", f"{url}/api/put?db=other", point).status == 204
    assert administer(node, "SELECT * FROM put") and not administer(node, "SELECT * FROM other..put")
    assert request("GET", f"{url}/query?q=SHOW+USERS").status == 404
