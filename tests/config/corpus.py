"""Load the cases in good/ and bad/, whose leading comments specify the inputs and the expected result.

``# env: NAME=value``, ``# join: …`` and ``# hostname: …`` are inputs. ``# expect: …`` and ``# warning: …`` are outputs.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from pathlib import Path

from msgspec.structs import replace

from dsdbd.config import Config, Flags, load_config

HERE = Path(__file__).parent
GOOD = sorted((HERE / "good").glob("*.conf"))
BAD = sorted((HERE / "bad").glob("*.conf"))


@dataclass
class Case:
    path: Path
    environ: dict[str, str] = field(default_factory=lambda: {"HOME": "/home/u"})
    join: str = ""
    hostname: str = ""
    expect: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)

    def load(self) -> Config:
        return load_config(self.path, self.environ, Flags(self.join, self.hostname))


def warning_lines(config: Config) -> list[str]:
    """Return the warnings as ``event: value; value``, without the file name."""
    return [
        f"{warning.event}: {'; '.join(value for key, value in warning.values.items() if key != 'file')}"
        for warning in config.warnings
    ]


def read_case(path: Path) -> Case:
    case = Case(path)
    for line in path.read_text(encoding="utf-8-sig").splitlines():
        match = re.match(r"# (env|join|hostname|expect|warning): (.*)", line)
        if match is None:
            continue
        word, text = match.groups()
        if word == "env":
            name, _, value = text.partition("=")
            case.environ[name] = value
        elif word == "expect":
            case.expect.append(text)
        elif word == "warning":
            case.warnings.append(text)
        else:
            setattr(case, word, text)
    return case


def settings_of(config: Config) -> Config:
    """Return the configuration without its source, origins and warnings."""
    return replace(config, source=None, origins={}, warnings=())
