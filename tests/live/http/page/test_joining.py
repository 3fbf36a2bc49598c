"""The web UI's instructions for adding a node."""

import contextlib
import json
import os
import re
import shlex
from pathlib import Path
from typing import Any

import pytest

from tests.cli.terminals import Terminal
from tests.helpers.browser import Page
from tests.helpers.certificates import make_certificate
from tests.live.daemons import Cluster, Daemon, wait_until
from tests.live.preloaded import run_cli

pytestmark = pytest.mark.slow

ADMIN, PASSWORD = "it's me", "secret"
AUTHENTICATION = {"http": ["auth-enabled = true"]}
HTTPS = ["https-enabled = true", 'https-certificate = "PEM"']
SETTINGS = {
    "https": {"http": HTTPS},
    "authentication": AUTHENTICATION,
    "everything": {
        "http": ["auth-enabled = true", *HTTPS],
        "meta": HTTPS,
        "cluster": ['encryption = "always"', 'encryption-certificate = "PEM"', 'encryption-authority = "PEM"'],
    },
}


def instructions(page: Page, status: dict[str, Any]) -> dict[str, str]:
    """Return the snippets that the view shows for a cluster status by label, and all of its text as ``text``."""
    return page.js(
        f"""Promise.all([import('./page/cluster/orders/joining.js'), import('./page/dom.js')]).then(([one, dom]) => {{
          const box = dom.h('div', {{}}, one.joining({json.dumps({"status": status})}));
          const snippets = [...box.querySelectorAll('pre')].map((pre) => [pre.ariaLabel, pre.textContent]);
          return {{...Object.fromEntries(snippets), text: box.textContent}};
        }})"""
    )


def test_only_a_closed_cluster_needs_an_invitation(page: Page, open_daemon: Daemon) -> None:
    page.open(open_daemon.url("/"))
    member = {"meta_id": 1, "state": "up", "host": "db1", "meta_http_addr": "db1:8091"}
    for is_open, flags in ((True, "-join db1:8091"), (False, "-join db1:8091 -invitation …")):
        text = instructions(page, {"nodes": [member], "open_join": is_open})["text"]
        assert f'DSDB_OPTS="{flags}"' in text and not re.search("false|undefined|auth|https", text)


def settings_of(configuration: str, pem: Path) -> dict[str, list[str]]:
    """Return the lines of a configuration by section, with the test's certificate and without the addresses."""
    parts = [part.splitlines() for part in re.sub(r"/etc/ssl/\S+\.pem", str(pem), configuration).split("\n\n")]
    return {name.strip("[]"): [line for line in lines if "NEW" not in line] for name, *lines in parts}


def invitation_flags(command: str, environ: dict[str, str]) -> list[str]:
    with contextlib.closing(Terminal(shlex.split(command)[1:], environ)) as terminal:
        if "-password" in command:
            terminal.expect("password: ")
            terminal.send(PASSWORD + "\r")
        terminal.expect("Run this command")
        return re.findall(r"dsdbd (-join \S+ -invitation \S+)", terminal.screen)[0].split()


@pytest.mark.parametrize("is_local", [False, True])
@pytest.mark.parametrize("kind", SETTINGS)
def test_the_instructions_add_a_node_that_is_protected_like_the_members(
    cluster: Cluster, page: Page, open_daemon: Daemon, tmp_path: Path, kind: str, is_local: bool
) -> None:
    make_certificate(pem := tmp_path / "dsdb.pem")
    pem.chmod(0o600)
    environ = {"SSL_CERT_FILE": str(pem), "HOME": str(tmp_path)}
    settings = {name: [line.replace("PEM", str(pem)) for line in lines] for name, lines in SETTINGS[kind].items()}
    first = cluster.add(settings=settings)
    first.environ = {"DSDB_ADMIN_USER": ADMIN, "DSDB_ADMIN_PASSWORD": PASSWORD} if kind != "https" else {}
    if not is_local:  # A node that other hosts can reach always has a secret.
        first.environ["DSDB_CLUSTER_SECRET"] = "the secret of the operator"
    first.start(wait=False)

    def status(node: Daemon) -> Any:
        flags = ["-ssl"] * (kind != "authentication") + ["-username", ADMIN, "-password", PASSWORD]
        output = run_cli("status", "-host", node.address, "-format", "json", *flags, environ=os.environ | environ)
        return json.loads(output.stdout) if output.returncode == 0 else None

    wait_until(lambda: (status(first) or {}).get("nodes"), "the first node is ready")
    before = status(first)
    if not is_local:
        before["nodes"][0]["host"] = "db1"
    page.open(open_daemon.url("/"))
    page.js(f"import('./page/login.js').then((one) => one.keepLogin({json.dumps(ADMIN)}, ''))")
    shown = instructions(page, before)

    second = cluster.add(settings=settings_of(shown["configuration of the new node"], pem))
    if is_local:
        second.arguments = shown["command that starts another node"].split()[3:]
    else:
        second.arguments = invitation_flags(shown["command that invites the new node"], environ)
        assert f'DSDB_OPTS="{" ".join(second.arguments[:3])} …"' in shown["commands that start the new node"]
    second.start(wait=False)
    wait_until(lambda: len((status(second) or {}).get("nodes", ())) == 2, "the cluster has two nodes and no problem")
    assert status(second)["security"] == before["security"] | {"api_address": second.address}


def test_an_api_on_loopback_is_invited_through_its_own_address(
    cluster: Cluster, page: Page, open_daemon: Daemon, tmp_path: Path
) -> None:
    first = cluster.add(settings={"": ['hostname = "127.0.0.2"']})
    first.environ = {"DSDB_META_BIND_ADDRESS": f":{first.http_port}", "DSDB_CLUSTER_OPEN_JOIN": "false"}
    status = first.start().status()
    assert status["nodes"][0]["http_addr"] != first.address
    status["nodes"][0]["host"] = "db1"
    page.open(open_daemon.url("/"))
    command = instructions(page, status)["command that invites the new node"]
    assert command == f"dsdb node invite -host {first.address}"
    assert invitation_flags(command, {"HOME": str(tmp_path)})[2] == "-invitation"
