"""Creates the first database and users of a cluster from environment variables.

The node that bootstraps the cluster creates them before it serves clients or admits other nodes, so no client can claim
the first administrator account. Later startups do not restore what an administrator has dropped or changed.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import structlog

from dsdbd.config.initial_objects import ADMIN, PASSWORD_VARIABLES, read_initial_objects
from dsdbd.coordinator.statements.passwords import hash_password
from dsdbd.errors import ConfigError, DSDBError, MetaRejected
from dsdbd.meta.commands import CreateDatabase, CreateUser, SetPrivilege
from dsdbd.meta.state import Privilege, lookups

if TYPE_CHECKING:
    from collections.abc import Mapping

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.config.initial_objects import InitialUser

log = structlog.get_logger("users")
_PRIVILEGES = {"USER": Privilege.ALL, "WRITE_USER": Privilege.WRITE, "READ_USER": Privilege.READ}
_BARRIER_TIMEOUT_S, _RETRY_DELAY_S = 5.0, 0.2


class Provisioning:
    """The database and users that this node's environment describes."""

    def __init__(self, node: LocalNode, environ: Mapping[str, str]) -> None:
        """Read the variables and their files. Raises ConfigError."""
        self._node = node
        self._database, self._users = read_initial_objects(environ)
        if node.identity is None and not node.join:
            self._require_admin_password()
        node.creates_admin = ADMIN in self._users and node.config.http.auth_enabled

    async def create_all(self) -> None:
        """Create the database and users of a new cluster. The method can be repeated after a failure.

        Raises ConfigError, NoLeader or OutcomeUnknown.
        """
        self._require_admin_password()
        metadata, meta = self._node.metadata, self._node.config.meta
        if self._database:
            try:
                await metadata.propose(
                    CreateDatabase(
                        self._database, None, meta.retention_autocreate, meta.retention_autocreate_max_replicas
                    )
                )
            except MetaRejected as error:
                raise ConfigError(
                    f'cannot create the database "{self._database}": {error.message}; correct DSDB_DB or INFLUXDB_DB'
                ) from error
            log.info("initial database created", database=self._database)
        for variable, user in self._users.items():
            if not user.password:
                if variable != ADMIN:
                    log.warning(
                        "initial user not created",
                        user=user.name,
                        reason=f"DSDB_{PASSWORD_VARIABLES[variable]} is not set",
                    )
                continue
            if user.name not in metadata.state.users:
                await self._create_user(user, is_admin=variable == ADMIN)
            if self._database and variable != ADMIN:
                await metadata.propose(SetPrivilege(user.name, self._database, _PRIVILEGES[variable]))

    async def create_missing_admin(self) -> None:
        """Create the administrator if authentication was enabled on a cluster that has none. Raises ConfigError."""
        metadata = self._node.metadata
        while self._node.creates_admin and not lookups.has_admin(metadata.state):
            admin = self._users[ADMIN]
            try:
                await metadata.barrier(_BARRIER_TIMEOUT_S)
                if not lookups.has_admin(metadata.state):
                    self._require_admin_password()
                    if admin.name in metadata.state.users:
                        raise ConfigError(
                            f'the cluster has no administrator, and "{admin.name}" already exists as a regular user; '
                            "set DSDB_ADMIN_USER to another name"
                        )
                    await self._create_user(admin, is_admin=True)
            except ConfigError:
                raise
            except DSDBError:  # there is no leader yet, or another node has just created the administrator
                await asyncio.sleep(_RETRY_DELAY_S)
        self._node.creates_admin = False

    async def _create_user(self, user: InitialUser, *, is_admin: bool) -> None:
        hashed = await asyncio.to_thread(hash_password, user.password)
        await self._node.metadata.propose(CreateUser(user.name, hashed, admin=is_admin, first=is_admin))
        log.info("initial user created", user=user.name, admin=is_admin)

    def _require_admin_password(self) -> None:
        admin = self._users.get(ADMIN)
        if admin is not None and not admin.password and self._node.config.http.auth_enabled:
            raise ConfigError(
                f'authentication is enabled, but the first administrator "{admin.name}" has no password. Set '
                "DSDB_ADMIN_PASSWORD or DSDB_ADMIN_PASSWORD_FILE. Alternatively, if only trusted clients can reach "
                "this node, set DSDB_HTTP_AUTH_ENABLED=false."
            )
