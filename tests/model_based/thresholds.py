"""The size thresholds of ``dsdbd/storage``, and the lower values that test daemons use for them.

Most real thresholds take hundreds of thousands of values to cross, which is too slow to repeat after every step. With
the lower values, the writes of a few to a few hundred points that the model generates fall on both sides of each.
"""

from __future__ import annotations

import json
import random
from pathlib import Path

MODES = ("real", "low", "mixed", "extreme")
"""No threshold is lowered; all are; the seed selects about half of them; all are, and ``EXTREME`` takes precedence."""

SETTINGS = "settings"
"""The entry of ``LOWERED`` that lists fields of ``StoreSettings`` instead of module constants."""

LOWERED: dict[str, dict[str, int]] = {
    "background.flusher": {"_MAX_CONCURRENT_FLUSH_HEAD_BYTES": 4096, "_IDLE_FLUSH_THRESHOLD_BYTES": 8192},
    "background.warmup": {"_MAX_SHARDS": 3, "_MAX_SERIES": 20},
    "blocks.row_ranges": {"_MIN_MEAN_ROWS_TO_SLICE": 3, "_MAX_SCALAR_SEARCHES": 2, "_MAX_CACHED_ROWS": 4},
    "blocks.rows": {"_SCALAR_CONCAT_THRESHOLD_ROWS": 1},
    "catalog.integer_map": {"_MIN_SPARE_SLOTS": 1},
    "catalog.sample_values": {"_PREASSIGN_THRESHOLD_KEYS": 8},
    "catalog.series_catalog": {
        "MAX_CATALOG_SERIES": 40,
        "_MAX_UNINDEXED_SERIES": 6,
        "_MAX_SERIES_TO_PARSE_DIRECTLY": 2,
        "_MAX_CACHED_COLUMN_LISTS": 2,
        "_MAX_CACHED_LIST_COLUMNS": 16,
    },
    "compaction.policy": {"_SMALLEST_TIER_BYTES": 512},
    "digest.export": {"EXPORT_BATCH_BYTES": 256},
    "digest.versioned_rows": {
        "_TARGET_BATCH_CELLS": 128,
        "_MAX_BATCH_ROWS": 16,
        "_MAX_STRING_BATCH_ROWS": 8,
        "_MIN_BATCH_ROWS": 8,
    },
    "index.columns": {
        "_MAX_KEYS_FOR_PYTHON_JOIN": 4,
        "_MAX_KEYS_FOR_PYTHON_SORT": 2,
        "_MIN_VECTORIZED_GROUP_SERIES": 3,
    },
    "index.hash_table": {"INDEX_BATCH_SIZE": 8, "_INITIAL_SLOTS": 4},
    "index.key_order": {"_PACKED_RANK_LIMIT": 16},
    "index.key_parser": {"_MIN_KEYS_FOR_BULK_PARSE": 3},
    "index.select": {
        "_ROWS_PER_CHUNK": 8,
        "_MAX_VALUES_MATCHED_SEPARATELY": 1,
        "_MAX_ROWS_FOR_SINGLE_PASS": 4,
        "_MAX_LITERAL_CHARS": 4,
    },
    "index.series_index": {"_MAX_SERIES_FOR_SCALAR_PATH": 2},
    "index.series_table": {"_ZONE_ROWS": 4},
    "index.tag_values": {"_MAX_DICT_VALUES": 4, "_MAX_CACHED_PATTERNS": 2},
    "index_release": {"_MIN_CATALOG_BYTES": 1},
    "inventory.live": {"_RUNS_PER_STEP": 8},
    "inventory.tags": {"_KEYS_PER_STEP": 4, "_MAX_PIECES": 3},
    "live_catalog.cache": {"_MIN_INVENTORIES": 1},
    "live_catalog.contents": {"_MAX_PENDING_COLUMNS": 16},
    "live_catalog.reader": {"MAX_LISTED_STRINGS": 4, "_MAX_PARSED_SERIES": 2, "_MIN_INVENTORY_MEASUREMENTS": 1},
    "measurement.column_names": {"_MAX_CACHED_COLUMNS": 8, "_MAX_CACHED_KEY_BYTES": 128},
    "measurement.head_table": {
        "_MAX_ROWS_FOR_PYTHON_MINMAX": 3,
        "_MIN_UNBUFFERED_BATCH_ROWS": 8,
        "_MAX_BUFFERED_BATCHES": 3,
        "_MAX_ROWS_PER_SORT": 32,
        "_MAX_BLOCKS_TO_MERGE": 2,
        "_MERGE_FAN_IN": 3,
        "_FIRST_TIER_ROWS": 4,
        "MAX_READER_MERGE_ROWS": 32,
        "_SPARSITY_CHECK_MIN_CELLS": 64,
        "_MAX_NONBLOCKING_SORT_VALUES": 32,
        "_MAX_NONBLOCKING_BLOCKS": 3,
    },
    "measurement.head_values": {
        "_PARTS_PER_TIER": 2,
        "_MAX_LINEAR_SEARCH_VALUES": 16,
        "_MAX_RESORTED_PART_VALUES": 64,
        "_MAX_CONCATENATED_VALUES": 32,
        "_MAX_SMALL_PARTS": 1,
    },
    "measurement.head": {"_MAX_BACKLOG_VALUES": 64},
    "measurement.shard_series": {"_MAX_SERIES_IN_SET": 2},
    "reading.shard_scan": {
        "_MIN_SHARDS_FOR_COMBINED_SORT": 2,
        "_MAX_TABLE_ROWS_FOR_COMBINED_SORT": 16,
        "_MAX_COMPILED_SCAN_VALUES": 96,
        "_MIN_SHARED_ROWS_TO_SELECT": 8,
    },
    "reading.shard_set": {
        "_MIN_SHARDS_TO_CACHE": 2,
        "_MAX_CACHED_MEASUREMENT_CELLS": 64,
        "_MIN_MEASUREMENTS_TO_JOIN": 3,
    },
    "reading.value_cache": {"_MAX_SYNCHRONOUS_JOIN_BYTES": 1024, "_MERGE_THRESHOLD_TABLES": 2},
    "recovery": {"_PREFETCHED_RECORDS": 2, "_MAX_KEYS_DECODED_EAGERLY": 1},
    "scan.block_reader": {"DEFAULT_BATCH_ROWS": 32},
    "scan.live_content": {"_DELETION_CHECK_BATCH_ROWS": 16, "_FIELD_CHECK_BATCH_ROWS": 8},
    "scan.run_selection": {"_MIN_ROWS_PER_SPLIT": 8},
    "scan.scan": {"_MAX_ROWS_FOR_FULL_EDGE_READ": 4, "_EDGE_WINDOW_GROWTH_FACTOR": 2, "_MAX_EDGE_WINDOW_ATTEMPTS": 2},
    "segment.cache_snapshot": {"_MAX_COLUMNS": 4},
    "segment.columns": {"SPAN_GROUPS": 2, "_MAX_RANGES_FOR_PYTHON_LOOP": 2},
    "segment.encodings": {
        "_MAX_PAGE_ROWS": 8,
        "_MIN_VALUES_TO_SAMPLE": 2,
        "_MIN_SAMPLE_VALUES": 8,
        "_MAX_SAMPLE_VALUES": 64,
        "_MIN_WINDOW_VALUES": 4,
        "_MAX_WINDOWS": 2,
    },
    "segment.file_digest": {"FILE_CHUNK_BYTES": 2048},
    "segment.format": {"ROW_GROUP_ROWS": 8},
    "segment.shared_segment": {"GROUP_ROWS": 16, "_TAIL_READ_BYTES": 2048},
    "shard.delete_log": {"_MAX_INSPECTED_TOMBSTONES": 3, "_MAX_RANGES": 2, "_MAX_RECORDS": 8},
    "shard.replica": {"_MIN_MEASUREMENTS_FOR_BULK_DIGEST": 2},
    "shard.shared_flush": {
        "_MIN_SERIES_TO_MOVE": 4,
        "_MAX_COMPACTION_VALUES": 128,
        "_MAX_SHARED_VALUES_PER_FLUSH": 32,
        "_MAX_DEDICATED_FILE_COLUMNS": 4,
        "_MIN_ROWS_FOR_WIDE_FILE": 4,
        "_LONG_STRING_BYTES": 16,
        "_MAX_LONG_STRINGS": 2,
    },
    "shard.state": {"_MAX_SMALL_MEASUREMENT_DENSE_VALUES": 16},
    "shard.tombstones": {"_MIN_TOMBSTONES_TO_APPEND": 3},
    SETTINGS: {
        "key_cache_bytes": 2048,
        "head_max_bytes": 32_768,
        "head_total_bytes": 131_072,
        "shared_values": 64,
        "wal_segment_bytes": 4096,
        "group_max_bytes": 1024,
        "merge_files": 2,
        "merge_max_bytes": 16_384,
        "merge_memory_bytes": 2048,
        "read_cache_bytes": 8192,
        "value_cache_bytes": 16_384,
        "measurement_cache_bytes": 16_384,
        "live_catalog_bytes": 16_384,
        "piece_bytes": 256,
        "row_group_bytes": 256,
        "portion_values": 24,
    },
}

EXTREME: dict[str, dict[str, int]] = {
    "catalog.series_catalog": {"MAX_CATALOG_SERIES": 4, "_MAX_UNINDEXED_SERIES": 2},
    "digest.export": {"EXPORT_BATCH_BYTES": 32},
    "index.key_order": {"_PACKED_RANK_LIMIT": 512},
    "index.select": {"_MAX_VALUES_MATCHED_SEPARATELY": 2},
    "measurement.head_table": {"_MERGE_FAN_IN": 2, "_MAX_NONBLOCKING_SORT_VALUES": 4, "_MAX_NONBLOCKING_BLOCKS": 2},
    "measurement.head_values": {"_MAX_RESORTED_PART_VALUES": 4},
    "segment.format": {"ROW_GROUP_ROWS": 2},
    "shard.shared_flush": {"_MAX_COMPACTION_VALUES": 6},
    SETTINGS: {
        "head_max_bytes": 2048,
        "head_total_bytes": 4096,
        "merge_max_bytes": 4096,
        "merge_memory_bytes": 128,
        "read_cache_bytes": 256,
        "piece_bytes": 2048,
        "row_group_bytes": 16,
        "portion_values": 4,
    },
}
"""Alternative values for the thresholds that the generated data rarely crosses at their value in ``LOWERED``."""

NOT_LOWERED: dict[str, tuple[str, ...]] = {
    "a default for indexes outside a store": ("index.accounting._DEFAULT_CACHE_BYTES",),
    "part of a file format or an encoding": (
        "blocks.tombstone.NOT_DELETED",
        "blocks.tombstone._FORMAT",
        "blocks.value_table._SERIES_BITS",
        "blocks.value_table._STRING_TYPE_CODE",
        "digest.small_digests._STRING_TYPE_CODE",
        "index.known_keys._DIGEST_BYTES",
        "path_names.MAX_NAME_BYTES",
        "path_names._DIGEST_BYTES",
        "segment.cache_snapshot._FORMAT",
        "segment.file_digest.DIGEST_BYTES",
        "segment.format.FIRST_FORMAT",
        "segment.format.FORMAT",
        "segment.shared_format.SHARED_FORMAT",
        "segment.shared_format._DIGEST_BYTES",
        "segment.shared_format._MAX_VARINT_BYTES",
        "shard.flush._NO_MERGE",
        "measurement.shard_fields._FIELD_ID_STRIDE",
        "shard.state._UNCHANGED",
        "wal.checkpoint._FORMAT",
        "wal.checkpoint._ID_CHARS",
        "wal.format.HEADER_BYTES",
        "wal.format._FORMAT",
    ),
    "an estimate of memory use, not a threshold": (
        "catalog.field_numbers._FIELD_BYTES",
        "catalog.field_numbers._MEASUREMENT_BYTES",
        "catalog.series_catalog._KEY_BYTES",
        "index.accounting._CACHE_ENTRY_BYTES",
        "index.columns._CODE_BYTES",
        "index.columns._COLUMN_BYTES",
        "index.columns._DICTIONARY_BYTES",
        "index.columns._SERIES_BYTES",
        "index.columns._TABLE_BYTES",
        "index.columns._VERBATIM_BYTES",
        "index.series_index._EMPTY_BYTES",
        "index.tag_values._PACKED_VALUE_OVERHEAD_BYTES",
        "index_release._SERIES_PER_FIELD",
        "shard.shared_flush._KEY_COPIES",
        "shard.shared_flush._KEY_OVERHEAD_BYTES",
        "shard.state._COLUMN_BYTES",
        "shard.state._MEASUREMENT_BYTES",
        "shard.state._RUN_BYTES",
        "shard.state._SEGMENT_BYTES",
        "background.compactor._ROW_GROUP_COPIES_PER_INPUT",
        "digest.export._ROW_BYTES",
        "digest.small_digests._GRID_BYTES",
        "index.tag_values._DICT_VALUE_OVERHEAD_BYTES",
        "measurement.head_table._COLUMN_BYTES",
        "measurement.head_table._PART_BYTES",
        "measurement.head_table._ROW_BYTES",
        "measurement.memory_block._ROW_BYTES",
        "measurement.memory_block._RUN_BYTES",
        "inventory.live._MEASUREMENT_BYTES",
        "inventory.live._SHARD_BYTES",
        "inventory.tags._PIECE_BYTES",
        "live_catalog.cache._NAME_BYTES",
        "live_catalog.cache._SHARD_BYTES",
        "live_catalog.reader._MEASUREMENT_BYTES",
        "live_catalog.reader._NAME_BYTES",
        "live_catalog.reader._STRING_BYTES",
        "reading.joined_values.VALUE_BYTES",
        "reading.measurement_cache._ENTRY_BYTES",
        "reading.shard_scan._UNSORTED_ROW_BYTES",
        "recovery._LARGE_RECORD_BYTES",
    ),
    "a ratio, which small data crosses as well": (
        "index.accounting._CLEAR_AFTER_OVERFLOW_FACTOR",
        "index_release._UNUSED_FRACTION",
        "index.hash_table._MAX_LOAD_FACTOR",
        "measurement.head_table._MAX_CELLS_PER_VALUE",
        "live_catalog.reader._NAME_COST",
        "live_catalog.reader._SELECTION_COST",
        "live_catalog.reader._STRING_COST",
        "live_catalog.time_bounds._SHARD_COST",
        "shard.schema_changes._MEASUREMENT_COST",
        "reading.shard_scan.SHARD_COST",
        "reading.shard_scan._SERIES_PER_VALUE",
        "scan.scan._STRING_COST",
        "scan.run_selection._BINARY_SEARCH_RUNS_PER_SERIES",
        "scan.scan._TIMESTAMPS_PER_VALUE_COST",
        "segment.column_cache._PROBATION_SIZE_DIVISOR",
        "segment.encodings._FLUSH_SAMPLE_DIVISOR",
        "segment.encodings._MIN_REPEATED_FRACTION",
        "segment.encodings._MIN_SAVING_BYTES_PER_VALUE",
        "segment.encodings._MIN_SAVING_FRACTION",
        "segment.encodings._MIN_VALUES_PER_DICTIONARY_ENTRY",
    ),
    "paces background work": (
        "index_release._RECOUNT_DELAY_FACTOR",
        "index_release._RECOUNT_DELAY_FACTOR_LOW_MEMORY",
        "background.flusher.SHUTDOWN_FLUSH_THREADS",
        "background.flusher._BACKGROUND_THREADS",
        "background.flusher._MAX_FLUSH_AGE_FACTOR",
        "background.flusher._MIN_MEASUREMENTS_FOR_ESTIMATE",
        "shard.state._MAX_YIELDS_PER_SEGMENT",
        "reading.series_counts._RECOUNT_DELAY_FACTOR",
        "segment.cache_snapshot._WARMUP_TABLE_ROWS",
    ),
    "applies only to overload, a full disk or corruption, which the model does not cause": (
        "catalog.series_memory.FULL_FRACTION",
        "catalog.series_memory._QUERY_LIMIT_FACTOR",
        "catalog.series_memory._RELEASE_FRACTION",
        "index_release._UNUSED_FRACTION_LOW_MEMORY",
        "settings.series_bytes",
        "shard.directory._FREE_SPACE_PER_FILE_SIZE",
        "background.flusher._MEMORY_PRESSURE_HEAD_DIVISOR",
        "background.flusher._MIN_FREED_BYTES_TO_RETRY",
        "bad_sectors._CHUNK_BYTES",
        "bad_sectors._MAX_FAILED_PAGE_READS",
        "bad_sectors._PAGE_BYTES",
        "compaction.merge._RESERVE_BYTES",
        "segment.reader._MAX_PLAUSIBLE_ALLOCATION_BYTES",
        "settings.head_hard_bytes",
        "settings.head_shard_hard_bytes",
        "settings.queue_max_bytes",
        "settings.reserve_bytes",
        "store._MAX_PROBLEMS",
        "wal.log._MIN_FREE_BYTES_TO_RESUME",
    ),
}
"""The remaining numeric constants, except durations, by the reason for leaving them unchanged."""

PINNED: dict[str, list[str]] = json.loads(Path(__file__).with_name("pinned_thresholds.json").read_text())
"""The thresholds that ``mixed`` lowers for the seeds of ``test_model.py``, which must survive renaming a constant."""


def choose_thresholds(mode: str, seed: int) -> dict[str, dict[str, int]]:
    """Return the part of ``LOWERED`` that a run uses. Adding a threshold does not change the choice of the others."""
    if mode == "extreme":
        return {module: values | EXTREME.get(module, {}) for module, values in LOWERED.items()}
    share = {"real": 0.0, "low": 1.0, "mixed": 0.5}[mode]
    pinned = PINNED.get(str(seed)) if mode == "mixed" else None

    def is_lowered(module: str, name: str) -> bool:
        return f"{module}.{name}" in pinned if pinned else random.Random(f"{seed} {module} {name}").random() < share

    return {
        module: {name: value for name, value in values.items() if is_lowered(module, name)}
        for module, values in LOWERED.items()
    }
