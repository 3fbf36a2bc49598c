"""Speeds up imports by skipping slow parts of libraries that the daemon never uses.

Imports dominate the startup time, and therefore the downtime of a node after a crash.
"""

from __future__ import annotations

import contextlib
import gc
import importlib
import os
import sys
from collections.abc import Iterator
from types import ModuleType
from typing import Any

_AUTHORITIES = ("SSL_CERT_FILE", "SSL_CERT_DIR")
_GC_THRESHOLD = 50_000
"""The garbage collection threshold. A write allocates thousands of objects, and almost none are cyclic garbage."""
_HIDDEN = ("cryptography", "rich")
"""Installed packages that are hidden during startup to make it faster.

Other libraries would import them for optional features that the daemon does not use.
"""
_DESCRIPTIONS = "pyarrow.vendored.docscrape"


class _MaskedArrays(ModuleType):
    """A stub for numpy.ma, which pyarrow, unique and median import only to check for masks.

    Accessing any other attribute imports the real module.
    """

    class MaskedArray:
        """A placeholder class for ``isinstance`` checks. It has no instances."""

    @staticmethod
    def is_masked(_: object) -> bool:
        """Return False, because the daemon never uses masked arrays."""
        return False

    isMaskedArray = is_masked  # noqa: N815 - numpy's name

    def __getattr__(self, name: str) -> Any:
        return getattr(importlib.import_module("numpy.ma"), name)


class _EmptyDocstring(dict[str, tuple[()]]):
    """A stub for pyarrow's docstring parser that reports every section as empty, which makes pyarrow load faster."""

    def __init__(self, _: str) -> None:
        super().__init__()

    def __missing__(self, section: str) -> tuple[()]:
        return ()


@contextlib.contextmanager
def quick_imports() -> Iterator[None]:
    """Make the imports inside this context faster by skipping unnecessary work.

    - aiohttp creates two client TLS contexts and loads the system's certificate authorities into each. The daemon
      creates its own contexts when it needs TLS. aiohttp's contexts are left without any trusted authority, so a
      request that relied on them would fail.
    - If they are installed, structlog imports rich for coloured tracebacks, and pysyncobj imports cryptography for a
      password feature that is not used. Code that needs cryptography imports it later.
    - pyarrow.compute generates a docstring for each function by parsing the docstrings of its options, which takes half
      of its import time.
    - numpy.ma takes longer to import than the first query takes to run, and the daemon has no masked arrays.
    - The garbage collector would repeatedly scan the imported modules, although they are never freed.
    """
    authorities = {name: os.environ[name] for name in _AUTHORITIES if name in os.environ}
    hidden = [name for name in _HIDDEN if name not in sys.modules]
    collects = gc.isenabled()
    gc.disable()
    os.environ.update(dict.fromkeys(_AUTHORITIES, os.devnull))
    sys.modules.update(dict.fromkeys(hidden))  # type: ignore[arg-type]
    if _DESCRIPTIONS not in sys.modules:
        hidden.append(_DESCRIPTIONS)
        sys.modules[_DESCRIPTIONS] = reader = ModuleType(_DESCRIPTIONS)
        vars(reader)["NumpyDocString"] = _EmptyDocstring
    try:
        yield
    finally:
        for name in hidden:
            del sys.modules[name]
        for name in _AUTHORITIES:
            del os.environ[name]
        os.environ.update(authorities)
        if "numpy" in sys.modules and "numpy.ma" not in sys.modules:
            vars(sys.modules["numpy"])["ma"] = _MaskedArrays("numpy.ma")
        gc.freeze()
        gc.set_threshold(_GC_THRESHOLD, 20, 50)
        if collects:
            gc.enable()
