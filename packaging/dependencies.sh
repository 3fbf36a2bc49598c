#!/bin/bash
# Tests DSDB and its client with the oldest or newest dependency versions that their pyproject.toml files allow.
#
# Usage: packaging/dependencies.sh oldest|newest PYTHON [TEST...]        `make dependencies` provides uv
#
# Only versions with a wheel for PYTHON are considered. The script works on a copy of the working tree in
# build/dependencies/, which it keeps so that you can repeat a failed test there.
set -euo pipefail
cd "$(dirname "$0")/.."

case ${1:-} in
oldest) resolution=lowest-direct ;;
newest) resolution=highest ;;
*)
    echo "dependencies.sh: unknown resolution '${1:-}'; set RESOLUTION=oldest or RESOLUTION=newest" >&2
    exit 2
    ;;
esac
python=$("$2" -c 'import sys; print(sys.executable)')
work=$PWD/build/dependencies/$1-$("$python" -c 'import sys; print("%d.%d" % sys.version_info[:2])')
shift 2

# Together, these tests use every dependency. The tests in tests/live start real daemons and clusters.
[ $# -gt 0 ] || set -- \
    tests/{config,http,inputs,model,pgsql,promql,sql,system,text} tests/cluster/rpc tests/storage/{scan,segment} \
    tests/query/{output,paging,test_calendar_buckets.py} \
    tests/cli/{shell,importing/tables,importing/running_server/test_responses.py} \
    tests/live/cluster/test_restarts.py \
    tests/rules/cluster/test_restarts.py \
    tests/live/http/test_{bad_input,http_1_0,metrics,request_bodies}.py tests/rules/http/test_{dialogues,sql}.py \
    tests/rules/inputs/test_otlp.py tests/rules/pgsql/test_protocol.py tests/rules/promql/test_api.py

requirements() { # FILE KEY...
    "$python" - "$@" <<'PYTHON_END'
import functools, sys, tomllib
with open(sys.argv[1], "rb") as file:
    print(*functools.reduce(dict.get, sys.argv[2:], tomllib.load(file)), sep="\n")
PYTHON_END
}

install_resolved() {
    # pysyncobj is pure Python, but has no wheel.
    uv pip install --resolution "$resolution" --only-binary :all: --no-binary pysyncobj "$@"
}

rm -rf "$work"
# Some tests run earlier releases from the history.
git clone --quiet --shared --no-checkout . "$work"
git ls-files -z --cached --others --exclude-standard |
    tar --create --null --ignore-failed-read --files-from=- | tar --extract --directory="$work"
cd "$work"

export VIRTUAL_ENV=$work/.venv
uv venv --quiet --python "$python" "$VIRTUAL_ENV"
{
    requirements pyproject.toml project dependencies
    requirements pyproject.toml build-system requires
    requirements client/pyproject.toml build-system requires
} | install_resolved --requirement -
# The test tools must not change the versions under test.
uv pip freeze >versions.txt
grep -E '^(hypothesis|pytest)' constraints.txt >>versions.txt
requirements pyproject.toml project optional-dependencies dev |
    uv pip install --quiet --constraint versions.txt --requirement -
REQUIRE_COMPILED_MODULES=1 DEB_BUILD_OPTIONS=noopt uv pip install --no-deps --no-build-isolation --editable .
requirements client/pyproject.toml project dependencies | install_resolved --target client-site --requirement -
uv pip install --no-deps --no-build-isolation --target client-site ./client

status=0
.venv/bin/pytest -q -n 2 --hypothesis-profile=quick "$@" || status=$?
# The client allows an older pyarrow than the daemon. pytest's pythonpath does not affect the daemons.
.venv/bin/pytest -q --hypothesis-profile=quick -o pythonpath='client-site .' tests/client tests/live/client || status=$?
exit "$status"
