import gzip

import pyarrow as pa
import pytest

from dsdbd.errors import BodyTooLarge, RequestError
from dsdbd.http.server.request_body import decompress_gzip, decompress_snappy

TEXT = b"cpu,host=a usage=1.5 1\n" * 500


def in_snappy(text: bytes) -> bytes:
    return pa.compress(text, codec="snappy", asbytes=True)


@pytest.mark.parametrize(("pack", "unpacker"), [(gzip.compress, decompress_gzip), (in_snappy, decompress_snappy)])
def test_limit_applies_to_decompressed_size(pack, unpacker):
    assert unpacker(pack(TEXT), len(TEXT)) == TEXT
    with pytest.raises(BodyTooLarge):
        unpacker(pack(TEXT), len(TEXT) - 1)


@pytest.mark.parametrize("body", [b"", b"\x05", b"\xff" * 9, in_snappy(TEXT)[:-3], TEXT])
def test_invalid_snappy_data_is_rejected(body):
    with pytest.raises(RequestError, match="not valid snappy data"):
        decompress_snappy(body, 1 << 20)
