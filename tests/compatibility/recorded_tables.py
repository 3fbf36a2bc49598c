"""Tables with the result of importing them, which ``test_tables.py`` replays.

``tables/generated.jsonl.xz`` has the tables that the importer's tests generate, with their results in 0.4.0. To add a
table, append the output of this command to a ``.jsonl`` file in that folder:

    python -m tests.compatibility.recorded_tables NAME FILE [FLAG...]

With only a NAME, the command prints that recorded table and its points in this version.
"""

import base64
import hashlib
import json
import lzma
import re
import sys
import tempfile
from pathlib import Path
from unittest.mock import patch

from dsdb_cli.errors import UsageError
from dsdb_cli.importing.source import SourceError
from tests.cli.importing.tables.reading import read

NOW_NS = 1_798_934_400 * 10**9
"""The clock of every recording and replay, because dates far in the future are read differently."""
_FLAG = re.compile(r"(?<=[ (])-[a-z][a-z-]+")


def recorded():
    """Return all tables by name."""
    tables = {}
    for path in sorted(Path(__file__).with_name("tables").iterdir()):
        data = lzma.decompress(path.read_bytes()) if path.suffix == ".xz" else path.read_bytes()
        for table in map(json.loads, data.splitlines()):
            assert tables.setdefault(table["name"], table) is table, f"two tables are named {table['name']}"
    return tables


def unpack(table, directory):
    """Write the files of a table, and return the path to import."""
    for name, content in table["files"].items():
        path = directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content.encode() if isinstance(content, str) else base64.b64decode(content["base64"]))
    return directory / table["source"]


def result_of(path, flags):
    """Return the outcome that is compared, the points or the error message that it stands for, and the notes."""
    try:
        with patch("time.time_ns", return_value=NOW_NS):
            lines, rejected, notes = read(path, *flags)
    except (SourceError, UsageError) as error:
        message = str(error).replace(f"{path.parent}/", "")
        return " ".join(["error", *sorted(set(_FLAG.findall(message)))]), message, ""
    text = "\n".join(sorted(lines))
    return f"{len(lines)} points {hashlib.sha256(text.encode()).hexdigest()[:12]}, {len(rejected)} errors", text, notes


def record(name, path, flags):
    """Return the line of the recording for a file or a folder."""
    files = {}
    for file in filter(Path.is_file, [path, *sorted(path.rglob("*"))]):
        try:
            content = file.read_bytes().decode()
        except UnicodeDecodeError:
            content = {"base64": base64.b64encode(file.read_bytes()).decode()}
        files[str(file.relative_to(path.parent))] = content
    outcome, text, _ = result_of(path, flags)
    table = {"name": name, "source": path.name, "flags": flags, "outcome": outcome, "start": text[:300], "files": files}
    return json.dumps(table)


def _main(name, file="", *flags):
    if file:
        return record(name, Path(file).absolute(), flags)
    table = recorded()[name]
    with tempfile.TemporaryDirectory() as directory:
        now = result_of(unpack(table, Path(directory)), table["flags"])
    return "\n".join([json.dumps(table, indent=1, ensure_ascii=False), *now])


if __name__ == "__main__":
    sys.stdout.write(_main(*sys.argv[1:]) + "\n")
