import subprocess
import sys

import pytest

from dsdbd.system.memory.usage import physical_memory_bytes


@pytest.mark.parametrize(
    ("text", "is_limited"), [("MemTotal:  262144 kB\n", True), (f"MemTotal: {1 << 50} kB\n", False), ("", False)]
)
def test_the_limit_of_a_system_container_counts(tmp_path, text, is_limited):
    (path := tmp_path / "meminfo").write_text(text)
    assert physical_memory_bytes(path) == (256 << 20 if is_limited else physical_memory_bytes(tmp_path / "missing"))


def test_libraries_work_after_their_pages_were_released():
    script = """
import pathlib, re, pyarrow.compute as pc
from dsdbd.system.memory import idle_memory
mapped = lambda: int(re.search(r"RssFile:\\s+(\\d+)", pathlib.Path("/proc/self/status").read_text())[1])
expected, before = pc.sort_indices(["b", "c", "a"]), mapped()
idle_memory._shrink(idle_memory._library_ranges())
assert mapped() < before / 2
assert pc.sort_indices(["b", "c", "a"]) == expected
"""
    subprocess.run([sys.executable, "-c", script], check=True)
