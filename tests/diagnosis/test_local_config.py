"""The local node's configuration is loaded in the same way as by its service."""

from __future__ import annotations

from pathlib import Path

from dsdb_tools.diagnosis.local_config import machine_config
from dsdbd.config import Flags


def test_service_variables_and_options_are_applied(tmp_path: Path) -> None:
    for directory in ("etc/dsdb", "etc/default"):
        (tmp_path / directory).mkdir(parents=True)
    packaged, service, other = tmp_path / "etc/dsdb/dsdb.conf", tmp_path / "etc/default/dsdb", tmp_path / "other.conf"
    packaged.write_text('[meta]\ndir = "/a/meta"\n')
    other.write_text('[meta]\ndir = "/b/meta"\n')
    service.write_text(
        '# INFLUXD_OPTS="-join x:1"\nexport DSDB_DATA_DIR="/a/data" # here\nDSDB_OPTS="-join db1:8091 --hostname=db2"\n'
        "DSDB_META_DIR='/never closed\n"
    )
    home = {"HOME": "/h"}
    config = machine_config(None, Flags(), home, root=tmp_path)
    assert (config.meta.dir, config.data.dir) == (Path("/a/meta"), Path("/a/data"))
    assert (config.join, config.hostname) == (("db1:8091",), "db2")
    given = machine_config(other, Flags(hostname="x"), home, root=tmp_path)
    assert (given.meta.dir, given.join, given.hostname) == (Path("/b/meta"), (), "x")
    two = tmp_path / "etc/dsdb/dsdb-two.conf"
    two.write_text("")
    (tmp_path / "etc/default/dsdb-two").write_text("DSDB_META_DIR=/two/meta\n")
    second = machine_config(two, Flags(), home, root=tmp_path)
    assert (second.meta.dir, second.join) == (Path("/two/meta"), ())
    absent = machine_config(None, Flags(), home, root=tmp_path / "no", port=0)
    assert absent.meta.dir == Path("/h/.dsdb/meta")
