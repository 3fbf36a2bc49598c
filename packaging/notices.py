"""Prints the licence notices of the libraries in a directory, for packages and images that bundle these libraries.

Usage: python packaging/notices.py SITE_PACKAGES_DIR > THIRD-PARTY-NOTICES

Run the script before you delete files from the directory, because it finds the notices through the RECORD files.
It needs only the standard library.
"""

from __future__ import annotations

import re
import sys
from importlib.metadata import Distribution, distributions

_OWN_PACKAGES = {"dsdb", "dsdb-client"}
# Some libraries keep the licences of the code that they embed outside their .dist-info directory.
_NOTICE_PATH = re.compile(r"\.dist-info/licenses/|(^|/)(LICEN[CS]E|COPYING|NOTICE)[^/]*$")
_RULE = "=" * 79


def library_notices(library: Distribution) -> str:
    """Return a heading for the library, followed by each of its distinct licence and notice files."""
    paths_by_text: dict[str, str] = {}
    for path in sorted(library.files or []):
        if _NOTICE_PATH.search(str(path)):
            paths_by_text.setdefault(path.read_binary().decode(errors="replace").rstrip(), str(path))
    if not paths_by_text:
        sys.exit(
            f"notices.py: cannot bundle {library.name} {library.version}, because its RECORD file is missing or lists "
            "no licence file; run this script before you delete files, or use a release that includes its licence"
        )
    files = "".join(f"\n--- {path} ---\n\n{text}\n" for text, path in paths_by_text.items())
    return f"\n{_RULE}\n{library.name} {library.version}\n{_RULE}\n{files}"


def notices(directory: str) -> str:
    """Return the notices of all third-party libraries in the directory, ordered by library name."""
    libraries = [library for library in distributions(path=[directory]) if library.name not in _OWN_PACKAGES]
    if not libraries:
        sys.exit(f"notices.py: found no libraries in {directory}; pass the directory that contains *.dist-info")
    libraries.sort(key=lambda library: library.name.lower())
    introduction = "DSDB is bundled with the following libraries. Each library has its own licence.\n"
    return introduction + "".join(map(library_notices, libraries))


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit("usage: notices.py SITE_PACKAGES_DIR > THIRD-PARTY-NOTICES")
    sys.stdout.buffer.write(notices(sys.argv[1]).encode())
