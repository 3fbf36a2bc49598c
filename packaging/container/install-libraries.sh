#!/bin/sh
# Creates a virtual environment with DSDB's dependencies and their licence notices, for the Dockerfile.
#
# Usage: install-libraries.sh DIRECTORY
#
# The working directory must contain pyproject.toml, constraints.txt and notices.py.
set -eu

python3 -m venv --without-pip "$1"
python3 -c 'import sys, tomllib; print(*tomllib.load(sys.stdin.buffer)["project"]["dependencies"], sep="\n")' \
    <pyproject.toml >requirements.txt
python3 -m pip --python "$1/bin/python" install --no-cache-dir --no-compile --no-warn-script-location \
    --constraint constraints.txt --requirement requirements.txt
python3 notices.py "$1"/lib/python3*/site-packages >"$1/THIRD-PARTY-NOTICES"

# Remove what DSDB never loads: tests, headers, sources, Arrow Flight and debugging information.
cd "$1"/lib/python3*/site-packages
find . -depth -type d -name tests -exec rm -rf {} +
find . -type f \( -name '*.pyx' -o -name '*.pxd' -o -name '*.pxi' -o -name '*.pyi' -o -name '*.[ach]' \) -delete
rm -rf pyarrow/include pyarrow/src pyarrow/*flight* pyarrow/libarrow_python*.so pyarrow/libarrow_python*.so.*.*.* \
    numpy/f2py "$1/bin/f2py"
strip --strip-debug uvloop/*.so pgparse*.so

# The root file system may be read-only, so Python cannot cache bytecode at run time.
python3 -m compileall -q --invalidation-mode unchecked-hash "$PWD"
