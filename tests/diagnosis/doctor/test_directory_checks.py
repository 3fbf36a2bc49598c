"""Permission checks of a node's directories, which must leave no files behind."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from dsdb_tools.diagnosis.doctor.directory_checks import directory_findings
from dsdb_tools.diagnosis.doctor.findings import Finding, Urgency
from dsdb_tools.diagnosis.processes import Account, account_of

OTHER = Account(12_345, "dsdb", frozenset({12_345}))


def found(directory: Path, account: Account, what: str) -> Finding:
    """Return the finding whose subject starts with ``what``, for a node with a single directory."""
    findings = list(directory_findings({"data": directory}, 16 << 20, account))
    return next(finding for finding in findings if finding.subject.startswith(what))


def test_directory_is_measured_and_left_unchanged(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    mine = account_of(os.geteuid())
    assert found(tmp_path, mine, "directory data").urgency is Urgency.PASS
    assert found(tmp_path, mine, "sync in data").measured.count(" ms") == 2
    assert "free" in found(tmp_path, mine, "disk of data").measured
    assert [path.name for path in tmp_path.iterdir()] == ["file"]


def test_missing_directory_passes_only_if_it_can_be_created(tmp_path: Path) -> None:
    tmp_path.chmod(0o755)
    new = tmp_path / "a" / "b"
    assert found(new, account_of(os.geteuid()), "directory").urgency is Urgency.PASS
    refused = found(new, OTHER, "directory")
    assert refused.urgency is Urgency.FAIL
    assert not new.parent.exists()


@pytest.fixture
def shared_path() -> Iterator[Path]:
    """Create a directory that all accounts can access. Requires root, because the tests change ownership."""
    if os.geteuid():
        pytest.skip("needs root")
    with tempfile.TemporaryDirectory() as name:
        Path(name).chmod(0o755)
        yield Path(name)


@pytest.mark.slow
@pytest.mark.root
def test_directory_inaccessible_to_service_account_is_reported(shared_path: Path) -> None:
    data = shared_path / "data"
    data.mkdir(mode=0o700)
    finding = found(data, OTHER, "directory")
    assert (finding.urgency, finding.measured) == (Urgency.FAIL, f"{data} belongs to root")
    os.chown(data, OTHER.uid, OTHER.uid)
    assert found(data, OTHER, "directory").urgency is Urgency.PASS
    (data / "made by hand").write_text("")
    assert found(data, OTHER, "directory").advice == f"run the node as root, or: chown -R dsdb: {data}"
    shared_path.chmod(0o700)
    assert found(data, OTHER, "directory").measured == f"dsdb cannot access {shared_path}"


@pytest.mark.slow
@pytest.mark.root
def test_unprivileged_user_is_advised_to_run_as_root(shared_path: Path) -> None:
    data = shared_path / "closed" / "data"
    data.mkdir(parents=True)
    data.parent.chmod(0o700)
    os.seteuid(OTHER.uid)
    try:
        findings = list(directory_findings({"data": data}, 16 << 20, account_of(0)))
    finally:
        os.seteuid(0)
    assert [one.advice for one in findings] == ["run 'dsdb doctor' as root to see more", ""]
    assert findings[1].measured == "not measured: Permission denied"
