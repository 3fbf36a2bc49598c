"""Checks before each statement that the session's user still exists and has the required privileges."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.coordinator.statements.passwords import is_same_password
from dsdbd.meta.state.tokens import token_of
from dsdbd.pgsql.sqlstate import PgsqlError, SqlState
from dsdbd.sql.interface import SqlSession

if TYPE_CHECKING:
    from collections.abc import Callable

    from dsdbd.auth.authenticator import Account
    from dsdbd.auth.authorizer import Authorizer
    from dsdbd.meta.state import MetaState


class LoginExpired(PgsqlError):
    """The login of a session is no longer valid. The connection is closed."""

    def __init__(self, reason: str) -> None:
        super().__init__(SqlState.NOT_AUTHORIZED, f"terminating connection because {reason}", "Log in again.")


class Login:
    """The user that a PostgreSQL session has logged in as.

    ``user`` is the account as it was at login, or None if no password was required.
    """

    def __init__(
        self, auth: Authorizer, state: Callable[[], MetaState], user: Account | None, database: str, address: str
    ) -> None:
        self._auth = auth
        self._state = state
        self._user = user
        self.user = None if user is None else user.name
        self.database = database
        self.address = address

    def verify(self) -> None:
        """Raise LoginExpired if the client could no longer log in with the credentials that it used."""
        if not self._auth.enabled:
            return
        if self._user is None:
            raise LoginExpired("authentication is now required")
        state = self._state()
        current = state.users.get(self._user.name) or token_of(state, self._user.name)
        if current is None:
            raise LoginExpired(f'user "{self.user}" was dropped')
        # Hashes are salted, so this also detects a new user with the same name and password.
        if not is_same_password(self._user.hash, current.hash):
            raise LoginExpired(f'user "{self.user}" was re-created or has a new password')
        if problem := self._auth.logins.problem_of(self._user.name):
            raise LoginExpired(problem)

    @property
    def is_admin(self) -> bool:
        """Whether the user currently has administrator privileges."""
        return self._auth.is_administrator(self.user)

    def may_read(self, database: str, policy: str | None = None) -> bool:
        """Return True if the user is currently allowed to read a whole database, or one ``policy``."""
        return self._auth.may_read(self.user, database, policy)

    def may_connect(self, database: str) -> bool:
        """Return True if the user is currently allowed to read at least a part of a database."""
        return self._auth.may_read_part(self.user, database)


class StatementAccess:
    """Records the privileges that a statement uses, so that they can be rechecked when more rows are fetched."""

    def __init__(self, login: Login) -> None:
        login.verify()
        self._login = login
        self._used: set[tuple[str, str | None]] = set()
        self.session = SqlSession(
            may_read=self._may_read,
            may_read_policy=self._may_read,
            database=login.database,
            user=login.user,
            is_admin=login.is_admin,
            address=login.address,
        )

    def _may_read(self, database: str, policy: str | None = None) -> bool:
        is_allowed = self._login.may_read(database, policy)
        if is_allowed:
            self._used.add((database, policy))
        return is_allowed

    def verify(self) -> None:
        """Raise PgsqlError if the user has lost a privilege that the statement used."""
        login = self._login
        login.verify()
        if not login.is_admin and (self.session.is_admin or not all(login.may_read(*one) for one in list(self._used))):
            message = f'privileges of user "{login.user}" were revoked after the statement started'
            raise PgsqlError(SqlState.FORBIDDEN, message, "Run the statement again.")
