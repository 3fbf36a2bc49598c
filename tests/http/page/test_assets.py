"""The static assets of the web UI."""

from __future__ import annotations

import gzip
import re

from dsdbd.http.page.assets import FILES, read_assets

MAX_PAGE_BYTES, MAX_FIRST_VIEW_BYTES = 300_000, 55_000
ASSETS = read_assets(FILES)


def test_total_asset_size_is_small() -> None:
    assert 50_000 < sum(len(asset.content) for asset in ASSETS.values()) < MAX_PAGE_BYTES


def test_every_file_is_served() -> None:
    assert set(ASSETS) == {path.relative_to(FILES).as_posix() for path in FILES.rglob("*") if path.is_file()}
    for asset in ASSETS.values():
        assert gzip.decompress(asset.packed) == asset.content


def test_served_files_differ_from_their_source_only_in_comments() -> None:
    for path, asset in ASSETS.items():
        for served, source in zip(asset.content.splitlines(), (FILES / path).read_bytes().splitlines(), strict=True):
            assert served == source or (not served and source.lstrip().startswith((b"/**", b"*", b"//"))), path


def test_assets_reference_only_existing_files() -> None:
    index = ASSETS["index.html"].content.decode()
    named = re.findall(r'(?:href|src)="page/([^"]+)"', index)
    assert len(named) > 5 and set(named) <= set(ASSETS)
    for path, asset in ASSETS.items():
        for target in re.findall(r'(?:from |import\()"([^"]+)"', asset.content.decode()):
            assert (FILES / path).parent.joinpath(target).resolve().is_file(), f"{path} imports {target}"


def test_index_preloads_all_modules_of_first_view() -> None:
    needed, left = set(), ["main.js", "home/home.js"]
    while left:
        path = left.pop()
        if path not in needed:
            needed.add(path)
            imported = re.findall(r'from "([^"]+)"', ASSETS[path].content.decode())
            left += [str((FILES / path).parent.joinpath(target).resolve().relative_to(FILES)) for target in imported]
    index = ASSETS["index.html"].content.decode()
    assert set(re.findall(r'(?:modulepreload" href|module" src)="page/([^"]+)"', index)) == needed
    assert sum(len(ASSETS[path].content) for path in needed) < MAX_FIRST_VIEW_BYTES


def test_assets_use_no_html_injection_or_external_resources() -> None:
    for path, asset in ASSETS.items():
        text = asset.content.decode().replace("http://www.w3.org/2000/svg", "")
        found = re.findall(
            r"innerHTML|outerHTML|insertAdjacentHTML|document\.write|eval\(|(?:src|href)=\"https?:", text
        )
        assert not found, f"{path}: {found}"
