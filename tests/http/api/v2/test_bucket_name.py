"""Bucket names and the parameters of the InfluxDB 2.x write API."""

from __future__ import annotations

import pytest

from dsdbd.errors import NotFound, RequestError
from dsdbd.http.api.bucket_name import write_params
from dsdbd.meta.state import MetaState


def test_v2_write_parameters() -> None:
    assert write_params({"bucket": "d/p", "org": "o", "precision": "ms", "rp": "ignored"}, MetaState()) == {
        "db": "d",
        "rp": "p",
        "precision": "ms",
        "consistency": "",
    }
    assert write_params({"bucket": "d"}, MetaState())["db"] == "d"
    assert write_params({"bucket": "d/p/q", "consistency": "all"}, MetaState()) == {
        "db": "d",
        "rp": "p/q",
        "precision": "",
        "consistency": "all",
    }
    for bucket in ("", "/p"):
        with pytest.raises(NotFound, match="bucket name"):
            write_params({"bucket": bucket}, MetaState())
    with pytest.raises(RequestError, match="use ns, us, ms or s"):
        write_params({"bucket": "d", "precision": "h"}, MetaState())
