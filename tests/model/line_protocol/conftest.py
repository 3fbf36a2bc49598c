"""Fixture that runs the line protocol tests against both the compiled parser and the Python parser."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from dsdbd.model.line_protocol import line_reader, parser
from tests.helpers.tools import NOT_COMPILED


@pytest.fixture(scope="module", params=["compiled", "python"])
def reader(request: pytest.FixtureRequest) -> Iterator[str]:
    """Run a module's tests with each parser, skipping the compiled parser if it is not built."""
    if request.param == "compiled" and not parser.IS_COMPILED:
        pytest.skip(NOT_COMPILED)
    with pytest.MonkeyPatch.context() as patch:
        if request.param == "python":
            patch.setattr(parser, "read_bodies", line_reader.read_bodies)
        yield request.param
