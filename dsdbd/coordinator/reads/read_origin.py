"""Tells a shard owner whose query a read belongs to, and how old the query is, so that it can schedule the read."""

from __future__ import annotations

import re
import time
from typing import TYPE_CHECKING

from dsdbd.system.process.query_job import Tenant, current_job

if TYPE_CHECKING:
    from dsdbd.meta.state import MetaState

_ORIGIN = re.compile(r"&user=((?:[0-9a-f]{2})*)&age=([0-9]{1,12})")


def origin_parameters(state: MetaState) -> str:
    """Return the end of the query string for a read of the current task."""
    job = current_job.get()
    if job.has_ended or state.feature_level < 4:  # Version 0.3.0 would serve the read on its slow path.
        return ""
    user = job.tenant.user.encode(errors="replace").hex()
    return f"&user={user}&age={int((time.monotonic() - job.started_s) * 1000)}"


def parse_origin(parameters: str, database: str) -> tuple[Tenant, float]:
    """Return the tenant of a read, and the age of its query in seconds."""
    if (found := _ORIGIN.search(parameters)) is None:
        return Tenant("", database), 0.0
    return Tenant(bytes.fromhex(found[1]).decode(errors="replace"), database), int(found[2]) / 1000
