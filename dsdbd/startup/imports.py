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

_AUTHORITIES = ("SSL_CERT_FILE", "SSL_CERT_DIR")
_GC_THRESHOLD = 50_000
"""The garbage collection threshold. A write allocates thousands of objects, and almost none are cyclic garbage."""
_HIDDEN = ("cryptography", "rich", *(f"pyarrow._{name}" for name in ("azurefs", "gcsfs", "hdfs", "s3fs")))
"""Installed packages that are hidden during startup to make it faster.

Other libraries would import them for optional features that the daemon does not use.
"""


@contextlib.contextmanager
def quick_imports() -> Iterator[None]:
    """Make the imports inside this context faster by skipping unnecessary work.

    - aiohttp creates two client TLS contexts and loads the system's certificate authorities into each. The daemon
      creates its own contexts when it needs TLS. aiohttp's contexts are left without any trusted authority, so a
      request that relied on them would fail.
    - If they are installed, structlog imports rich for coloured tracebacks, and pysyncobj imports cryptography for a
      password feature that is not used. Code that needs cryptography imports it later.
    - pyarrow loads its remote file systems, which only the backup tools use.
    - The garbage collector would repeatedly scan the imported modules, although they are never freed.
    """
    authorities = {name: os.environ[name] for name in _AUTHORITIES if name in os.environ}
    hidden = [name for name in _HIDDEN if name not in sys.modules]
    collects = gc.isenabled()
    gc.disable()
    os.environ.update(dict.fromkeys(_AUTHORITIES, os.devnull))
    sys.modules.update(dict.fromkeys(hidden))  # type: ignore[arg-type]
    try:
        yield
        if "numpy" in sys.modules:
            importlib.import_module("numpy.ma")  # NumPy and pyarrow would otherwise import it during a request.
    finally:
        for name in hidden:
            del sys.modules[name]
        for name in _AUTHORITIES:
            del os.environ[name]
        os.environ.update(authorities)
        gc.freeze()
        gc.set_threshold(_GC_THRESHOLD, 20, 50)
        if collects:
            gc.enable()
