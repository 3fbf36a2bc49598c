"""The CLI with the modules of ``import`` and ``export`` already loaded, for ``tests.live.preloaded`` to fork."""

import os

os.environ.setdefault("ARROW_DEFAULT_MEMORY_POOL", "system")  # as in dsdb_cli.main

from dsdb_cli.commands import export_data, import_data, importer  # noqa: F401
from dsdb_cli.main import main  # noqa: F401
