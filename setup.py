"""Build configuration for the compiled extensions. All other package metadata is in pyproject.toml."""

import os

from setuptools import Extension, setup

HEADERS = {
    "dsdbd/inputs/prometheus/compiled": [
        "histogram_reader.hpp",
        "protobuf.hpp",
        "request_reader.hpp",
        "../../model/line_protocol/text.hpp",
    ],
    "dsdbd/model/compiled_digest": [],
    "dsdbd/model/compiled_fields": [],
    "dsdbd/model/compiled_samples": [],
    "dsdbd/model/line_protocol/compiled": [
        "body_reader.hpp",
        "series_cache.hpp",
        "series_key.hpp",
        "tables.hpp",
        "text.hpp",
    ],
    "dsdbd/promql/compiled": [
        "kernels.hpp",
        "histograms/kernels.hpp",
        "reading/stretches.hpp",
        "../query/output/row_writer.hpp",
    ],
    "dsdbd/query/execution/compiled_buckets": [],
    "dsdbd/query/functions/compiled_search": ["parameter_search.hpp"],
    "dsdbd/query/histograms/compiled_layouts": [],
    "dsdbd/query/output/compiled_rows": ["row_writer.hpp"],
    "dsdbd/storage/blocks/compiled_ranges": [],
    "dsdbd/storage/scan/compiled_scan": ["small_scan.hpp"],
    "dsdbd/storage/segment/parquet/compiled": ["encodings.hpp", "footer.hpp", "pages.hpp", "thrift.hpp"],
}
# Debian's standard switch for a build without optimization. The packaging tests set it to compile faster.
OPTIMIZATION = "-O0" if "noopt" in os.environ.get("DEB_BUILD_OPTIONS", "").split() else "-O3"
# Without a compiler or the Python headers, the daemon uses the pure Python fallbacks and reports this.
# Builds of packages and images set this variable, so that they fail instead.
REQUIRED = os.environ.get("REQUIRE_COMPILED_MODULES") == "1"
# The packaging tests reuse the extensions that `make setup` has compiled. See packaging/deb/build.sh.
PREBUILT = {path.partition(".")[0] for path in os.environ.get("PREBUILT_EXTENSIONS", "").split()}

setup(
    ext_modules=[
        Extension(
            module.replace("/", "."),
            [f"{module}.pyx"],
            depends=[f"{module.rpartition('/')[0]}/{header}" for header in headers],
            language="c++",
            extra_compile_args=["-std=c++17", OPTIMIZATION, "-g0", "-ffp-contract=off"],
            optional=not REQUIRED,
        )
        for module, headers in HEADERS.items()
        if module not in PREBUILT
    ]
)
