"""Keys that are sorted on disk agree with keys that are sorted in memory."""

import numpy as np
import pytest

from dsdb_cli.errors import ShellError
from dsdb_cli.importing.reconciling import key_file
from dsdb_cli.importing.reconciling.key_file import KeyFile


@pytest.mark.parametrize("count", [0, 1, 99, 100, 5_000])
def test_parts_contain_every_row_in_order(monkeypatch, count):
    monkeypatch.setattr(key_file, "RUN_ROWS", 100)
    generator = np.random.default_rng(count)
    pool = np.append(generator.integers(0, 2**64, count, np.uint64), np.array([0, 2**64 - 1], np.uint64))
    keys, values = generator.choice(pool, count), np.arange(count, dtype=np.uint64)
    file = KeyFile(values=1)
    for rows in np.array_split(np.arange(count), 37):
        file.add(keys[rows], values[rows])
    parts = list(file.parts())
    rows = np.concatenate(parts)
    assert rows[:, 0].tolist() == sorted(keys.tolist())
    assert sorted(map(tuple, rows.tolist())) == sorted(zip(keys.tolist(), values.tolist(), strict=True))
    assert sum(len(set(part[:, 0].tolist())) for part in parts) == len(set(keys.tolist()))


def test_an_unusable_temporary_directory_is_reported(monkeypatch, tmp_path):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path / "absent"))
    with pytest.raises(ShellError, match="Set TMPDIR"):
        KeyFile().add(np.zeros(key_file.RUN_ROWS, np.uint64))
