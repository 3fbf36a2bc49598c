"""`dsdb` as a user without a name or home directory, on a read-only file system, with Kubernetes' variables."""

from __future__ import annotations

import os
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

from dsdb_cli.importing.reconciling.key_file import RUN_ROWS
from tests.cli.terminals import Terminal
from tests.fault.marks import IN_SANDBOX
from tests.live.daemons import Cluster, free_port

pytestmark = [pytest.mark.slow, *IN_SANDBOX]
CONTAINER = """
mount --bind "$VOLUME" "$VOLUME"
mount -t tmpfs -o size=64m shm /dev/shm
for directory in /tmp /var/tmp; do
    mount --rbind "$directory" "$directory"
    mount -o remount,bind,ro "$directory"
done
cd /tmp
test ! -w .
exec unshare --map-user=54321 "$@"
"""
DSDB = ["unshare", "--mount", "sh", "-ec", CONTAINER, "sh", sys.executable, "-m", "dsdb_cli.main"]


@pytest.mark.parametrize("home", [{}, {"HOME": "/tmp"}], ids=["no home", "read-only home"])
def test_commands_work_in_a_container(cluster: Cluster, tmp_path: Path, home: dict[str, str]) -> None:
    node = cluster.add(settings={"http": ["auth-enabled = true"]}).start()
    node.rows("CREATE USER root WITH PASSWORD 'a secret' WITH ALL PRIVILEGES")
    (tmp_path / "password").write_text("a secret\n")
    rows = RUN_ROWS + 1  # enough to need a temporary file
    (tmp_path / "lines").write_text("".join(f"m v=1 {1_700_000_000 * 10**9 + row}\n" for row in range(rows)))
    environ = {
        **home,
        "PATH": os.environ["PATH"],
        "TERM": "xterm",
        "VOLUME": str(tmp_path),
        "DSDB_USERNAME": "root",
        "DSDB_PASSWORD_FILE": str(tmp_path / "password"),
        "DSDB_PORT": f"tcp://127.0.0.1:{free_port()}",
        "DSDB_SERVICE_HOST": "127.0.0.2",
        "DSDB_SERVICE_PORT": str(free_port()),
    }
    server = ["-port", str(node.http_port)]
    for words in (
        ["node", "list"],
        ["import", "-database", "d", tmp_path / "lines"],
        ["export", "-format", "parquet", tmp_path / "exported"],
        ["backup", tmp_path / "saved"],
        ["restore", "-database", "d", "-newdb", "restored", tmp_path / "saved"],
        ["report", tmp_path / "report.zip"],
    ):
        done = subprocess.run([*DSDB, *server, *words], env=environ, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
    with closing(Terminal([*server, "-database", "restored"], environ, program=DSDB)) as terminal:
        terminal.expect(">")
        terminal.send("SELECT count(v) FROM m\r")
        terminal.expect(str(rows))
