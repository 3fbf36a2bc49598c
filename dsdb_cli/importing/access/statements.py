"""Puts the statements that follow the points of InfluxDB 2.x in order. Performs no I/O."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from dsdb_cli.importing.access.bucket_names import define_buckets
from dsdb_cli.importing.access.credentials import Credentials, define_tokens, users_of
from dsdb_cli.importing.access.existing import shared_databases, warn_of_merges, warn_of_outdated_tokens
from dsdb_cli.importing.buckets import Placement, foreign_databases
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.schema import User, define_queries_and_users
from dsdb_cli.importing.source import Definition, InputProblem, Note

_OMISSIONS = Note(
    "Not copied: InfluxDB 2's tasks, dashboards, alerts and Telegraf configurations, and its system buckets "
    "_monitoring and _tasks."
)
_PARTIAL = Note("Not copied: tokens and users, because only a part of the source is selected.")


class ClientAccess(NamedTuple):
    """The buckets of a source, its credentials or a message about their absence, and all its organizations."""

    placements: Sequence[Placement]
    credentials: Credentials | Note
    organization_ids: Sequence[str]

    def define(self, options: SourceOptions) -> Iterator[Definition | Note | InputProblem]:
        """Yield the statements for the selected part of the source, and what they omit."""
        chosen = [
            one
            for one in self.placements
            if options.database in ("", one.database) and options.retention_policy in ("", one.policy)
        ]
        yield from define_buckets(chosen, self.placements, options.buckets)
        if options.database or options.retention_policy:
            yield _PARTIAL
        elif isinstance(self.credentials, Note):
            yield self.credentials
        else:
            # Without authentication, the buckets of several organizations can be merged.
            foreign = foreign_databases(chosen, options.buckets)
            chosen = [one for one in chosen if one.database not in foreign]
            yield from define_tokens(self.credentials.authorizations, chosen, self.organization_ids)
            if options.buckets.requires_login:
                yield from warn_of_merges(chosen, options.buckets)
            yield from warn_of_outdated_tokens(self.credentials, chosen, options.buckets)
            users = list(users_of(self.credentials.members, chosen, shared_databases(chosen, options.buckets)))
            yield from (one for one in users if isinstance(one, Note))
            yield from define_queries_and_users(
                (), (one for one in users if isinstance(one, User)), extends_users=False
            )
        yield _OMISSIONS
