"""Installs DSDB from the source tree into a virtual environment, for ``make run`` and ``make setup``.

Usage: install.py DIRECTORY

The libraries are downloaded while the extensions compile. pip's output is shown only if it fails.
"""

from __future__ import annotations

import os
import subprocess
import sys
import venv
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

_PROGRESS_PREFIX = "dsdb: "
"""The prefix of the progress lines that setup.py prints."""


def say(message: str) -> None:
    """Print a line at once, even if the output is a pipe."""
    sys.stdout.write(message + "\n")
    sys.stdout.flush()


def pip_install(python: Path, *arguments: str) -> bool:
    """Install packages and print the progress of their build. Return False after printing why pip failed."""
    command = [sys.executable, "-m", "pip", "--python", str(python), "--disable-pip-version-check", "install"]
    command += ["--constraint", "constraints.txt", *arguments]
    # Unlike --no-compile, the variable also applies to the build tools that pip installs.
    environ = os.environ | {"PIP_COMPILE": "false"}
    output = []
    with subprocess.Popen(  # noqa: S603 - this interpreter's pip
        command, env=environ, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace"
    ) as pip:
        for line in pip.stdout or ():
            output.append(line)
            if line.lstrip().startswith(_PROGRESS_PREFIX):
                say("  " + line.strip().removeprefix(_PROGRESS_PREFIX))
    if pip.returncode:
        sys.stderr.writelines(output)
    return pip.returncode == 0


def install_libraries(python: Path) -> bool:
    """Install the runtime dependencies, and return True on success."""
    import tomllib

    libraries = tomllib.loads(Path("pyproject.toml").read_text())["project"]["dependencies"]
    if is_installed := pip_install(python, *libraries):
        say("  installed the libraries")
    return is_installed


def main(directory: Path) -> str | None:
    """Create or update the environment. Return an error message, or None on success."""
    if sys.version_info < (3, 11):  # noqa: UP036 - the user chooses the interpreter
        return f"DSDB needs Python 3.11 or later, but {sys.executable} is older; run make with PYTHON=python3.11"
    if sys.maxsize < 1 << 32:
        return "DSDB needs a 64-bit system, because its libraries do; on a Raspberry Pi, install the 64-bit OS"
    say(f"Installing DSDB and its dependencies into {directory}.")
    venv.create(directory, symlinks=True)
    python = directory / "bin/python"
    with ThreadPoolExecutor(1) as pool:
        libraries = pool.submit(install_libraries, python)
        if not (pip_install(python, "--verbose", "--no-deps", "--editable", ".") and libraries.result()):
            return "DSDB could not be installed; pip's output above gives the reason"
    # An environment that forbids caching the bytecode would slow down every startup.
    sources = [str(directory / "lib"), "dsdbd", "dsdb_cli", "dsdb_tools"]
    subprocess.run([python, "-m", "compileall", "-qq", "-j0", "-x", "/tests/", *sources], check=False)  # noqa: S603
    return None


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1])))
