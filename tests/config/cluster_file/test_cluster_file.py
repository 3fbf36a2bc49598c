from __future__ import annotations

import codecs
from pathlib import Path

import pytest

from dsdbd.config import Config, Flags, load_config, render_config
from dsdbd.config.cluster_file.local_host import find_machine
from dsdbd.config.cluster_file.machine import Machine, read_machine
from dsdbd.config.generated_file import HEADER, PACKAGE_MARK
from dsdbd.config.schema.setting import Kind
from dsdbd.config.schema.table import SECTIONS
from dsdbd.errors import ConfigError

ROOT = Path(__file__).parents[3]
HOME = {"HOME": "/home/u"}
THREE = """\
secret = "0123456789abcdef"   # the same everywhere
[machines.influx1]
zone = "a"
[machines.influx2.example.org]
port = 9088
[machines."10.0.0.3"]
roles = []
[settings.cluster]
query-timeout = "5s"
[retention]
check-interval = "5m"
"""
TRUENO = """\
{
  "192.168.1.40": {"master": true, "compute": true},
  "192.168.1.41": {"compute": true, "backend": true},
  "192.168.1.42": {"compute": true, "index": true},
  "192.168.1.43": {"compute": true}
}
"""


def load(tmp_path: Path, content: str | bytes, machine: str, **environ: str) -> Config:
    path = tmp_path / "cluster"
    path.write_bytes(content if isinstance(content, bytes) else content.encode())
    return load_config(None, HOME | environ, Flags(hostname=machine, cluster=str(path)))


def refusal(tmp_path: Path, content: str, machine: str = "a") -> str:
    with pytest.raises(ConfigError) as caught:
        load(tmp_path, content, machine)
    return caught.value.message.replace(str(tmp_path / "cluster"), "FILE")


def test_host_gets_shared_and_host_specific_settings(tmp_path: Path) -> None:
    config = load(tmp_path, THREE, "influx1")
    assert (config.hostname, config.join) == ("influx1", ("influx2.example.org:8091",))
    assert (config.bind_address, config.http.bind_address, config.meta.http_bind_address) == (":8088", ":8088", ":8091")
    assert (config.cluster.query_timeout_s, config.retention.check_interval_s) == (5, 300)
    assert (config.meta.enabled, config.data.enabled, config.cluster.zone) == (True, True, "a")
    assert config.cluster_file is not None
    assert (config.cluster_file.machine, config.cluster_file.secret) == ("influx1", "0123456789abcdef")
    second = load(tmp_path, THREE, "INFLUX2")
    assert (second.hostname, second.meta.bind_address) == ("influx2.example.org", ":9088")
    third = load(tmp_path, THREE, "10.0.0.3")
    assert (third.meta.enabled, third.data.enabled) == (False, False)
    assert third.join == ("influx1:8091", "influx2.example.org:8091")


def test_trueno_cluster_file_is_accepted_unchanged(tmp_path: Path) -> None:
    found = [load(tmp_path, TRUENO, f"192.168.1.{number}") for number in (40, 41, 42, 43)]
    assert [one.meta.enabled for one in found] == [True, True, True, False]
    assert [one.data.enabled for one in found] == [False, True, True, False]
    assert [one.cluster_file is not None and one.cluster_file.may_found for one in found] == [True, False, False, False]
    assert found[0].join == ("192.168.1.41:8091", "192.168.1.42:8091")


@pytest.mark.parametrize(
    "content",
    [
        codecs.BOM_UTF8 + THREE.encode(),
        THREE.replace("\n", "\r\n").encode(),
        THREE.encode("utf-16"),
        THREE.replace("zone = ", "\tzone\t=\t").encode(),
        THREE.replace('"a"', "“a”").encode(),
        b"\n# comment\n" + THREE.replace("machines.", "machine.").encode(),
    ],
)
def test_encoding_and_formatting_variants_are_equivalent(tmp_path: Path, content: bytes) -> None:
    usual = load(tmp_path, THREE, "influx1")
    assert load(tmp_path, content, "influx1").cluster_file == usual.cluster_file


def test_json_with_comments_and_trailing_comma(tmp_path: Path) -> None:
    content = TRUENO.replace('e": true}\n}', 'e": true}, // the "last"\n/* of\nthem */}').replace("\n", "\r\n")
    assert content.count("//") == 1
    found = load(tmp_path, codecs.BOM_UTF8 + content.encode(), "192.168.1.41")
    assert found.cluster_file == load(tmp_path, TRUENO, "192.168.1.41").cluster_file


def test_digest_ignores_formatting_and_secret(tmp_path: Path) -> None:
    def digest(content: str, machine: str = "influx1") -> str:
        file = load(tmp_path, content, machine).cluster_file
        assert file is not None
        return file.digest

    usual = digest(THREE)
    assert usual == digest(THREE, "10.0.0.3") == digest(THREE.replace('"5m"', '"300s"').replace("   #", " #"))
    assert usual == digest(THREE.replace("0123", "3210"))
    assert len({usual, digest(THREE.replace("9088", "9089")), digest(THREE.replace('"5m"', '"6m"'))}) == 3


def test_local_file_environment_and_flags_take_precedence(tmp_path: Path) -> None:
    shared = tmp_path / "cluster.toml"
    shared.write_text(
        '[machines.a]\n[machines.b]\nport = 9000\n[data]\nenabled = false\n[http]\nbind-address = ":9001"\n'
    )
    printed = tmp_path / "dsdb.conf"
    printed.write_text(render_config(load_config(None, {}, base="/var/lib/dsdb")))
    flags = Flags(hostname="b", cluster=str(shared))
    # A generated configuration lists every setting, so settings left at their defaults do not override.
    config = load_config(printed, {}, flags)
    assert (config.bind_address, config.http.bind_address, config.join) == (":9000", ":9001", ("a:8091",))
    assert not config.data.enabled and str(config.data.dir) == "/var/lib/dsdb/data"
    printed.write_text(printed.read_text().replace('http-bind-address = ":8091"', 'http-bind-address = ":9091"'))
    config = load_config(printed, {"DSDB_DATA_ENABLED": "true"}, flags)
    assert config.data.enabled and config.meta.http_bind_address == ":9091"


def test_missing_file_is_reported(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="no such file; copy the cluster file from another host"):
        load_config(None, HOME, Flags(cluster=str(tmp_path / "cluster.toml")))


def test_hostname_can_be_set_in_environment(tmp_path: Path) -> None:
    assert load(tmp_path, THREE, "", DSDB_HOSTNAME="influx2").hostname == "influx2.example.org"


@pytest.mark.parametrize(
    ("content", "sentence"),
    [
        (
            "[machines.a]\nmaster = true\n[machines.b]\nmaster = true\n",
            (
                "FILE:4: a and b both have master set, but only one host can bootstrap the cluster; "
                "set master on one host only"
            ),
        ),
        (
            '{\n"a": {"master": true},\n"b": {"backend": true, "master": true}}',
            (
                "FILE:3: a and b both have master set, but only one host can bootstrap the cluster; "
                "set master on one host only"
            ),
        ),
        (
            '[machines.a]\nroles = ["dat"]\n',
            (
                'FILE:2: [machines.a] unknown role "dat"; use "meta" to vote on the metadata, "data" to store '
                "points, both, or [] for a query-only node"
            ),
        ),
        ('[machines.a]\nzones = "x"\n', "FILE:2: [machines.a] zones: unknown key; did you mean zone?"),
        ("[machines.a]\nport = 0\n", "FILE:2: [machines.a] port = 0: too small; the minimum is 1"),
        (
            '[machines."a b"]\n',
            (
                "FILE:1: [machines.a b] not a host name or IP address; use letters, digits, dots and hyphens; or keep "
                "this name and set address in its section"
            ),
        ),
        (
            "[machines.a]\n[settings.cluster]\nquery-timeout = 5\n",
            (
                "FILE:3: [cluster] query-timeout = 5: found an integer, expected a duration; include the "
                'unit, like "10s"'
            ),
        ),
        ('{"a": {"compute": true}}', 'FILE: no host has the meta role; set roles = ["meta", "data"] on three hosts'),
        ("", "FILE: no hosts are listed; add a [machines.NAME] section for each host, where NAME is its host name"),
        (
            '[machines.a]\nport = 1\naddress = "h"\n[machines.b]\naddress = "h"\nport = 1\nmeta-port = 2\n',
            "FILE:5: a and b have the same address h:1; give each host its own address",
        ),
        ("machines = 3", "FILE:1: machines: not a table; put [machines.NAME] above the keys of each host"),
        ("[[machines]]\nname = 3", "FILE:1: machines: not a table; put [machines.NAME] above the keys of each host"),
        ("settings = 3\n[machines.a]", "FILE:1: settings: not a table; put [settings.SECTION] above its keys"),
        (
            'hostname = "x"\n[machines.a]',
            "FILE:1: hostname: cannot be shared by all hosts; set address under [machines.NAME] instead",
        ),
        (
            "[machines.a]\n[machines.A]\n",
            "FILE:2: a and A have the same address a:8088; give each host its own address",
        ),
        ('{"a": {}\n"b": {}}', "FILE:2: not valid JSON: expecting ',' delimiter (column 1)"),
        ('{"a": {}, "a": {}}', 'FILE: not valid JSON: duplicate key "a"; correct it'),
        (
            'secret = "x"\nsecret-file = "/x"\n[machines.a]\n',
            "FILE:1: secret and secret-file are both set; remove one of them",
        ),
        (
            "[machines.b1]\n[machines.b2]\n[machines.a1]\n",
            (
                'FILE: flag -hostname: "a" is not one of the listed hosts: a1, b1, b2; use one of these names, '
                "or add the host to the file"
            ),
        ),
    ],
)
def test_errors_include_line_and_key(tmp_path: Path, content: str, sentence: str) -> None:
    assert refusal(tmp_path, content) == sentence


def test_host_is_matched_by_name_then_by_address() -> None:
    named = {"influx1": "10.0.0.1", "influx2.example.org": "10.0.0.2", "c": "10.0.0.3"}
    found = [read_machine(name, {"address": address})[0] for name, address in named.items()]
    machines = [machine for machine in found if machine is not None]

    def find(names: list[str], *addresses: str) -> Machine | str:
        return find_machine(machines, "", lambda: names, addresses.__contains__)

    assert find(["influx1.example.org", "influx1"]) is machines[0]
    assert find(["influx2"]) is machines[1]
    assert find(["box"], "10.0.0.3") is machines[2]
    assert str(find(["box"])).startswith("this host (box) matches none of the listed hosts: influx")
    assert "matches several of the listed hosts: influx1, c;" in str(find(["box"], "10.0.0.1", "10.0.0.3"))


RELEASED = f"""{HEADER}
[meta]
dir = "/var/lib/dsdb/meta"
[http]
# Address of the API. Packages begin with this machine only; ":8088" or its name lets others in, who
# may read and drop everything while auth-enabled is false.
bind-address = "127.0.0.1:8088"
"""


def load_with_conf(tmp_path: Path, text: str) -> Config:
    (tmp_path / "cluster.toml").write_text("[machines.a]\nport = 9000\n[machines.b]\n")
    (tmp_path / "dsdb.conf").write_text(text)
    return load_config(tmp_path / "dsdb.conf", HOME, Flags(hostname="a", cluster=str(tmp_path / "cluster.toml")))


def test_no_listener_loses_an_explicit_loopback_address(tmp_path: Path) -> None:
    for section in SECTIONS.values():
        for key, setting in section.settings.items():
            if setting.kind is Kind.ADDRESS and "advertise" not in key:
                address = f"127.0.0.1{setting.default}"
                config = load_with_conf(tmp_path, f'{section.title}\n{key} = "{address}"\n')
                assert getattr(section.entries(config)[0][1], setting.attribute) == address


def test_cluster_file_overrides_only_packaged_loopback_address(tmp_path: Path) -> None:
    packaged = render_config(load_config(None, {}, base="/var/lib/dsdb"))
    config = load_with_conf(tmp_path, packaged)
    assert (config.http.bind_address, config.warnings) == (":9000", ())
    config = load_with_conf(tmp_path, RELEASED)
    (warning,) = config.warnings
    assert config.http.bind_address == ":9000" and "remove the comment above" in warning.values["reason"]
    for explicit in (
        packaged.replace(PACKAGE_MARK, ""),
        RELEASED.replace("/var/lib/dsdb", "/home/u/.dsdb"),
        "".join(line for line in RELEASED.splitlines(keepends=True) if not line.startswith("#")),
    ):
        config = load_with_conf(tmp_path, explicit)
        assert (config.http.bind_address, config.warnings) == ("127.0.0.1:8088", ())


def test_overridden_handwritten_default_is_reported(tmp_path: Path) -> None:
    (warning,) = load_with_conf(tmp_path, '[http]\nbind-address = ":8088"\n[data]\nenabled = true\n').warnings
    assert warning.values["setting"] == "[http] bind-address" and '":9000"' in warning.values["reason"]
