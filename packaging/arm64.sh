#!/bin/bash
# Runs a command in an emulated arm64 Debian 12, in a checkout of the last commit.
#
# Usage: packaging/arm64.sh COMMAND [ARGUMENT...]
#
#   ARM64_ROOT  the directory of the system, which is created on first use; the checkout is its /source
#
# Needs root, debootstrap and qemu-user-static. The system shares the host's network.
set -euo pipefail

repository=$(cd "$(dirname "$0")/.." && pwd)
root=${ARM64_ROOT:-/var/cache/dsdb-arm64}

if [ ! -e /proc/sys/fs/binfmt_misc/qemu-aarch64 ]; then
    echo "arm64.sh: this host cannot run arm64 programs; install qemu-user-static and binfmt-support" >&2
    exit 1
fi
if [ -d "$root/debootstrap" ] || [ ! -x "$root/usr/bin/g++" ]; then
    # shellcheck disable=SC2016 # apt-get replaces the field
    mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | head -n 1)
    debootstrap --arch=arm64 --variant=minbase --include=ca-certificates,g++,git,make,python3-dev,python3-pip,tzdata \
        bookworm "$root" ${mirror:+"$mirror"} >&2
fi
cp /etc/resolv.conf /etc/hosts "$root/etc/"
cp /etc/ssl/certs/ca-certificates.crt "$root/etc/ssl/certs/"
[ ! -f /etc/pip.conf ] || cp /etc/pip.conf "$root/etc/"

git init --quiet "$root/source"
git -C "$root/source" fetch --quiet "$repository" HEAD
git -C "$root/source" checkout --quiet --force --detach FETCH_HEAD

unset PYTHON MAKEFLAGS MAKELEVEL
# shellcheck disable=SC2016 # the inner shell expands the variables
exec unshare --mount sh -ec '
    mount -t proc proc "$0/proc"
    mount --rbind /dev "$0/dev"
    exec chroot "$0" env --chdir=/source PATH=/usr/sbin:/usr/bin "$@"' "$root" "$@"
