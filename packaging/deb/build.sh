#!/bin/bash
# Builds dsdb_VERSION_ARCH.deb with all Python dependencies bundled.
#
# Usage: packaging/deb/build.sh [OUTPUT_DIR]        OUTPUT_DIR defaults to dist/
#
#   PYTHON             interpreter to build for; the package will require the same minor version
#   SOURCE_DATE_EPOCH  modification time for all files, in Unix seconds; defaults to the time of the last commit
#   DEB_BUILD_OPTIONS  with `noopt`, the extensions compile faster and run slower; for tests only
#   PREBUILT_EXTENSIONS  compiled extensions to copy from the source tree instead of building them; for tests only
#
# The build is reproducible: the same sources, libraries and SOURCE_DATE_EPOCH produce an identical package.
# Needs dpkg-deb, and pip for PYTHON or for the python3 in PATH; runs as any user.
set -euo pipefail
umask 022
export LC_ALL=C TZ=UTC

repository=$(cd "$(dirname "$0")/../.." && pwd)
output=${1:-$repository/dist}
PYTHON=${PYTHON:-$(PATH=/usr/bin:$PATH command -v python3)}
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git -C "$repository" log -1 --format=%ct 2>/dev/null ||
    stat -c %Y "$repository/dsdbd/version.py")}
export SOURCE_DATE_EPOCH

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
stage=$work/stage
library=$stage/usr/lib/dsdb
doc=$stage/usr/share/doc/dsdb

fail() {
    echo "build.sh: $1" >&2
    exit 1
}

find_pip() {
    if "$PYTHON" -m pip --version >/dev/null 2>&1; then
        pip=("$PYTHON" -m pip)
    elif python3 -m pip --version >/dev/null 2>&1; then
        pip=(python3 -m pip --python "$PYTHON")
    else
        fail "no pip for $PYTHON; install python3-pip"
    fi
}

install_libraries() {
    "$PYTHON" - "$repository/pyproject.toml" >"$work/requirements.txt" <<'PYTHON_END'
import sys, tomllib
with open(sys.argv[1], "rb") as file:
    print("\n".join(tomllib.load(file)["project"]["dependencies"]))
PYTHON_END
    "${pip[@]}" --disable-pip-version-check install --quiet --no-compile --no-warn-script-location \
        --root-user-action=ignore --target "$library" --constraint "$repository/constraints.txt" \
        --requirement "$work/requirements.txt"
    mkdir -p "$doc"
    "$PYTHON" "$repository/packaging/notices.py" "$library" >"$doc/THIRD-PARTY-NOTICES"
}

# Removes the parts of libraries that DSDB never imports: tests, headers, sources, Arrow Flight, and Arrow's file
# systems other than S3.
prune_libraries() (
    cd "$library"
    rm -rf bin include share
    find . -depth -type d \( -name tests -o -name __pycache__ \) -exec rm -rf {} +
    find . -type f \( -name '*.pyx' -o -name '*.pxd' -o -name '*.pxi' -o -name '*.pyi' -o -name '*.h' -o -name '*.a' \
        -o -name py.typed \) -delete
    rm -rf pyarrow/include pyarrow/includes pyarrow/src pyarrow/libarrow_python*.so \
        pyarrow/libarrow_python*.so.*.*.* pyarrow/libarrow_flight.so* pyarrow/libarrow_python_flight.so* \
        pyarrow/_flight.* pyarrow/flight.py pyarrow/_gcsfs.* \
        pyarrow/_azurefs.* pyarrow/_hdfs.* pyarrow/_pyarrow_cpp_tests.* numpy/f2py numpy/_core/include \
        numpy/_core/_simd.*
    strip --strip-debug uvloop/*.so pgparse*.so
    # These files refer to paths on the build host, or to files that were removed.
    rm -f ./*.dist-info/{RECORD,INSTALLER,REQUESTED,direct_url.json}
    find . -depth -type d -empty -delete
)

# Builds from a copy, because the build leaves files in the source tree.
copy_program() {
    local source=$work/source built=$work/built extension
    mkdir "$source"
    tar --create --directory="$repository" --exclude=__pycache__ --exclude='*.so' --exclude='*.cpp' \
        README.md pyproject.toml setup.py dsdbd dsdb_cli dsdb_tools | tar --extract --directory="$source"
    # Unlike --no-compile, the variable also applies to the build tools that pip installs.
    REQUIRE_COMPILED_MODULES=1 PIP_COMPILE=false "${pip[@]}" --disable-pip-version-check install --quiet \
        --no-compile --no-deps --no-warn-script-location --root-user-action=ignore --target "$built" "$source" ||
        fail "DSDB could not be built; it needs a C++ compiler and the headers of $PYTHON (g++, python3-dev)"
    cp -R "$built/dsdbd" "$built/dsdb_cli" "$built/dsdb_tools" "$library"
    for extension in ${PREBUILT_EXTENSIONS:-}; do
        cp "$repository/$extension" "$library/$extension"
    done
    # Use hash-based bytecode files, because the package must not depend on the build time.
    "$PYTHON" -m compileall -q -j 0 --invalidation-mode unchecked-hash -s "$stage" "$library"
}

# Checks that all imports resolve within the bundle, and that all system libraries exist on a plain Debian system.
check_bundle() {
    local missing
    missing=$(find "$library" -name '*.so*' -type f -exec ldd {} + 2>&1 | grep 'not found' || true)
    [ -z "$missing" ] || fail "the bundle is missing shared libraries: $missing"
    "$PYTHON" -ISB - "$library" <<'PYTHON_END'
import ast, gc, importlib, pathlib, pkgutil, sys, zoneinfo
gc.disable()  # collections would take longer than the check itself
sys.path.insert(0, sys.argv[1])
def statements(parent):
    for node in ast.iter_child_nodes(parent):
        if not isinstance(node, ast.expr):
            yield node
            yield from statements(node)
for root in ("dsdbd", "dsdb_cli", "dsdb_tools"):
    for module in pkgutil.walk_packages([f"{sys.argv[1]}/{root}"], root + "."):
        if not module.name.endswith("__main__"):
            importlib.import_module(module.name)
    # Functions import some libraries only when they are called.
    for path in pathlib.Path(sys.argv[1], root).rglob("*.py"):
        for node in statements(ast.parse(path.read_bytes())):
            if isinstance(node, ast.Import | ast.ImportFrom) and node.col_offset and " dsdb" not in ast.unparse(node):
                exec(ast.unparse(node), {})
# Libraries load these parts on first use.
import duckdb, pyarrow
from pyarrow.fs import S3FileSystem
for codec in ("snappy", "zstd", "gzip", "lz4", "brotli"):
    pyarrow.compress(b"x", codec)
zoneinfo.reset_tzpath([])
zoneinfo.ZoneInfo("Europe/Berlin")
database = duckdb.connect(config={"autoinstall_known_extensions": False, "autoload_known_extensions": False})
database.sql("SELECT now() AT TIME ZONE 'Europe/Berlin', to_json(1)").to_arrow_table()
outside = [m for m in sys.modules.values() if "-packages" in (getattr(m, "__file__", None) or "")]
sys.exit(f"modules from outside the bundle: {outside}" if outside else 0)
PYTHON_END
}

wrapper() { # COMMAND MODULE PURPOSE
    sed -e "s|@MODULE@|$2|" -e "s|@PURPOSE@|$3|" "$repository/packaging/deb/wrapper.in" >"$work/wrapper"
    install -D -m 0755 "$work/wrapper" "$stage/usr/bin/$1"
}

copy_service_files() {
    local from=$repository/packaging
    wrapper dsdbd dsdbd.main "The DSDB daemon."
    wrapper dsdb dsdb_cli.main "The DSDB shell and administrative commands."
    [ -f "$repository/etc/dsdb.conf.example" ] || fail "etc/dsdb.conf.example is missing"
    # postinst copies it to /etc/dsdb if no configuration exists.
    install -D -m 0644 "$repository/etc/dsdb.conf.example" "$stage/usr/share/dsdb/dsdb.conf"
    install -D -m 0644 "$repository/etc/cluster.toml.example" "$stage/usr/share/dsdb/cluster.toml"
    install -d "$stage/etc/dsdb"
    install -D -m 0644 "$from/cron.d/dsdb" "$stage/etc/cron.d/dsdb"
    install -D -m 0644 "$from/default/dsdb" "$stage/etc/default/dsdb"
    install -D -m 0644 "$from/logrotate/dsdb" "$stage/etc/logrotate.d/dsdb"
    install -D -m 0755 "$from/init.d/dsdb" "$stage/etc/init.d/dsdb"
    install -D -m 0644 -t "$stage/usr/lib/systemd/system" "$from"/systemd/*
    install -D -m 0644 "$from/sysusers.d/dsdb.conf" "$stage/usr/lib/sysusers.d/dsdb.conf"
    install -D -m 0644 "$from/tmpfiles.d/dsdb.conf" "$stage/usr/lib/tmpfiles.d/dsdb.conf"
    install -D -m 0644 "$from/prometheus/alerts.yml" "$stage/usr/share/dsdb/prometheus/alerts.yml"
    install -D -m 0644 -t "$stage/usr/share/dsdb/grafana" "$from"/grafana/*.json
}

copy_help_files() {
    local from=$repository/packaging share=$stage/usr/share
    install -D -m 0644 "$from/completions/dsdb.bash" "$share/bash-completion/completions/dsdb"
    ln -s dsdb "$share/bash-completion/completions/dsdbd"
    install -D -m 0644 "$from/completions/_dsdb" "$share/zsh/vendor-completions/_dsdb"
    install -D -m 0644 "$from/man/dsdb.1" "$share/man/man1/dsdb.1"
    install -D -m 0644 "$from/man/dsdbd.8" "$share/man/man8/dsdbd.8"
    gzip -9 --no-name --recursive "$share/man"
}

copy_documents() {
    mkdir -p "$doc"
    # Include the pages that the README links to, so that operators have the manual on the host.
    cp -R "$repository"/{README,CHANGELOG}.md "$repository/docs" "$doc/"
    "$PYTHON" - "$library" >"$doc/copyright" <<'PYTHON_END'
import email, pathlib, sys
print("This package contains DSDB and these libraries; their licence texts are in THIRD-PARTY-NOTICES.\n")
for path in sorted(pathlib.Path(sys.argv[1]).glob("*.dist-info/METADATA"), key=str):
    about = email.message_from_string(path.read_text(encoding="utf-8"))
    licence = about["License-Expression"] or (about["License"] or "").strip().partition("\n")[0]
    named = [c.rpartition(" :: ")[2] for c in about.get_all("Classifier", []) if c.startswith("License")]
    print(f"{about['Name']} {about['Version']}: {licence or ', '.join(named) or 'see its licence text'}")
PYTHON_END
}

write_control() {
    local version architecture python next
    version=$("$PYTHON" -ISB -c 'import runpy, sys; print(runpy.run_path(sys.argv[1])["VERSION"])' \
        "$repository/dsdbd/version.py")
    architecture=$(dpkg --print-architecture)
    python=$("$PYTHON" -c 'import sys; print("%d.%d" % sys.version_info[:2])')
    next=$("$PYTHON" -c 'import sys; print("%d.%d" % (sys.version_info[0], sys.version_info[1] + 1))')
    mkdir -m 0755 "$stage/DEBIAN"
    sed -e "s/@VERSION@/$version/; s/@ARCHITECTURE@/$architecture/; s/@PYTHON@/$python/; s/@NEXT_PYTHON@/$next/" \
        -e "s/@INSTALLED_KIB@/$(du -sk --apparent-size --exclude=DEBIAN "$stage" | cut -f1)/" \
        "$repository/packaging/deb/control.in" >"$stage/DEBIAN/control"
    install -m 0755 "$repository"/packaging/deb/{postinst,prerm,postrm} "$stage/DEBIAN/"
    (cd "$stage" && find etc -type f | sort | sed 's|^|/|') >"$stage/DEBIAN/conffiles"
    (cd "$stage" && find usr -type f -print0 | sort -z | xargs -0 md5sum) >"$stage/DEBIAN/md5sums"
    package=$output/dsdb_${version}_$architecture.deb
}

"$PYTHON" -c 'import sys; sys.exit(sys.version_info < (3, 11))' || fail "$PYTHON is older than Python 3.11"
find_pip
install_libraries
prune_libraries
copy_program
check_bundle
copy_service_files
copy_help_files
copy_documents
write_control
# File modes and timestamps must not depend on the build user or the build time.
chmod -R u=rwX,go=rX "$stage"
find "$stage" -exec touch --no-dereference --date="@$SOURCE_DATE_EPOCH" {} +
mkdir -p "$output"
# zstd takes two seconds where xz takes a minute, for a 25% larger file. All supported systems can read it.
dpkg-deb --root-owner-group -Zzstd -z3 --build "$stage" "$work/package.deb" >/dev/null
mv "$work/package.deb" "$package"
echo "$package"
