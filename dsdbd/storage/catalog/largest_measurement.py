"""Finds the measurement and the tag that are responsible for the size of a database's series index."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection

from dsdbd.storage.catalog.series_catalog import SeriesCatalog


def describe_largest(catalogs: Collection[SeriesCatalog]) -> str:
    """Return a clause that tells the writers of a database what fills its catalogs. This call may build an index."""
    sizes: Counter[str] = Counter()
    for catalog in catalogs:
        sizes.update(catalog.measurement_sizes())
    if not sizes:
        return "its open files use the most memory"
    ((name, _),) = sizes.most_common(1)
    entry = max((found for catalog in catalogs if (found := catalog.find(name)) is not None), key=len)
    text = f'its largest measurement is "{name:.200}" with {len(entry)} series'
    if values := entry.index.value_counts():
        tag = max(values, key=values.__getitem__)
        text += f', in which tag "{tag:.200}" has {values[tag]} values'
    if (fields := max(len(catalog.fields) for catalog in catalogs)) > len(entry):
        return f"it has {fields} fields in {len(sizes)} measurements, and {text}"
    return text
