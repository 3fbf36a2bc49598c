"""Input and stored data are never run as code. ``tests/tidy`` also bans pickle, ``eval`` and ``exec`` in the source."""

import pickle

import pytest

from dsdbd.errors import DSDBError
from tests.live.daemons import request
from tests.rules.guarantees.statements import guarantee

PUBLIC_ROUTES = ("/write", "/query", "/api/v1/prom/write", "/api/v1/prom/read", "/v1/metrics")
STORED_FILES = ("wal/*.wal", "data/d/**/*.parquet", "meta/raft/raft.journal", "meta/node.json")


@guarantee("DSDB never unpickles network input or stored data, and never executes either as Python code")
@pytest.mark.parametrize("run", [pickle.loads, exec], ids=["pickle", "source"])
def test_code_in_requests_and_files_is_rejected_without_being_run(cluster, tmp_path, run):
    trace = tmp_path / "trace"
    code = (f"__import__('os').mkdir('{trace}')" if run is exec else f"cos\nmkdir\n(V{trace}\ntR.").encode()
    run(code)
    trace.rmdir()

    (node,) = cluster.grow(1)
    node.rows("CREATE DATABASE d")
    assert node.write(b'm v="%s" 1' % code, db="d").status == 204
    assert node.rows("SELECT v FROM m", db="d", epoch="ns") == [[1, code.decode()]]
    for route in PUBLIC_ROUTES:
        answer = request("POST", node.url(route, db="d"), code, {"Content-Type": "application/x-protobuf"})
        assert answer.status == 400, route
    for route in ("/internal/shards/1?index=1", "/internal/shards/batches?index=1", "/internal/sizes"):
        with pytest.raises(DSDBError) as raised:
            node.call(lambda own, route=route: own.node.peers.call(node.address, "POST", route, code, timeout_s=5))
        assert raised.value.code in ("invalid_request", "corrupt_data"), route

    assert node.stop() == 0
    for pattern in STORED_FILES:
        path = max(node.root.glob(pattern))
        path.write_bytes(code)
        if pattern.startswith("meta"):
            path.with_name(f"{path.name}.copy").write_bytes(code)
            assert node.start(wait=False).wait_exit() == 11
        else:
            node.start().query("SELECT v FROM m", db="d")
            node.kill()
        assert str(path) in node.log
    assert not trace.exists()


@guarantee("it does execute the Python file that you configure")
def test_the_functions_file_is_executed(cluster, tmp_path):
    path = tmp_path / "functions.py"
    path.write_text("import numpy\ndef scaled(x: int) -> int: return numpy.asarray(x) * 1001")
    (node,) = cluster.grow(1, settings={"sql": [f'functions-file = "{path}"']})
    assert b"42042" in node.get("/sql", q="SELECT scaled(42)").body
