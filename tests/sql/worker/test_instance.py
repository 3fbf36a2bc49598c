"""The limits of a DuckDB instance."""

import duckdb
import pytest

from dsdbd.sql.protocol import InstanceLimits
from dsdbd.sql.worker.functions import Functions
from dsdbd.sql.worker.instance import Instance


@pytest.mark.slow
def test_statement_fails_when_its_temporary_space_is_full(tmp_path):
    directory = tmp_path / "temp"
    instance = Instance(InstanceLimits(32 << 20, 1, 16 << 20), str(directory), "duckdb", Functions())

    def rows(count):
        text = f"SELECT md5(range::VARCHAR) AS text FROM range({count}) ORDER BY text"
        return sum(batch.num_rows for batch in instance.run(text, (), 65_536))

    assert rows(400_000) == 400_000
    with pytest.raises(duckdb.OutOfMemoryException, match="max_temp_directory_size"):
        rows(2_000_000)
    assert sum(path.stat().st_size for path in directory.iterdir()) == 0
    instance.close()
