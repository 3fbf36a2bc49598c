"""A node with authentication, the databases ``d`` and ``other``, and a user for each privilege on ``d``."""

import base64
import hashlib

from dsdbd.meta import commands
from dsdbd.meta.state import Privilege
from tests.live.daemons import free_port, request

SECRET = "a secret that applications sign their tokens with"
SETTINGS = {"http": ["auth-enabled = true", f'shared-secret = "{SECRET}"']}
PASSWORD = "password"
GRANTS = {"reader": Privilege.READ, "writer": Privilege.WRITE, "owner": Privilege.ALL}

ADMINS = ("admin",)
OWNERS = ("owner", *ADMINS)
READERS = ("reader", *OWNERS)
WRITERS = ("writer", *OWNERS)
USERS = ("nobody", "reader", *WRITERS)
ANYONE = (None, *USERS)


def propose(node, command):
    node.call(lambda services: services.node.metadata.propose(command))


def create_user(node, name, *, admin=False):
    """Create a user whose password hash is cheap to verify."""
    key = base64.b64encode(hashlib.scrypt(PASSWORD.encode(), salt=bytes(18), n=2, r=1, p=1)).decode()
    propose(node, commands.CreateUser(name, f"scrypt$2$1$1${'A' * 24}${key}", admin))


def login(user):
    return {} if user is None else {"u": user, "p": PASSWORD}


def start(cluster, **settings):
    node = cluster.add(settings=SETTINGS | settings, pgsql_port=free_port()).start()
    for name in USERS:
        create_user(node, name, admin=name == "admin")
    for database, measurement in (("d", "m"), ("other", "hidden")):
        administer(node, f"CREATE DATABASE {database}")
        assert node.write(f"{measurement},k=a v=1 1", db=database, **login("admin")).status == 204
    for name, privilege in GRANTS.items():
        propose(node, commands.SetPrivilege(name, "d", privilege))
    return node


def administer(node, statement):
    return node.rows(statement, db="d", **login("admin"))


def ask(node, user, statement, path="/query"):
    return request("POST", node.url(path, q=statement, db="d", **login(user)), b"")
