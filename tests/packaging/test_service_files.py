"""Tests of the package's service files: systemd unit, log rotation, account, directories, settings, shell scripts."""

from __future__ import annotations

import os
import re
import subprocess
from pathlib import Path

import pytest

from tests.helpers.tools import needs

PACKAGING = Path(__file__).resolve().parents[2] / "packaging"
UNIT = PACKAGING / "systemd" / "dsdb.service"
TEMPLATE = PACKAGING / "systemd" / "dsdb@.service"
SHELL_SCRIPTS = [
    *(PACKAGING / path for path in ("init.d/dsdb", "deb/build.sh", "deb/postinst", "deb/prerm", "deb/postrm")),
    PACKAGING.parent / ".ci" / "run",
]


def run(*command: str | Path, **options: object) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, capture_output=True, text=True, timeout=60, stdin=subprocess.DEVNULL, **options)  # type: ignore[call-overload]


@pytest.mark.slow
@pytest.mark.debian
@needs("systemd-analyze")
@pytest.mark.parametrize("name", ["dsdb.service", "dsdb@1.service", "dsdb-directories@1.service"])
def test_systemd_accepts_the_unit(tmp_path: Path, name: str) -> None:
    # systemd-analyze rejects a unit whose executable does not exist, so substitute another executable.
    unit = tmp_path / name
    unit.write_text(UNIT.with_name(name.replace("@1", "@")).read_text().replace("/usr/bin/dsdbd", "/bin/true"))
    result = run("systemd-analyze", "verify", "--man=no", "--recursive-errors=one", unit)
    complaints = [line for line in (result.stdout + result.stderr).splitlines() if "dsdb" in line]
    assert (result.returncode, complaints) == (0, [])


@pytest.mark.slow
@pytest.mark.debian
@needs("systemd-analyze")
def test_the_daemon_is_confined() -> None:
    result = run("systemd-analyze", "security", "--offline=true", "--threshold=30", "--no-pager", UNIT)
    level = re.search(r"exposure level for dsdb.service: ([\d.]+)", result.stdout)
    assert level, result.stdout + result.stderr
    assert float(level[1]) <= 3.0
    assert result.returncode == 0


def test_the_template_differs_from_the_unit_only_in_its_files_and_its_zone() -> None:
    def settings(text: str) -> list[str]:
        return [line for line in text.splitlines() if line and not line.startswith(("#", "Description="))]

    expected = re.sub(r"(/etc/default|/etc/dsdb|/var/log/dsdb)/dsdb", r"\g<0>-%i", UNIT.read_text())
    expected = expected.replace("dsdb-directories.service", "dsdb-directories@%i.service")
    found = settings(TEMPLATE.read_text())
    found.remove("Environment=DSDB_CLUSTER_ZONE=%H")
    assert found == settings(expected)


def test_systemd_does_not_restart_after_permanent_errors() -> None:
    from dsdbd import errors

    repeated = {errors.StorageFull.exit_code, errors.StorageFailed.exit_code, errors.AddressError.exit_code}
    final = {kind.exit_code for kind in errors.StartError.__subclasses__()} - repeated
    line = re.search(r"^RestartPreventExitStatus=(.*)$", UNIT.read_text(), re.MULTILINE)
    assert line is not None
    assert {int(word) for word in line[1].split()} == final


def test_oom_kill_of_a_worker_does_not_stop_the_service() -> None:
    assert re.findall(r"^OOMPolicy=(.*)$", UNIT.read_text(), re.MULTILINE) == ["continue"]


def test_systemd_has_no_start_rate_limit() -> None:
    assert re.search(r"^StartLimitIntervalSec=0$", UNIT.read_text(), re.MULTILINE)
    assert "RequiresMountsFor" not in re.sub(r"^#.*$", "", UNIT.read_text(), flags=re.MULTILINE)


def test_data_directories_may_be_links() -> None:
    # StateDirectory= and LogsDirectory= reject symbolic links.
    keys = re.findall(r"^(StateDirectory|LogsDirectory|ReadWritePaths)=(.*)$", UNIT.read_text(), re.MULTILINE)
    assert keys == [("ReadWritePaths", "-/var/lib/dsdb")]


def test_service_stop_timeouts_exceed_shutdown_time() -> None:
    from dsdbd import node

    unit = re.search(r"^TimeoutStopSec=(\d+)$", UNIT.read_text(), re.MULTILINE)
    script = re.search(r"^STOP_TIMEOUT=(\d+)$", (PACKAGING / "init.d" / "dsdb").read_text(), re.MULTILINE)
    assert unit is not None
    assert script is not None
    assert int(unit[1]) == int(script[1]) >= node._STOP_TIMEOUT_S + 2


def test_options_are_split_into_words() -> None:
    line = re.search(r"^ExecStart=(.*)$", UNIT.read_text(), re.MULTILINE)
    assert line is not None
    assert line[1] == "/usr/bin/dsdbd -config /etc/dsdb/dsdb.conf $INFLUXD_OPTS $DSDB_OPTS $DSDBD_OPTS"


@pytest.mark.slow
@pytest.mark.debian
@needs("logrotate")
def test_logrotate_accepts_its_file(tmp_path: Path) -> None:
    log = tmp_path / "dsdb.log"
    log.write_text("line\n")
    rules = tmp_path / "dsdb"
    packaged = (PACKAGING / "logrotate" / "dsdb").read_text()
    assert "maxsize 100M" in packaged
    rules.write_text(packaged.replace("/var/log/dsdb/", f"{tmp_path}/").replace("maxsize 100M", "maxsize 100k"))
    rules.chmod(0o644)
    result = run("logrotate", "--debug", "--state", tmp_path / "state", rules)
    assert result.returncode == 0, result.stderr
    assert "error" not in result.stderr.lower()
    # Rotation must work more than once a day, because logrotate checks the size only when it runs.
    for number in (1, 2, 3):
        with log.open("r+b") as file:
            file.truncate(101 << 10)
        turned = run("logrotate", "--state", tmp_path / "state", rules)
        assert (turned.returncode, turned.stderr) == (0, "")
        assert log.read_text() == ""
        assert sorted(path.name for path in tmp_path.glob("dsdb.log?*")) == [
            f"dsdb.log.{old}.gz" for old in range(1, number + 1)
        ]


def test_log_size_is_checked_every_ten_minutes() -> None:
    timer = (PACKAGING / "systemd" / "dsdb-logrotate.timer").read_text()
    assert re.search(r"^OnCalendar=\*:\d/10$", timer, re.MULTILINE)
    assert re.search(r"^\*/10 \* \* \* \* root ", (PACKAGING / "cron.d" / "dsdb").read_text(), re.MULTILINE)
    assert re.search(r"^Wants=.*dsdb-logrotate.timer", UNIT.read_text(), re.MULTILINE)


@pytest.mark.slow
@pytest.mark.debian
@pytest.mark.root
@needs("systemd-sysusers")
@needs("systemd-tmpfiles")
@pytest.mark.skipif(os.getuid() != 0, reason="needs root to make accounts in a tree")
def test_account_and_directories_are_created(tmp_path: Path) -> None:
    (tmp_path / "etc").mkdir()
    sysusers = run("systemd-sysusers", f"--root={tmp_path}", PACKAGING / "sysusers.d" / "dsdb.conf")
    assert sysusers.returncode == 0, sysusers.stderr
    accounts = (tmp_path / "etc" / "passwd").read_text()
    entry = re.search(r"^dsdb:x:(\d+):(\d+):.*:/var/lib/dsdb:.*nologin$", accounts, re.MULTILINE)
    assert entry is not None
    tmpfiles = run("systemd-tmpfiles", f"--root={tmp_path}", "--create", PACKAGING / "tmpfiles.d" / "dsdb.conf")
    assert tmpfiles.returncode == 0, tmpfiles.stderr
    for name, mode in {"run/dsdb": 0o755, "var/lib/dsdb": 0o750, "var/log/dsdb": 0o750}.items():
        found = (tmp_path / name).stat()
        assert (found.st_mode & 0o777, found.st_uid, found.st_gid) == (mode, int(entry[1]), int(entry[2]))
    log = tmp_path / "var/log/dsdb/dsdb.log"
    assert (tmp_path / "var/log/dsdb/dsdbd.log").resolve() == log
    # systemd creates the log again after it was deleted.
    os.chown(log, 0, 0)
    log.chmod(0o644)
    run("systemd-tmpfiles", f"--root={tmp_path}", "--create", PACKAGING / "tmpfiles.d" / "dsdb.conf")
    assert (log.stat().st_mode & 0o777, log.stat().st_uid, log.stat().st_gid) == (0o640, int(entry[1]), int(entry[2]))


def test_the_packaged_settings_file_sets_nothing() -> None:
    text = (PACKAGING / "default" / "dsdb").read_text()
    assert [line for line in text.splitlines() if line and not line.startswith("#")] == []
    result = run("sh", "-c", '. ./dsdb; echo "$INFLUXD_OPTS"', cwd=PACKAGING / "default")
    assert (result.returncode, result.stdout, result.stderr) == (0, "\n", "")


@pytest.mark.parametrize("script", SHELL_SCRIPTS, ids=lambda path: f"{path.parent.name}/{path.name}")
def test_shell_scripts_parse(script: Path) -> None:
    shell = script.read_text().splitlines()[0].removeprefix("#!")
    assert shell in ("/bin/sh", "/bin/bash", "/usr/bin/env bash")
    result = run(*shell.split(), "-n", script)
    assert (result.returncode, result.stderr) == (0, "")
    assert os.access(script, os.X_OK)


@needs("shellcheck")
@pytest.mark.slow
@pytest.mark.debian
@pytest.mark.parametrize("script", SHELL_SCRIPTS, ids=lambda path: f"{path.parent.name}/{path.name}")
def test_shellcheck_finds_nothing(script: Path) -> None:
    result = run("shellcheck", script)
    assert result.returncode == 0, result.stdout
