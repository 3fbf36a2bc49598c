#!/bin/sh
# Creates the directory of the Home Assistant add-on, which the Supervisor builds on the device.
#
# Usage: packaging/home-assistant/assemble.sh DIRECTORY
#
# The Supervisor pulls every base image from a registry, and DSDB's image is in none. The directory therefore contains
# the sources of the image.
set -eu

[ $# = 1 ] || { echo "usage: $0 DIRECTORY" >&2; exit 2; }
if [ -n "$(ls -A "$1" 2>/dev/null)" ]; then
    echo "assemble.sh: $1 is not empty; choose a new directory" >&2
    exit 1
fi
mkdir -p "$1"
target=$(cd "$1" && pwd)
cd "$(dirname "$0")/../.."
own=packaging/home-assistant

tar -c --exclude=__pycache__ --exclude='*.so' --exclude='*.cpp' .dockerignore README.md constraints.txt pyproject.toml \
    setup.py dsdbd dsdb_cli dsdb_tools packaging/container packaging/notices.py "$own"/*.py | tar -x -C "$target"
cp -R "$own/config.yaml" "$own/translations" "$target"
cp docs/guides/home-assistant.md "$target/DOCS.md"
cat Dockerfile "$own/Dockerfile.add-on" >"$target/Dockerfile"
echo "$target"
