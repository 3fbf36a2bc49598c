"""Imports the add-on's ``import_from`` source once: a server, a Home Assistant backup, or any other import source.

Usage: migrate.py OPTIONS_FILE
"""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import subprocess
import sys
import tarfile
import time
import urllib.request
import zlib
from pathlib import Path, PurePosixPath
from typing import IO, Any

_API = "127.0.0.1:8086"
_OLD_DIRECTORY = PurePosixPath("data/influxdb")
"""The directory of the InfluxDB add-on's files, within its archive in a backup."""


class Refused(Exception):
    """The source cannot be imported, and the message says what to do."""


def say(message: str) -> None:
    """Write a line to the add-on's log."""
    sys.stderr.write(f"import: {message}\n")


def wait_for_daemon() -> None:
    """Return when the daemon is ready. If it exits instead, the container ends."""
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    while True:
        with contextlib.suppress(OSError), direct.open(f"http://{_API}/ready", timeout=10):
            return
        time.sleep(0.5)


def unpack_backup(source: Path, target: Path) -> bool:
    """Unpack the InfluxDB add-on's files from a Home Assistant backup. Return False for any other source."""
    if not source.is_file() or not tarfile.is_tarfile(source):
        return False
    with tarfile.open(source) as backup:
        members = {PurePosixPath(one.name).name: one for one in backup if one.isfile()}
        if "backup.json" not in members or (description := backup.extractfile(members["backup.json"])) is None:
            return False
        if json.load(description).get("protected"):
            raise Refused(
                f"{source} is encrypted. Download it in Settings > System > Backups, which decrypts it, and put that "
                "file into /share"
            )
        found = [name for name in members if name.partition(".")[0].endswith("_influxdb")]
        if len(found) != 1 or (archive := backup.extractfile(members[found[0]])) is None:
            raise Refused(f"{source} has {len(found)} InfluxDB add-ons; use a backup that contains exactly one")
        _unpack_add_on(archive, target)
    return True


def _unpack_add_on(archive: IO[bytes], target: Path) -> None:
    """Copy only files and directories, with the modification times that the import examines."""
    times: dict[Path, float] = {}
    with tarfile.open(fileobj=archive, mode="r|*") as members:
        for member in members:
            name = PurePosixPath(member.name)
            if not name.is_relative_to(_OLD_DIRECTORY) or ".." in name.parts or not (member.isdir() or member.isfile()):
                continue
            path = target / name.relative_to(_OLD_DIRECTORY)
            (path if member.isdir() else path.parent).mkdir(parents=True, exist_ok=True)
            if (content := members.extractfile(member)) is not None:
                with path.open("wb") as file:
                    shutil.copyfileobj(content, file)
            times[path] = member.mtime
    if not times:
        raise Refused(
            f"the InfluxDB add-on in this backup has no directory {_OLD_DIRECTORY}; import its server instead"
        )
    for path, modified_s in times.items():
        os.utime(path, (modified_s, modified_s))


def run_import(options: dict[str, Any], work: Path) -> bool:
    """Run ``dsdb import``, and return True if it has stored and verified everything."""
    source, scratch = options["import_from"].strip(), work / "tmp"
    variables = {
        "HOME": str(work),
        "TMPDIR": str(scratch),
        "DSDB_USERNAME": "admin",
        "DSDB_PASSWORD": options["admin_password"],
    }
    if source.startswith(("http://", "https://")):
        variables["DSDB_SOURCE_USERNAME"] = options.get("import_username", "")
        variables["DSDB_SOURCE_PASSWORD"] = options.get("import_password", "")
    shutil.rmtree(scratch, ignore_errors=True)
    scratch.mkdir(parents=True)
    try:
        if unpack_backup(Path(source), scratch / "influxdb"):
            source = str(scratch / "influxdb")
        command = ["dsdb", "import", "-host", _API, source]
        done = subprocess.run(command, env=os.environ | variables, stdin=subprocess.DEVNULL, check=False)  # noqa: S603
    finally:
        shutil.rmtree(scratch, ignore_errors=True)
    return done.returncode == 0


def main(options_file: Path) -> None:
    """Import the source, unless an earlier start has completed its import."""
    options, work = json.loads(options_file.read_text()), options_file.with_name("import")
    source, record = options["import_from"].strip(), work / "completed"
    if record.exists() and source in record.read_text().splitlines():
        say("this source has been imported; you can remove the option import_from")
        return
    wait_for_daemon()
    os.nice(10)
    try:
        is_complete = run_import(options, work)
    except Refused as error:
        say(f"nothing was imported: {error}")
        return
    except (OSError, EOFError, ValueError, tarfile.TarError, zlib.error) as error:
        say(f"nothing was imported, because the source cannot be unpacked: {error}; check the file and the free space")
        return
    if not is_complete:
        say("incomplete, for the reasons above. Every start repeats it until you remove the option import_from")
        return
    os.sync()  # The node may have deferred the sync of the last points.
    with record.open("a") as file:
        file.write(source + "\n")
    say("complete and verified; you can remove the option import_from")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
