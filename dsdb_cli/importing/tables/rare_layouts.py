"""The only way into the package ``rare``, which builds on the readers that call it."""

from __future__ import annotations

from functools import cache
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from dsdb_cli.importing.tables.rare.entry import RareLayouts


@cache
def rare_layouts() -> RareLayouts:
    """Load the rare layouts."""
    from dsdb_cli.importing.tables.rare.entry import RareLayouts

    return RareLayouts()
