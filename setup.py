"""Build configuration for the compiled extensions. All other package metadata is in pyproject.toml."""

import gc
import os
import runpy
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from Cython.Build import cythonize
from setuptools import Extension, setup
from setuptools.command.build_ext import build_ext
from setuptools.errors import BaseError, CCompilerError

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
# A char is unsigned on Arm, and multiplications there are fused with additions. Results must not depend on either.
COMPILER_FLAGS = ["-std=c++17", OPTIMIZATION, "-g0", "-ffp-contract=off", "-fsigned-char"]
# Neither introspection nor pickling is used, and their code takes a tenth of the compilation time.
DIRECTIVES = {"binding": False, "auto_pickle": False}
COMPILER_BYTES = 400 << 20
NO_COMPILER = "no C++ compiler or no Python headers were found (on Debian: apt install g++ python3-dev)"


def report(message: str) -> None:
    """Print a line of progress, which packaging/install.py recognizes by its prefix."""
    os.write(2, f"dsdb: {message}\n".encode())


def compiler_count() -> int:
    """Return how many compilers the processors and the free memory allow. One share is left for pip and Cython."""
    group = runpy.run_path("dsdbd/system/process/control_group.py")
    free_bytes = runpy.run_path("dsdbd/system/memory/usage.py")["reported_bytes"]("MemAvailable")
    limits = [limit // COMPILER_BYTES - 1 for limit in (free_bytes, group["memory_limit_bytes"]()) if limit]
    return max(1, min([group["cpu_count"](), *limits]))


class ParallelBuild(build_ext):
    """Compiles the extensions in parallel, largest first, and reports the progress."""

    def build_extensions(self) -> None:
        """Translate one extension after another, because Cython is not thread-safe, and compile each in a thread."""
        if self.extensions and (failure := self._try_compiler()):
            if REQUIRED:
                raise BaseError(f"{NO_COMPILER}: {failure}")
            report(f"{NO_COMPILER}; DSDB will work, but writes and queries will use many times more CPU")
            return
        self._finished, self._counting = 0, threading.Lock()
        gc.set_threshold(200_000, 5, 5)  # Cython's syntax trees survive the frequent collections of the default.
        with ThreadPoolExecutor(compiler_count()) as pool:
            builds = []
            for extension in sorted(self.extensions, key=_source_bytes, reverse=True):
                (translated,) = cythonize(extension, compiler_directives=DIRECTIVES, force=self.force, quiet=True)
                extension.sources = translated.sources
                builds.append(pool.submit(self._build, extension))
            for build in builds:
                build.result()

    def _try_compiler(self) -> str:
        with tempfile.TemporaryDirectory() as directory:
            source = Path(directory, "probe.cpp")
            source.write_text("#include <pyconfig.h>\n#include <cstdint>\n")
            try:
                self.compiler.compile([str(source)], output_dir=directory)
            except (BaseError, CCompilerError) as error:
                return str(error)
        return ""

    def _build(self, extension: Extension) -> None:
        try:
            self.build_extension(extension)
            outcome = "compiled"
        except (BaseError, CCompilerError) as error:
            if REQUIRED:
                raise
            self.warn(str(error))
            outcome = "using slower Python code, because the compiler failed on"
        with self._counting:
            self._finished += 1
            report(f"[{self._finished}/{len(self.extensions)}] {outcome} {extension.name}")


def _source_bytes(extension: Extension) -> int:
    return sum(Path(path).stat().st_size for path in (*extension.sources, *extension.depends))


setup(
    cmdclass={"build_ext": ParallelBuild},
    ext_modules=[
        Extension(
            module.replace("/", "."),
            [f"{module}.pyx"],
            depends=[f"{module.rpartition('/')[0]}/{header}" for header in headers],
            language="c++",
            extra_compile_args=COMPILER_FLAGS,
            optional=not REQUIRED,
        )
        for module, headers in HEADERS.items()
        if module not in PREBUILT
    ],
)
