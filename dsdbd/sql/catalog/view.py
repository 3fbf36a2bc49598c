"""A session's search path and settings, as exposed through the PostgreSQL catalogs."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING

import msgspec

from dsdbd.sql.catalog.names import INFORMATION_SCHEMA, PG_CATALOG, PUBLIC
from dsdbd.sql.catalog.settings import SETTINGS

if TYPE_CHECKING:
    from dsdbd.sql.interface import SqlSession

_BUILT_IN = (PUBLIC, PG_CATALOG, INFORMATION_SCHEMA, "system")


class SessionView(msgspec.Struct, frozen=True):
    """The session state that is exposed through the PostgreSQL catalogs.

    ``schemas`` lists the schemas in the search path that exist, in order. ``settings`` holds the value of every
    setting. ``public_policy`` is the retention policy that the catalogs list as ``public``.
    """

    schemas: tuple[str, ...] = (PUBLIC,)
    settings: Mapping[str, str] = msgspec.field(default_factory=lambda: SETTINGS)
    process_id: int = 0
    public_policy: str = PUBLIC

    @property
    def searched(self) -> tuple[str, ...]:
        """The schemas in the search path, plus ``pg_catalog``, which is always searched."""
        return self.schemas if PG_CATALOG in self.schemas else (PG_CATALOG, *self.schemas)


DEFAULT_VIEW = SessionView()


def session_view(session: SqlSession, policies: Collection[str], default_policy: str) -> SessionView:
    """Build the ``SessionView`` for a session, given the retention policies of its database."""
    # The catalogs list the default retention policy as "public", unless another retention policy has that name.
    alias = default_policy if PUBLIC in policies and default_policy else PUBLIC
    known = {name: name for name in (*_BUILT_IN, *policies)}
    if default_policy:
        known[default_policy] = alias
    # As in the table lookup, a name that does not exist may match a schema that differs only in case.
    similar = {name.lower(): schema for name, schema in known.items()} if session.search_path else {}
    path = (known.get(name) or similar.get(name.lower()) for name in session.search_path or [alias])
    current = {
        "dsdb.dialect": session.dialect,
        "is_superuser": "on" if session.is_admin else "off",
        "session_authorization": session.user or "",
        "TimeZone": session.time_zone,
    }
    is_empty = not session.settings.get("search_path", PUBLIC).strip('" ')
    schemas = () if is_empty else tuple(dict.fromkeys(filter(None, path)))
    public_policy = default_policy if alias == PUBLIC else PUBLIC
    return SessionView(schemas, {**SETTINGS, **current, **session.settings}, session.process_id, public_policy)
