"""The series index of a measurement, which finds series by key and by tag.

Each series is stored as one dictionary code per tag. The distinct values of a tag are kept in an Arrow buffer
(``tag_values``), and series with the same tag keys are rows of one ``series_table``. There is no Python object per
series, because a million parsed series with ten tags each would need gigabytes of memory and take seconds to create.
Keys are rebuilt from the codes on demand. A lookup finds a candidate ID in a hash table and then verifies the key. One
thread adds series at a time, and readers take no lock.

``key_parser`` and ``bulk_tags`` add series in bulk, ``select`` evaluates tag predicates, ``key_order`` sorts series by
key without building the keys, and ``known_keys`` recognises repeated key lists during WAL replay.
"""
