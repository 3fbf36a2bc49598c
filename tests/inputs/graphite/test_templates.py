from __future__ import annotations

import json
import re
import socket
from typing import TYPE_CHECKING

import pytest

from dsdbd.errors import ConfigError
from dsdbd.inputs.graphite.decoder import GraphiteDecoder
from dsdbd.inputs.graphite.templates import Templates
from dsdbd.inputs.message import Message
from dsdbd.model.series import Series
from tests.helpers.parsed_points import lines_of
from tests.inputs.graphite.names import CASES, Case
from tests.live.daemons import free_port, wait_until
from tests.reference.servers.influxd import Influxd, influxd, needs_influxd

if TYPE_CHECKING:
    from pathlib import Path


@pytest.mark.parametrize("case", CASES.values(), ids=CASES)
def test_names_become_measurement_tags_and_field(case: Case) -> None:
    decode = GraphiteDecoder(Templates(case.templates, case.separator, case.tags))
    for name, expected in case.names.items():
        parsed = decode([Message(f"{name} 1 2\n".encode(), 0)])
        assert (lines_of(parsed), parsed.error_count) == ([f"{expected}=1 2000000000"], 0)


def listener(port: int, database: str, case: Case) -> str:
    settings = {
        "enabled": True,
        "bind-address": f"127.0.0.1:{port}",
        "database": database,
        "batch-timeout": "10ms",
        "templates": case.templates,
        "separator": case.separator,
        "tags": case.tags,
    }
    lines = [f"{key} = {json.dumps(value, ensure_ascii=False)}" for key, value in settings.items()]
    return "\n".join(["[[graphite]]", *lines])


def stored(server: Influxd, database: str) -> set[str]:
    result = server.result("SELECT * FROM /.*/ GROUP BY *", db=database)
    found = set()
    for series in result.get("series", []):
        tags = {key: value for key, value in series.get("tags", {}).items() if value}
        key = Series(series["name"], tuple(sorted(tags.items()))).key().decode()
        fields = {
            field
            for row in series["values"]
            for field, value in zip(series["columns"][1:], row[1:], strict=True)
            if value is not None
        }
        found |= {f"{key} {field}" for field in fields}
    return found


@pytest.mark.debian
@pytest.mark.slow
@needs_influxd
def test_influxd_maps_names_identically(tmp_path: Path) -> None:
    ports = {f"d{number}": free_port() for number in range(len(CASES))}
    sections = [
        listener(port, database, case) for (database, port), case in zip(ports.items(), CASES.values(), strict=True)
    ]
    with influxd(tmp_path, sections="\n".join(sections)) as server:
        for (database, port), case in zip(ports.items(), CASES.values(), strict=True):
            with socket.create_connection(("127.0.0.1", port)) as connection:
                connection.sendall("".join(f"{name} 1 2\n" for name in case.names).encode())
            wait_until(lambda: stored(server, database) == set(case.names.values()), f"{case}")  # noqa: B023


@pytest.mark.parametrize(
    ("templates", "problem"),
    [
        (["host.region"], '"host.region" has no measurement or measurement* part'),
        (["a b c d"], '"a b c d" is not of the form [filter] template [tag=value,…]'),
        ([" "], '" " is not of the form [filter] template [tag=value,…]'),
        (["a.* measurement x=1 y=2"], '"a.* measurement x=1 y=2" is not'),
        (["measurement a=b=c"], '"measurement a=b=c": "a=b=c" is not a tag; use key=value'),
        (["measurement a=b,"], '"measurement a=b,": "" is not a tag'),
        (["a*.b measurement"], 'has an invalid filter "a*.b": each part must be a word or *'),
        (["a..b measurement"], 'has an invalid filter "a..b"'),
        (["measurement*.field*"], "has both measurement* and field*"),
        (["measurement.field.field"], "has more than one field part"),
        (
            ["measurement", "host.measurement"],
            '"host.measurement" is the second template with no filter; remove one of them',
        ),
        (["a.* measurement", "a.* x.measurement"], 'is the second template with the filter "a.*"'),
    ],
)
def test_invalid_template_is_reported(templates: list[str], problem: str) -> None:
    with pytest.raises(ConfigError, match=re.escape(problem)):
        Templates(templates)


def test_invalid_tag_is_reported() -> None:
    with pytest.raises(ConfigError, match='tags: "region" is not a tag; use key=value'):
        Templates(tags=["region"])
