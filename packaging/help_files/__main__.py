"""Generates the shell completions and the man pages: ``python packaging/help_files [DIRECTORY]``."""

from __future__ import annotations

import sys
from pathlib import Path

from bash_completion import bash_script
from commands import DSDB, DSDBD
from man_pages import dsdb_page, dsdbd_page
from zsh_completion import zsh_script

NOTICE = "Generated from the flag definitions and help texts. To update it, run: python packaging/help_files"


def main(directory: Path) -> None:
    """Write the files below ``directory``."""
    files = {
        "completions/dsdb.bash": f"# shellcheck shell=bash\n# {NOTICE}\n{bash_script((DSDB, DSDBD))}",
        "completions/_dsdb": f"#compdef dsdb dsdbd\n# {NOTICE}\n{zsh_script((DSDB, DSDBD))}",
        "man/dsdb.1": f'.\\" {NOTICE}\n{dsdb_page()}',
        "man/dsdbd.8": f'.\\" {NOTICE}\n{dsdbd_page()}',
    }
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text, encoding="utf-8")


if __name__ == "__main__":
    main(Path(sys.argv[1]) if sys.argv[1:] else Path(__file__).resolve().parents[1])
