"""Determines which user or API token a client's credentials identify."""

from __future__ import annotations

import asyncio
import time
from typing import TYPE_CHECKING, NamedTuple

import structlog

from dsdbd.auth.credentials import LOGIN_HINT, ApiToken, BearerToken, UserPassword
from dsdbd.auth.password_cache import PasswordCache
from dsdbd.coordinator.statements.passwords import hash_password, is_imported
from dsdbd.coordinator.statements.token_values import TokenIndex, has_password
from dsdbd.errors import DSDBError, Unauthenticated
from dsdbd.meta.commands import ReplaceHash
from dsdbd.meta.state.tokens import PREFIX, status_of, token_of

if TYPE_CHECKING:
    from dsdbd.auth.credentials import Credentials
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.meta.state import Token

log = structlog.get_logger("users")
_REHASH_TIMEOUT_S = 2.0
"""How long a login waits for the replacement of an imported hash. Agents time out after 5 seconds."""
_REHASH_RETRY_S = 60.0
_JWT_DOTS = 2
_UNKNOWN = "authorization failed: the token is wrong or has been revoked; ask an administrator for a new one"


class Account(NamedTuple):
    """A user, or ``token:NAME``, and the hash that the credentials have matched."""

    name: str
    hash: str


class Authenticator:
    """Checks credentials against the cluster's users and tokens."""

    def __init__(self, node: LocalNode) -> None:
        self._node = node
        self._passwords = PasswordCache(lambda *result: node.siblings.tell("login", *result))
        node.siblings.serve("login", self._passwords.record)
        self._index = TokenIndex({})
        self._next_rehash_s: dict[Account, float] = {}

    async def account(self, credentials: Credentials, address: str) -> Account:
        """Verify credentials that were sent from ``address``. Raises Unauthenticated or Unavailable."""
        return await self._node.metadata.decide(lambda: self._verify(credentials, address))

    def known_user(self, credentials: Credentials) -> str | None:
        """Return the user if the credentials are valid and need no password hashing. Otherwise, call ``account``."""
        if type(credentials) is UserPassword:
            for name, stored in self._with_password(credentials.name):
                is_correct = self._passwords.known(credentials, stored)
                if is_correct is not False:
                    return name if is_correct and not self.problem_of(name) else None
        if (token := self._token_in(credentials)) is not None:
            is_active = not token.is_disabled and (token.expires_ns is None or self._status(token) == "active")
            return PREFIX + token.name if is_active else None
        try:
            return self._user_of_jwt(credentials).name if isinstance(credentials, BearerToken) else None
        except Unauthenticated:
            return None

    def name_for_log(self, credentials: Credentials) -> str:
        """Return the user name that a client has sent, unless it may be a token or a part of one."""
        if not isinstance(credentials, UserPassword):
            return ""
        is_known = credentials.name in self._node.metadata.state.users
        return (
            credentials.name
            if is_known or not (credentials.whole or self._token_in(BearerToken(credentials.name)))
            else ""
        )

    def problem_of(self, user: str) -> str:
        """Return why the token that ``user`` identifies cannot be used at present, or "" if it can or is a user."""
        token = token_of(self._node.metadata.state, user)
        status = "active" if token is None else self._status(token)
        return "" if token is None or status == "active" else f'the token "{token.name}" is {status}'

    def _status(self, token: Token) -> str:
        return status_of(token, self._node.clock.now_ns())

    async def _verify(self, credentials: Credentials, address: str) -> Account:
        account = await self._identify(credentials, address)
        if problem := self.problem_of(account.name):
            await self._count_failure(account.hash, address)
            raise Unauthenticated(f"authorization failed: {problem}; ask an administrator for access")
        if isinstance(credentials, UserPassword) and is_imported(account.hash):
            await self._rehash(account, credentials.password)
        return account

    async def _identify(self, credentials: Credentials, address: str) -> Account:
        candidates = self._with_password(credentials.name) if isinstance(credentials, UserPassword) else []
        token = self._token_in(credentials)
        # A token may also be the user's password. It is not a guess, so it neither causes nor suffers the user's delay.
        queue = "" if token is None else PREFIX + token.name
        for account in candidates:
            assert isinstance(credentials, UserPassword)
            if await self._passwords.check(credentials, account.hash, address, queue):
                return account
        if (token := self._token_in(credentials)) is not None:  # It may have been dropped in the meantime.
            return Account(PREFIX + token.name, token.hash)
        if isinstance(credentials, UserPassword):
            if not candidates:
                await self._passwords.check(credentials, None, address)  # takes as long as for a user that exists
            raise Unauthenticated("authorization failed")
        if isinstance(credentials, BearerToken) and credentials.text.count(".") == _JWT_DOTS:
            return self._user_of_jwt(credentials)
        await self._count_failure(credentials.text, address)
        if self._node.metadata.state.tokens:
            raise Unauthenticated(_UNKNOWN)
        if isinstance(credentials, ApiToken):
            raise Unauthenticated(credentials.problem)
        return self._user_of_jwt(credentials)  # raises InfluxDB 1.x's error

    async def _count_failure(self, secret: str, address: str) -> None:
        """Treat a rejected token as a wrong password of a user without a name."""
        await self._passwords.check(UserPassword("", secret), "", address)

    def _with_password(self, name: str) -> list[Account]:
        """Return the accounts that log in with a name. An imported token must never hide an administrator."""
        state = self._node.metadata.state
        user, token = state.users.get(name), state.tokens.get(name)
        accounts = [] if user is None else [Account(name, user.hash)]
        if token is not None and has_password(token):
            accounts.insert(user is not None and user.admin, Account(PREFIX + name, token.hash))
        return accounts

    def _token_in(self, credentials: Credentials) -> Token | None:
        index, tokens = self._index, self._node.metadata.state.tokens
        if index.tokens is not tokens:
            index = self._index = TokenIndex(tokens)
        if isinstance(credentials, UserPassword):
            return index.find(credentials.whole) or index.find(credentials.password)
        return index.find(credentials.text) or index.find(credentials.text.removeprefix(":"))

    def _user_of_jwt(self, token: BearerToken) -> Account:
        """Return the user that a JSON Web Token names. Raises Unauthenticated."""
        secret = self._node.config.http.shared_secret
        if not secret:
            raise Unauthenticated(f"bearer auth disabled because [http] shared-secret is not set: {LOGIN_HINT}")
        # Imported lazily, because few clusters use JSON Web Tokens.
        from dsdbd.auth.jwt_tokens import user_of_token

        user = self._node.metadata.state.users.get(user_of_token(token.text, secret, self._node.clock.now_ns() / 1e9))
        if user is None:
            raise Unauthenticated("user not found")
        return Account(user.name, user.hash)

    async def _rehash(self, account: Account, password: str) -> None:
        """Replace an imported hash. If that fails, the login succeeds nevertheless, and a later one tries again."""
        metadata, now_s = self._node.metadata, time.monotonic()
        if not metadata.has_leader() or self._next_rehash_s.get(account, now_s) > now_s:
            return
        self._next_rehash_s[account] = now_s + _REHASH_RETRY_S
        stored = await asyncio.to_thread(hash_password, password, replaces=account.hash)
        try:
            async with asyncio.timeout(_REHASH_TIMEOUT_S):
                await metadata.propose(ReplaceHash(account.name, account.hash, stored))
        except (DSDBError, TimeoutError) as error:
            log.info("imported password hash not replaced yet", user=account.name, reason=str(error))
