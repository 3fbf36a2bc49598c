"""Large footers are reused if their files are opened repeatedly."""

import random

import pyarrow as pa
import pyarrow.parquet as pq

from dsdbd.storage.segment.column_cache import ColumnCache
from dsdbd.storage.segment.columns import open_reader


def test_cached_footers_are_bounded_and_read_the_same_rows(tmp_path):
    cache, choose = ColumnCache(100_000), random.Random(1)
    tables = [pa.table({"v": [choose.random() for _ in range(70 + number)]}) for number in range(5)]
    for number, table in enumerate(tables):
        pq.write_table(table, tmp_path / str(number), row_group_size=1)
    for expected in (0, 0, 3, 3):
        for number, table in enumerate(tables):
            with open_reader(tmp_path / str(number), cache, number) as reader:
                assert reader.read(use_threads=False) == table
        assert sum(cache.footers.get(number) is not None for number in range(5)) == expected
    cache.drop(4)
    assert cache.footers.get(4) is None
    cache.shrink()
    assert cache.size_bytes() == 0
