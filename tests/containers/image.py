"""Builds the Dockerfile with buildah, on a base image from debootstrap, so that no image registry is needed.

``CONTAINER_CACHE`` is the directory for the base image and the layer cache. ``CONTAINER_SOURCE`` selects another
checkout to build. ``python -m tests.containers.image [ARCHITECTURE]`` only builds the image. Another architecture than
the host's needs qemu-user-static.
"""

from __future__ import annotations

import json
import os
import shutil
import ssl
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.fault.machine.sandbox import ROOT, command

CACHE = Path(os.environ.get("CONTAINER_CACHE", "/var/cache/dsdb-containers"))
_SOURCE = Path(os.environ.get("CONTAINER_SOURCE", ROOT))
_NOT_IN_SLIM_IMAGES = ("usr/share/doc", "usr/share/info", "usr/share/locale", "usr/share/man")


@dataclass(frozen=True)
class Image:
    """An unpacked image. ``size_bytes`` is the sum of its uncompressed layers."""

    root: Path
    config: dict[str, Any]
    size_bytes: int


def _buildah(*arguments: str) -> str:
    driver = os.environ.get("STORAGE_DRIVER", "overlay")
    storage = [f"--root={CACHE}/{driver}", f"--runroot={CACHE}/{driver}-run", f"--storage-driver={driver}"]
    done = subprocess.run(["buildah", *storage, *arguments], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout[-3000:] + done.stderr[-3000:]
    return done.stdout.strip()


def _create_base(base: str, architecture: str) -> None:
    tree = CACHE / f"base-{architecture}"
    if (tree / "debootstrap").exists() or not (tree / "etc/debian_version").exists():
        mirrors = command("apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian").split()
        options = [f"--arch={architecture}", "--variant=minbase"]
        subprocess.run(["debootstrap", *options, "bookworm", tree, *mirrors[:1]], check=True)
    for name in (*_NOT_IN_SLIM_IMAGES, "var/cache/apt", "var/lib/apt/lists"):
        shutil.rmtree(tree / name)
        (tree / name).mkdir()
    container = _buildah("from", "scratch")
    _buildah("add", container, str(tree), "/")
    _buildah("config", f"--arch={architecture}", container)
    _buildah("commit", "--rm", container, base)


def _pip_volumes() -> list[str]:
    """Return the options that provide the host's package index and trusted certificates during the build."""
    listed = command("pip3", "config", "list").splitlines() if shutil.which("pip3") else []
    settings = {key.rpartition(".")[2]: value.strip("'") for key, value in (line.split("=", 1) for line in listed)}
    index = f"index-url = {settings['index-url']}\n" if "index-url" in settings else ""
    (CACHE / "pip.conf").write_text(f"[global]\ncert = /run/host.crt\ntimeout = 180\n{index}")
    certificates = settings.get("cert") or ssl.get_default_verify_paths().cafile
    return [f"--volume={CACHE}/pip.conf:/etc/pip.conf:ro", f"--volume={certificates}:/run/host.crt:ro"]


def build(source: Path = _SOURCE, architecture: str = "") -> Image:
    """Build the image of a directory, reusing cached layers, and unpack it."""
    architecture = architecture or command("dpkg", "--print-architecture").strip()
    base, name = f"localhost/dsdb-base-{architecture}", f"localhost/dsdb:test-{architecture}"
    CACHE.mkdir(mode=0o700, parents=True, exist_ok=True)
    if base not in _buildah("images", "--format", "{{.Name}}").split():
        _create_base(base, architecture)
    options = ["--isolation=chroot", "--format=docker", "--layers", "--pull-never", f"--build-arg=BASE_IMAGE={base}"]
    _buildah("build", *options, f"--arch={architecture}", *_pip_volumes(), "--tag", name, str(source))
    details = json.loads(_buildah("inspect", "--type=image", name))
    container = f"dsdb-{details['FromImageID'][:12]}"
    if container not in _buildah("containers", "--format", "{{.ContainerName}}").split():
        _buildah("from", "--pull-never", "--name", container, name)
    layers = json.loads(details["Manifest"])["layers"]
    assert all(layer["mediaType"].endswith("tar") for layer in layers), "the layers are compressed"
    return Image(Path(_buildah("mount", container)), details["Docker"]["config"], sum(one["size"] for one in layers))


if __name__ == "__main__":
    print(build(_SOURCE, *sys.argv[1:]))
