"""`dsdb token`: creates, lists, disables and revokes API tokens."""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing

from dsdb_cli.errors import ShellError, UsageError
from dsdb_cli.flags import parse_interspersed
from dsdb_cli.output.results import Response
from dsdb_cli.output.table import table_lines
from dsdb_cli.server.causes import Cause, has_cause
from dsdb_cli.server.client import Client
from dsdb_cli.server.connect import open_client
from dsdb_cli.server.options import SERVER_FLAGS, server_options, text_or_json
from dsdb_cli.shell.command_parser import quote_identifier, quote_string
from dsdb_cli.terminal import print_json, shown, shown_lines
from dsdbd.text.flags import Kind, Parsed

USAGE = """\
Usage of dsdb token:
  dsdb token create <name>          create a token, and print its value; the value cannot be shown again
  dsdb token list                   list the tokens with their status and privileges
  dsdb token disable <name>         reject a token until it is enabled again
  dsdb token enable <name>          accept a disabled token again
  dsdb token revoke <name>          remove a token permanently

Flags, before or after the name:
  -read 'places'                    what the new token may read: databases or buckets, such as home,garden/weekly
  -write 'places'                   where the new token may write; with -read, it may also delete points there
  -description 'text'               what the new token is for
  -expires 'when'                   a duration such as 90d, or a time such as 2030-01-31T00:00:00Z (default: never)
  -value 'text'                     the value, with at least 16 characters, or - for standard input (default: random)
  -format 'text|json'               output format of create and list (default text)
  -host, -port, -username, -password, -ssl, -unsafeSsl    connection flags, as for the shell

A place is the name or ID of a bucket, database/policy, or else a whole database. Only administrators manage tokens.
Exit status: 0 success, 1 rejected or failed, 2 invalid command line or server unreachable.
"""
_CREATE_FLAGS = ("read", "write", "description", "expires", "value")
FLAGS: Mapping[str, Kind] = {**SERVER_FLAGS, **dict.fromkeys(_CREATE_FLAGS, Kind.TEXT)}
_CHANGES = {
    "disable": ("ALTER TOKEN {} DISABLE", "is disabled"),
    "enable": ("ALTER TOKEN {} ENABLE", "is enabled"),
    "revoke": ("DROP TOKEN {}", "was revoked"),
}
COMMANDS = ("create", "list", *_CHANGES)
_COLUMNS = ("name", "status", "expires", "privileges", "description")
_DURATION = re.compile(r"(?:\d+[smhdw])+", re.ASCII)


def run_token(args: Sequence[str], environ: Mapping[str, str]) -> int:
    """Run ``dsdb token`` and return the exit status. Raises ShellError."""
    parsed = parse_interspersed(FLAGS, args)
    if parsed.switch("h") or parsed.switch("help"):
        print(USAGE, end="")
        return 0
    command, name = _checked(parsed, args)
    is_json = text_or_json(parsed, "token") == "json"
    client, _ = open_client(server_options(parsed, environ))
    with closing(client):
        if command == "create":
            _create(client, name, parsed, is_json=is_json)
        elif command == "list":
            records = _run(client, "SHOW TOKENS").records()
            rows = [[key.upper() for key in _COLUMNS], *([shown(str(one[key])) for key in _COLUMNS] for one in records)]
            if is_json:
                print_json(json.dumps(records, indent=2))
            else:
                print("\n".join(table_lines(rows)))
        else:
            if name not in _run(client, "SHOW TOKENS").first_column():  # A value must not be sent as a name.
                raise ShellError("token not found: specify its name from 'dsdb token list', not its value")
            statement, outcome = _CHANGES[command]
            _run(client, statement.format(quote_identifier(name)))
            print(f"token {shown(name)} {outcome}")
    return 0


def _checked(parsed: Parsed, args: Sequence[str]) -> tuple[str, str]:
    """Return the command and the token's name. Raises UsageError."""
    command, *names = parsed.rest or ("",)
    if command not in COMMANDS:
        wrong = f'unknown command "{command}" for dsdb token' if command else "dsdb token needs a command"
        raise UsageError(f"{wrong}: expected one of {', '.join(COMMANDS)}")
    if len(names) != (command != "list") or not all(names):
        raise UsageError(f"dsdb token {command} takes {'no name' if command == 'list' else 'one name'}")
    for flag in _CREATE_FLAGS:
        if flag in parsed.values and command != "create":
            raise UsageError(f"-{flag} applies only to dsdb token create; GRANT and REVOKE change a token's privileges")
        if flag in parsed.values and flag != "description" and not parsed.text(flag):
            raise UsageError(f"-{flag} is empty: check for an unset variable in your script")
        if sum(re.fullmatch(rf"--?{flag}(=.*)?", word) is not None for word in args) > 1:
            raise UsageError(f"-{flag} is repeated: give it once, and separate several places with commas")
    if command == "create" and not (parsed.text("read") or parsed.text("write")):
        raise UsageError("a token needs privileges: specify -read, -write or both")
    return command, "".join(names)


def _create(client: Client, name: str, parsed: Parsed, *, is_json: bool) -> None:
    statement = f"CREATE TOKEN {quote_identifier(name)} GRANT {', '.join(_grants(client, parsed))}"
    if description := parsed.text("description"):
        statement += f" DESCRIPTION {quote_string(description)}"
    if expires := parsed.text("expires"):
        statement += f" EXPIRES IN {expires}" if _DURATION.fullmatch(expires) else f" EXPIRES {quote_string(expires)}"
    if value := parsed.text("value"):
        statement += f" WITH VALUE {quote_string(sys.stdin.readline().strip() if value == '-' else value)}"
    created = next(iter(_run(client, statement).records()), {"name": name})
    if is_json:
        print_json(json.dumps(created))
    elif value:
        print(f"token {shown(name)} was created")
    else:
        print(shown(str(created["token"])))
        print("Store this token now; it cannot be shown again.", file=sys.stderr)


def _grants(client: Client, parsed: Parsed) -> Iterator[str]:
    buckets = _run(client, "SHOW BUCKETS").records()
    named = {
        str(one[key]): (str(one["database"]), str(one["retentionPolicy"])) for one in buckets for key in ("id", "name")
    }
    for flag in ("read", "write"):
        for place in filter(None, (part.strip() for part in parsed.text(flag).split(","))):
            # If a bucket has the name of its database, the narrower meaning applies.
            names = named.get(place) or place.split("/", 1)
            yield f"{flag.upper()} ON {'.'.join(map(quote_identifier, names))}"


def _run(client: Client, statement: str) -> Response:
    response = client.query(statement)
    if error := response.first_error():
        if statement.startswith(("SHOW", "ALTER", "DROP")) and has_cause(error, Cause.UNKNOWN_STATEMENT):
            error = "tokens require DSDB 0.5.0 or later on every node; upgrade the cluster"
        raise ShellError(shown_lines("\n".join(filter(None, (error, response.hint)))))
    for warning in response.warnings():
        print(f"warning: {shown(warning)}", file=sys.stderr)
    return response
