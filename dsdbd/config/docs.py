"""Generates docs/reference/config.md and etc/dsdb.conf.example: ``python -m dsdbd.config.docs --write``.

Without ``--write``, it lists the files that are out of date and exits with status 1 if there are any.
"""

from __future__ import annotations

import sys
from pathlib import Path

from dsdbd.config.load import PACKAGED_BASE, load_config
from dsdbd.config.render import help_line, render_config
from dsdbd.config.schema import setting as settings
from dsdbd.config.schema import table
from dsdbd.config.schema.setting import Kind, Setting
from dsdbd.config.schema.table import SECTIONS, TOP, Section
from dsdbd.config.values import format_duration
from dsdbd.text.typed_toml import quote

_INTRODUCTION = """\
# Configuration reference

This page is written by `python -m dsdbd.config.docs --write` from the table in `dsdbd/config/schema/sections.py`.

## Where settings come from

Each source overrides the ones before it:

1. the built-in defaults,
2. the [file for all machines](daemon.md#the-file-for-all-machines) named by `-cluster`,
3. the file named by `-config`, else by the variable `DSDB_CONFIG_PATH` or `INFLUXDB_CONFIG_PATH`, else the
   [service's file](daemon.md#how-commands-find-the-configuration),
4. environment variables `INFLUXDB_<SECTION>_<KEY>`, then `DSDB_<SECTION>_<KEY>`,
5. the flags `-join` and `-hostname`.

`dsdbd config` prints what would be in force, as a file; `dsdbd config -config FILE` prints the union of defaults and
file; `dsdbd config -packaged` prints it with the directories of the packages (below `/var/lib/dsdb`), which is how
`etc/dsdb.conf.example` was made. Without a file the directories are below `~/.dsdb`.

The daemon reads the configuration at its start, and again at `systemctl reload dsdb` or `service dsdb reload` (SIGHUP).
A reload takes over, at once and for running connections, too, the settings that have "yes" under *reload*; it names the
others that have changed in one log line, with their values: they need a restart. With a mistake in it, nothing of the
configuration changes, and the log says why. Variables are those of the start.

The daemon reports all mistakes together, one a line, with file, line,
section, key, value, the reason and what to write instead, and ends with status 2. A key or a section it does not know
is a mistake. `dsdbd config` reports the same mistakes and warnings as the daemon, on standard error.

## How values are written

| kind | in the file | in a variable |
| --- | --- | --- |
| boolean | `true`, `false` | the same |
| integer | `3` | the same |
| string, path, host name, choice | `"text"` | `text` |
| duration | `"500ms"`, `"1m30s"`, `"168h"`, `"7d"`; units ns, µs (us), ms, s, m, h, d, w | without quotes |
| size | bytes: `25000000`, or `"64k"`, `"25m"`, `"1g"`, `"1t"` (powers of 1024) | without quotes |
| address | `"host:port"`, `":port"`, `"[::1]:port"` | without quotes |
| list of strings | `["one", "two"]` | the same, or one text |
| list of addresses | `"a:8091,b:8091"` or `["a:8091", "b:8091"]`; the port is 8091 if it is missing | without quotes |

Other spellings are taken as they are meant where only one thing can be meant: another letter case, `yes` and `on`,
missing or typographic quotes, invisible characters, `"1.5 GB"`, `"10 seconds"`, `8088` for `":8088"`, blanks between
addresses, one bracket or two around the name of a section. A file may be saved as UTF-8 or UTF-16, with the line ends
of any system.

The name of a variable is prefix, section and key in upper case, joined by `_`, with `_` for `-`; settings above the
sections have no section in the name. An empty variable counts as not set. A variable that has one of the prefixes and
names no setting is ignored with a warning. `DSDB_GRAPHITE_0_ENABLED` is for the first `[[graphite]]`,
`DSDB_GRAPHITE_ENABLED` for all.

In a path, `~` is the home directory, and `$NAME` or `${NAME}` the value of that variable. An empty address counts as
not set, except where the table says that it switches the listener off. An empty directory is a mistake if its service
is enabled.

## Settings without effect

At startup the daemon logs `setting has no effect`, with the origin and the reason, for each of these settings:

- A setting of InfluxDB or of an earlier version that DSDB does not implement.
- A setting that differs from its default but is disabled by another setting. Examples are `https-certificate` without
  `https-enabled`, the settings of a listener that is not enabled, and `[backup] keep` without `destination`.
- A line in `dsdb.conf` that the cluster file overrides.

The unchanged lines of a file that `dsdbd config` generated are not reported.

## influxdb.conf

The daemon starts with an `influxdb.conf` of InfluxDB 0.9 to 1.12. `[coordinator]` is `[cluster]` here. Each setting
that has no effect is accepted with any value, and named in the log with its line and the reason. Let `dir` and
`wal-dir` name new directories: DSDB does not read the files of InfluxDB.
"""
_SHARED = """\
`bind-address` above the sections and `[meta] bind-address` are one setting: if both are given, the one from the later
source counts; in the same source the one that is not the default, and if neither is, the one of `[meta]`.
Listeners with the same address share it.
"""


def render_reference() -> str:
    """Return the contents of docs/reference/config.md."""
    parts = [_INTRODUCTION]
    for section in SECTIONS.values():
        parts.append(_section(section))
        if section.name == TOP:
            parts.append(_SHARED)
    return "\n".join(parts)


def render_example() -> str:
    """Return the contents of etc/dsdb.conf.example: the defaults, with the packages' directories."""
    return render_config(load_config(None, {}, base=PACKAGED_BASE))


def _section(section: Section) -> str:
    lines = [f"## `{section.title}`" if section.name else "## Above every section", ""]
    lines += [section.help if section.name else "These lines stand before the first `[section]`.", ""]
    heads = ["key", "default", "kind", "bounds", "what it does"]
    can_reload = any(setting.reloads for setting in section.settings.values())
    heads += ["reload"] if can_reload else []
    lines += [_row(heads), _row(["---"] * len(heads))]
    for key, setting in section.settings.items():
        cells = [f"`{key}`", f"`{_default(setting)}`", str(setting.kind), _bounds(setting), help_line(setting)]
        lines.append(_row([*cells, "yes" if setting.reloads else ""] if can_reload else cells))
    first = next(iter(section.settings))
    variable = table.environment_suffix(section.name, first, 0 if section.is_array else None)
    lines += ["", f"Environment: `DSDB_{variable}` for `{first}`, and so on."]
    return "\n".join(lines) + "\n"


def _row(cells: list[str]) -> str:
    return "| " + " | ".join(cell.replace("|", "\\|") for cell in cells) + " |"


def _default(setting: Setting) -> str:
    if isinstance(setting.default, str) and "{base}" in setting.default:
        return quote(setting.default.format(base="~/.dsdb"))
    return settings.value_to_toml(setting, settings.parse_value(setting, setting.default))


def _bounds(setting: Setting) -> str:
    if setting.minimum is None or setting.maximum is None:
        return ""
    if setting.kind is Kind.DURATION:
        return f"{format_duration(setting.minimum)} to {format_duration(setting.maximum)}"
    return f"{setting.minimum:.15g} to {setting.maximum:.16g}"


def main(arguments: list[str], root: Path) -> int:
    """Write the generated files under ``root``, or list the outdated files. Return the exit status."""
    files = {
        root / "docs" / "reference" / "config.md": render_reference(),
        root / "etc" / "dsdb.conf.example": render_example(),
    }
    if arguments == ["--write"]:
        for path, text in files.items():
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text, encoding="utf-8")
        return 0
    old = [path for path, text in files.items() if not path.exists() or path.read_text(encoding="utf-8") != text]
    for path in old:
        sys.stderr.write(f"{path} is not up to date; run: python -m dsdbd.config.docs --write\n")
    return 1 if old else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:], Path(__file__).resolve().parents[2]))
