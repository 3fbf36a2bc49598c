import os
import subprocess
import sys

import pytest

from dsdbd.system.process.processor import processor_problem

KVM64 = "processor\t: 0\nflags\t\t: fpu mmx sse sse2 pni cx16 lahf_lm\n"


@pytest.mark.parametrize(
    ("machine", "cpuinfo", "expected"),
    [
        ("x86_64", KVM64, "lacks SSSE3, SSE4.1, SSE4.2, POPCNT"),
        ("x86_64", KVM64.replace("pni", "pni ssse3 sse4_1 sse4_2 popcnt"), ""),
        ("x86_64", "", ""),
        ("aarch64", KVM64, ""),
    ],
)
def test_missing_instructions_are_named(tmp_path, monkeypatch, machine, cpuinfo, expected):
    (path := tmp_path / "cpuinfo").write_text(cpuinfo)
    monkeypatch.setattr(os, "uname", lambda: os.uname_result(("Linux", "", "", "", machine)))
    problem = processor_problem(path)
    assert expected in problem
    assert bool(problem) == bool(expected)


def test_a_program_exits_before_it_loads_a_library(tmp_path):
    script = """
import os, pathlib, sys
from dsdbd.system.process import processor
os.uname = lambda: os.uname_result(("Linux", "", "", "", "x86_64"))
processor.processor_problem.__defaults__ = (pathlib.Path(sys.argv[1]),)
processor.guard_libraries()
import json
print("the shell works")
import pyarrow
"""
    (path := tmp_path / "cpuinfo").write_text(KVM64)
    done = subprocess.run([sys.executable, "-c", script, path], capture_output=True, text=True)
    assert (done.returncode, done.stdout) == (1, "the shell works\n")
    assert done.stderr.startswith("dsdb: this processor lacks")
