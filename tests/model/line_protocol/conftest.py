"""Both readers of line protocol have to pass the tests of their contract."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from dsdbd.model.line_protocol import line_reader, parser


@pytest.fixture(scope="module", params=["compiled", "python"])
def reader(request: pytest.FixtureRequest) -> Iterator[str]:
    """Runs the tests of a module with each reader; the compiled one is skipped where it was not built."""
    if request.param == "compiled" and not parser.IS_COMPILED:
        pytest.skip("the compiled reader is not built; `make setup` builds it where there is a C++ compiler")
    with pytest.MonkeyPatch.context() as patch:
        if request.param == "python":
            patch.setattr(parser, "read_bodies", line_reader.read_bodies)
        yield request.param
