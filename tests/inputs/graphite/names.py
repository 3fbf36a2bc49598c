"""Graphite metric names and the points that influxd 1.6.7 stores for them."""

from __future__ import annotations

from typing import NamedTuple


class Case(NamedTuple):
    """A listener's settings, and the expected series and field for each metric name."""

    names: dict[str, str]
    templates: tuple[str, ...] = ()
    separator: str = "."
    tags: tuple[str, ...] = ()


CASES = {
    "no template": Case(
        {"web1.load.shortterm": "web1.load.shortterm value", "a,b=c": r"a\,b=c value", "é..": "é.. value"}
    ),
    "the rest of the name": Case(
        {
            "servers.web1.cpu.load": "cpu_load,host=web1,region=eu value",
            "other.x": "other.x value",
            "servers": "servers value",
            "servers.": "servers.,region=eu value",
            "servers.web1": "servers.web1,host=web1,region=eu value",
        },
        ("servers.* .host.measurement* region=eu",),
        separator="_",
    ),
    "a field": Case(
        {
            "stats.web1.disk.free": "disk,host=web1 free",
            "stats.web1.disk": "disk,host=web1 value",
            "stats.web2.disk.free.more": "disk,host=web2 free",
            "stats.web3.disk.": "disk,host=web3 value",
        },
        ("stats.* .host.measurement.field",),
    ),
    "the rest as field": Case(
        {"a.b.c.d": "b,host=a c_d", "a.c": "c,host=a value"}, ("host.measurement.field*",), separator="_"
    ),
    "words given twice": Case(
        {
            "a.b.c.d.e": "a.c.d,host=b,rack=e value",
            "a.b": "a,host=b value",
            "..b.": ".b. value",
        },
        ("measurement.host.measurement.measurement.rack",),
    ),
    "a tag of several parts": Case({"a.b.cpu": "cpu,host=a.b value"}, ("host.host.measurement",)),
    "tags of the template and of the listener": Case(
        {"a.web1.cpu": "cpu,dc=y,host=x.web1,rack=r value"},
        (".host.measurement* host=x,dc=y",),
        tags=("dc=g", "rack=r"),
    ),
    "parts after the rest": Case({"m.a.b": "m.a.b value"}, ("measurement*.host.field",)),
    "names without a measurement": Case(
        {"..cpu": "..cpu value", ".cpu": "cpu value", "h..cpu": "h..cpu,host=h value"}, ("host.measurement",)
    ),
    "a name goes down by its own parts first": Case(
        {
            "servers.web1.disk": "servers.web1.disk value",
            "servers.web2.disk": "disk,host=web2,t=2 value",
            "servers.web1.cpu.x": "cpu,host=web1,t=1 value",
            "servers.web2.mem": "servers.web2.mem value",
            "servers": "servers,t=3 value",
        },
        (
            "servers.web1.cpu .host.measurement t=1",
            "servers.*.disk .host.measurement t=2",
            "servers .host.measurement t=3",
        ),
    ),
    "the shorter filter first": Case(
        {
            "servers.web2.mem": "mem,host=web2,t=3 value",
            "servers.web2.disk": "disk,host=web2,t=2 value",
            "servers.web2": "servers.web2,host=web2,t=3 value",
        },
        ("servers .host.measurement t=3", "servers.*.disk .host.measurement t=2"),
    ),
    "the most specific filter": Case(
        {
            "a.b": "b,t=4,x=a value",
            "a.c": "c,t=2,x=a value",
            "c.b": "b,t=3,x=c value",
            "c.c": "c,t=1,x=c value",
            "c": "c value",
        },
        ("*.* x.measurement t=1", "a.* x.measurement t=2", "*.b x.measurement t=3", "a.b x.measurement t=4"),
    ),
    "a template for all other names": Case(
        {"a.b.c": "c,env=b value", "x.b.c": "b.c,app=x value"}, ("app.measurement*", "a.* .env.measurement")
    ),
}
