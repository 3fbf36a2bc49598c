"""``python -m tests.sql.catalog.record`` runs the catalog queries on PostgreSQL 15 and records the results.

It starts a private server and needs the Debian package ``postgresql``.
"""

from __future__ import annotations

import os
import re
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from dsdbd.sql.catalog.names import quoted
from dsdbd.sql.catalog.types import postgres_type
from tests.sql.catalog.asking import DATABASE, TABLES, USER, Question, read_questions, row_text

PROGRAMS = Path("/usr/lib/postgresql/15/bin")
QUESTIONS = Path(__file__).parent / "questions"


def as_user(*command: str) -> None:
    """Run a command as an unprivileged user, because PostgreSQL does not run as root."""
    prefix = ["setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups"] if os.getuid() == 0 else []
    subprocess.run([*prefix, *command], check=True, stdout=subprocess.DEVNULL)


@contextmanager
def empty_server() -> Iterator[Path]:
    """Yield the directory with the socket of a server that has the empty database DATABASE."""
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        directory.chmod(0o777)
        data = str(directory / "data")
        as_user(
            f"{PROGRAMS}/initdb", "-D", data, "-U", USER, "-A", "trust", "-N", "--encoding=UTF8", "--locale=C.UTF-8"
        )
        as_user(f"{PROGRAMS}/pg_ctl", "-D", data, "-w", "-l", f"{data}/log", "-o", f"-k {name} -h ''", "start")
        try:
            ask(directory, "template1", f"CREATE DATABASE {DATABASE}")
            yield directory
        finally:
            as_user(f"{PROGRAMS}/pg_ctl", "-D", data, "-w", "-m", "immediate", "stop")


@contextmanager
def server() -> Iterator[Path]:
    """Yield the directory with the socket of a server that has TABLES."""
    with empty_server() as directory:
        ask(directory, DATABASE, "CREATE SCHEMA one_week")
        for table in TABLES:
            columns = [f"{quoted(name)} {postgres_type(kind).name}" for name, kind in table.columns]
            columns[0] += " NOT NULL"
            place = f"{table.schema}.{quoted(table.name)}"
            ask(directory, DATABASE, f"CREATE TABLE {place} ({', '.join(columns)})")
        yield directory


def ask(directory: Path, database: str, text: str) -> list[list[str]]:
    """Run a statement with psql and return the column names followed by the rows."""
    marks = ["-F", "\x1f", "-R", "\x1e", "-P", "null=NULL", "-P", "footer=off"]
    command = ["psql", "-X", "-q", "-A", *marks, "-v", "ON_ERROR_STOP=1", "-h", str(directory), "-U", USER, database]
    done = subprocess.run(command, input=text, capture_output=True, text=True)
    if done.returncode:
        raise SystemExit(f"{done.stderr}\n{text}")
    return [row.split("\x1f") for row in done.stdout.removesuffix("\n").split("\x1e")]


def answer(directory: Path, question: Question, oids: dict[str, str]) -> list[str]:
    text = question.text
    for number, value in enumerate(question.parameters, 1):
        text = re.sub(rf"\${number}\b", lambda _, value=value: "'" + value.replace("'", "''") + "'", text)
    names, *rows = ask(directory, DATABASE, re.sub(r"OID\([^)]+\)", lambda name: oids[name[0]], text))
    places = [names.index(name) for name in question.columns] or range(len(names))
    back = {oid: name for name, oid in oids.items()}
    return [row_text([row[place] for place in places], back) for row in rows]


def written(question: Question) -> str:
    lines = [f"# {question.title}", question.text.rstrip("\n")]
    lines += [f"${number} = {value}" for number, value in enumerate(question.parameters, 1)]
    lines += [f"columns: {', '.join(question.columns)}"] * bool(question.columns)
    lines += [f"differs: {question.difference}"] * bool(question.difference)
    return "\n".join([*lines, *(f"-> {row}" for row in question.answer)]) + "\n"


def main() -> None:
    with server() as directory:
        _, *tables = ask(
            directory,
            DATABASE,
            "SELECT 'OID(' || nspname || '.' || relname || ')', c.oid FROM pg_class c "
            "JOIN pg_namespace n ON n.oid = relnamespace WHERE relkind = 'r' AND c.oid > 16384",
        )
        oids = dict(tables)
        for path in sorted(QUESTIONS.glob("*.txt")):
            questions = read_questions(path)
            for question in questions:
                question.answer = [] if question.difference else answer(directory, question, oids)
            path.write_text("\n".join(map(written, questions)))


if __name__ == "__main__":
    main()
