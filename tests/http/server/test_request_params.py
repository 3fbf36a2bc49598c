"""Normalization and validation of request parameters."""

from __future__ import annotations

import pytest
from yarl import URL

from dsdbd.errors import RequestError
from dsdbd.http.server.request_params import check_encoding, epoch_problem, normalize_params


def test_keyword_values_are_trimmed_and_lowercased() -> None:
    sent = {"epoch": "ms ", "precision": "\u00a0S\u200b", "consistency": "ALL", "chunked": "True", "chunk_size": " 5 "}
    assert normalize_params(sent) == {
        "epoch": "ms",
        "precision": "s",
        "consistency": "all",
        "chunked": "true",
        "chunk_size": "5",
    }


def test_names_and_statements_are_unchanged() -> None:
    sent = {"db": "My Home ", "rp": "\u00a0a", "q": " SELECT “v” ", "u": "Ada ", "p": " P "}
    assert normalize_params(sent) == sent


def test_parameter_names_are_case_insensitive() -> None:
    assert normalize_params({"Precision": "s"})["precision"] == "s"
    assert normalize_params({"Precision": "s", "precision": "ms"})["precision"] == "ms"


def test_invalid_utf8_is_rejected() -> None:
    for sent in (b"q=w%EF%BF%BDrme", "q=w\ufffdrme".encode()):
        check_encoding(sent)
    with pytest.raises(RequestError, match="not valid UTF-8"):
        check_encoding(b"q=w%E4rme")


def test_unknown_epoch_is_reported() -> None:
    for unit in ("", "ns", "µ", "h"):
        assert epoch_problem({"epoch": unit}) == ""
    assert epoch_problem({}) == ""
    assert epoch_problem({"epoch": "days"}).startswith('invalid epoch "days"')


def test_first_value_of_repeated_parameter_wins() -> None:
    query = URL("/query?db=a&epoch=S&db=b&epoch=ms").query
    assert normalize_params(query) == {"db": "a", "epoch": "s"}
