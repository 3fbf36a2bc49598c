"""Sends a statement in any language, and returns everything that the client sees, including errors and warnings."""

import itertools
import json
import re
from typing import Any, NamedTuple
from urllib.parse import urlencode

import psycopg
import pyarrow as pa

from dsdbd.http.server.request_body import decompress_snappy
from dsdbd.model.histograms.messages import ReadRequest, ReadResponse
from tests.live.daemons import request

_targets = itertools.count()


class Case(NamedTuple):
    """A statement for one of the functions in this module."""

    client: Any
    text: Any
    arguments: Any = ()

    def send(self, node, database, prune="true"):
        """Return whether the statement succeeded, its result, and the number of reads that other nodes received."""
        node.cluster.network.requests.clear()
        is_ok, result = self.client(node, database, prune, self.text, self.arguments)
        return is_ok, result, node.cluster.network.count("/internal/read")


def influxql(node, database, prune, text, _):
    target = f"target.autogen.copy{next(_targets)}"
    result = node.query(text.replace("TARGET", target), db=database, epoch="s", prune=prune)
    if "TARGET" in text:
        result = json.loads(json.dumps(result).replace(target.rpartition(".")[2], "TARGET"))
        result["stored"] = node.rows(f"SELECT * FROM {target}; SHOW FIELD KEYS FROM {target}", db="target")
    for one in result.get("results", ()):
        if "needs raw points" in one.get("error", ""):  # The first owner that fails decides which measurement is named.
            one["error"] = re.sub(r'measurement "\w+"', "a measurement", one["error"])
    return "error" not in result.get("results", [result])[0], result


def promql(node, database, prune, path, arguments):
    query = urlencode({"prune": prune, **arguments}, doseq=True)
    response = request("GET", node.url(f"/prometheus/{database}/api/v1/{path}?{query}"))
    return response.status == 200, response.json


def remote_read(node, database, prune, matchers, times):
    kinds = ["=", "!=", "=~", "!~"]
    encoded = [{"type": kinds.index(op), "name": name.encode(), "value": text.encode()} for name, op, text in matchers]
    query = {"matchers": encoded, "start_timestamp_ms": times[0] * 1000, "end_timestamp_ms": times[1] * 1000}
    body = pa.compress(ReadRequest(queries=[query]).SerializeToString(), codec="snappy", asbytes=True)
    response = request("POST", node.url("/api/v1/prom/read", db=database, prune=prune), body)
    if response.status != 200:
        return False, response.body
    (result,) = ReadResponse.FromString(bytes(decompress_snappy(response.body, 1 << 24))).results
    return True, [list(result.timeseries), response.headers.get("X-DSDB-Warning")]


def sql(node, database, prune, text, parameters):
    body = json.dumps({"q": text, "db": database, "params": parameters, "prune": prune == "true"}).encode()
    response = request("POST", node.url("/sql"), body, {"Content-Type": "application/json"}, timeout_s=60)
    # An error has no position if the statement was rewritten because of a tag that differs only in case.
    document = {key: value for key, value in response.json.items() if key not in ("position", "line")}
    return response.status == 200, [document, response.headers.get("X-DSDB-Warning")]


def postgresql(node, database, prune, text, parameters, dialect="postgresql"):
    notices = []
    with psycopg.connect(host=node.host, port=node.pgsql_port, dbname=database, user="u", autocommit=True) as session:
        session.add_notice_handler(lambda notice: notices.append(notice.message_primary))
        session.execute(f"SET dsdb.dialect = {dialect}; SET dsdb.prune = {prune}")
        try:
            cursor = psycopg.RawCursor(session).execute(text, parameters or None)
        except psycopg.Error as error:
            return False, str(error)
        return True, [[(one.name, one.type_code) for one in cursor.description], list(map(list, cursor)), notices]
