"""Parsing of bucket addresses."""

from __future__ import annotations

import pytest

from dsdbd.text.bucket_address import BucketAddress, is_bucket, parse_bucket


def test_an_address_has_a_bucket_a_path_and_options() -> None:
    assert parse_bucket("s3://home/a//b/") == BucketAddress("home", "a/b")
    found = parse_bucket("s3://home?endpoint_override=minio.lan:9000&scheme=http&region=eu-west-1")
    assert found == BucketAddress("home", "", "eu-west-1", "minio.lan:9000", "http")
    assert str(found) == "s3://home"
    assert is_bucket("S3://home") and not is_bucket("/s3://home")


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        ("s3://key:hidden@home/a", "set AWS_ACCESS_KEY_ID"),
        ("s3:///a", "use s3://bucket/path"),
        ("s3://home/../a", "use the full path"),
        ("s3://home/a?hidden=1", "valid options are region"),
        ("s3://home/a?scheme=ftp", "scheme=http"),
        ("s3://home/a#b", "is not allowed in the address"),
    ],
)
def test_invalid_address_is_explained_without_credentials(text: str, advice: str) -> None:
    with pytest.raises(ValueError, match=advice) as caught:
        parse_bucket(text)
    assert "key:hidden" not in str(caught.value)
