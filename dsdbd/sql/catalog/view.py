"""The search path and the settings of a session, as the catalogs show them."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING

import msgspec

from dsdbd.sql.catalog.names import INFORMATION_SCHEMA, PG_CATALOG, PUBLIC
from dsdbd.sql.catalog.settings import SETTINGS

if TYPE_CHECKING:
    from dsdbd.sql.answer import SqlSession

_BUILT_IN = (PUBLIC, PG_CATALOG, INFORMATION_SCHEMA, "system")


class SessionView(msgspec.Struct, frozen=True):
    """``schemas`` are the schemas of the search path that exist, in order. ``settings`` has every setting."""

    schemas: tuple[str, ...] = (PUBLIC,)
    settings: Mapping[str, str] = msgspec.field(default_factory=lambda: SETTINGS)

    @property
    def searched(self) -> tuple[str, ...]:
        """The same schemas, including ``pg_catalog``, which is always searched."""
        return self.schemas if PG_CATALOG in self.schemas else (PG_CATALOG, *self.schemas)


DEFAULT_VIEW = SessionView()


def session_view(session: SqlSession, policies: Collection[str], default_policy: str) -> SessionView:
    """Return the view of a session, given the retention policies of its database."""
    # The catalogs list the default retention policy as "public", unless another retention policy has that name.
    alias = default_policy if PUBLIC in policies else PUBLIC
    path = [alias if name == default_policy else name for name in session.search_path] or [alias]
    current = {
        "dsdb.dialect": session.dialect,
        "is_superuser": "on" if session.is_admin else "off",
        "session_authorization": session.user or "",
        "TimeZone": session.time_zone,
    }
    schemas = tuple(name for name in dict.fromkeys(path) if name in policies or name in _BUILT_IN)
    return SessionView(schemas, {**SETTINGS, **current, **session.settings})
