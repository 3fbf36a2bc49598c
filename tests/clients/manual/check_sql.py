"""PostgreSQL clients connect with the settings in the manual. The system tests run the drivers for Python and Java."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.clients.manual.processes import program, run
from tests.clients.manual.snippets import row
from tests.helpers.tools import find
from tests.live.http.page.test_login import ROOT
from tests.sql.catalog import record

SQLALCHEMY = """import sys, sqlalchemy
with sqlalchemy.create_engine(sys.argv[1]).connect() as connection:
    print(*connection.exec_driver_sql(sys.stdin.read()).one(), sep="|")
"""
STATEMENT = "SELECT host, 7 / 2, max(used) FROM mem GROUP BY 1"


def settings(site, client):
    """Return the code in a client's row, for the site's node."""
    (codes,) = row("sql", "PostgreSQL clients", client)
    return [one.replace("node1", site.node.host).replace("9071", str(site.node.pgsql_port)) for one in codes]


def follow_rejections(site, command, text, **variables):
    def output():
        environ = os.environ | {"PGPASSWORD": "secret"} | variables
        done = subprocess.run(command, input=text, capture_output=True, text=True, env=environ, check=False)
        return done.stdout + done.stderr

    assert 'database "telegraf" does not exist' in output()
    site.create("telegraf")
    site.node.write("mem,host=a used=5i", db="telegraf", **ROOT)
    assert "does not have the READ privilege" in output()
    site.rows("GRANT READ ON telegraf TO ann")
    assert "a|3|5" in output()


def test_psql(site):
    follow_rejections(site, [program("psql"), *settings(site, "psql")[0].split()[1:], "-XAt"], STATEMENT)


def test_odbc(site):
    if find("/usr/lib/*/odbc/psqlodbcw.so") is None:
        pytest.skip("psqlODBC is not installed")
    connection = settings(site, "ODBC")[0].replace("password", "secret")
    follow_rejections(site, [program("isql"), "-v", "-b", "-d|", "-k", connection], f"{STATEMENT}\n")


def test_url_for_superset(site, tmp_path):
    install = ["install", "--quiet", "--target", str(tmp_path / "site"), "psycopg2-binary==2.9.13"]
    run(str(Path(sys.base_prefix, "bin", "python3")), "-m", "pip", *install)
    url = settings(site, "Superset")[0].replace("password", "secret")
    follow_rejections(site, [sys.executable, "-c", SQLALCHEMY, url], STATEMENT, PYTHONPATH=str(tmp_path / "site"))


def test_foreign_data_wrapper(site):
    program(f"{record.PROGRAMS}/initdb")
    script = f"""BEGIN; CREATE EXTENSION postgres_fdw;
        CREATE SERVER dsdb FOREIGN DATA WRAPPER postgres_fdw {settings(site, "postgres_fdw")[0]};
        CREATE USER MAPPING FOR CURRENT_USER SERVER dsdb OPTIONS (user 'ann', password 'secret');
        IMPORT FOREIGN SCHEMA public FROM SERVER dsdb INTO public; {STATEMENT}; ROLLBACK"""
    with record.empty_server() as directory:
        command = [program("psql"), "-XAt", "-h", str(directory), "-U", record.USER, record.DATABASE]
        follow_rejections(site, command, script)
