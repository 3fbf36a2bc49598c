#!/bin/bash
# Builds the release files from the last commit, and replaces dist/ with them if all builds succeed.
#
# Usage: packaging/dist.sh PYTHON...        builds one wheel per PYTHON; `make dist` provides uv and auditwheel
set -euo pipefail
umask 022
cd "$(dirname "$0")/.."

SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct)}
export SOURCE_DATE_EPOCH REQUIRE_COMPILED_MODULES=1
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

build() { # PYTHON ARGUMENT...
    local python
    python=$("$1" -c 'import sys; print(sys.executable)')
    uv build --no-build-logs --no-create-gitignore --python "$python" "${@:2}"
}

[ -z "$(git status --porcelain)" ] || echo "dist.sh: warning: uncommitted changes are not included in the build" >&2
git archive --prefix=source/ HEAD | tar --extract --no-same-permissions --directory="$work"
build "$1" --sdist --out-dir "$work/dist" "$work/source"
build "$1" --out-dir "$work/dist" "$work/source/client"
# Building the wheels from the sdist verifies that the sdist is complete.
for python in "$@"; do
    build "$python" --wheel --out-dir "$work/wheels" "$work"/dist/dsdb-*.tar.gz
done
auditwheel repair --wheel-dir "$work/dist" "$work"/wheels/*.whl
# The Debian package is always built for the system's Python.
env -u PYTHON "$work/source/packaging/deb/build.sh" "$work/dist" >/dev/null
(cd "$work/dist" && sha256sum dsdb* >SHA256SUMS)

rm -rf dist
mv "$work/dist" dist
cat dist/SHA256SUMS
