"""The Parquet files of an export."""

from functools import partial

import pyarrow as pa
import pyarrow.parquet as pq

from dsdb_cli.exporting.parquet_files import DayFile


def test_file_does_not_depend_on_the_default_page_version(tmp_path, monkeypatch):
    table = pa.table({"v": [1.5, None]})
    for version in ("1.0", "2.0"):
        with monkeypatch.context() as patch:
            patch.setattr(pq, "ParquetWriter", partial(pq.ParquetWriter, data_page_version=version))
            file = DayFile(tmp_path / version, "2026-01-31", table.schema)
        file.add(table)
        file.close()
    assert (tmp_path / "2.0").read_bytes() == (tmp_path / "1.0").read_bytes()
