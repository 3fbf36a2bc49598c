"""The size thresholds of ``dsdbd/storage``, and the lower values that test daemons use for them.

Most real thresholds take hundreds of thousands of values to cross, which is too slow to repeat after every step. With
the lower values, the writes of a few to a few hundred points that the model generates fall on both sides of each.
"""

from __future__ import annotations

import random

MODES = ("real", "low", "mixed", "extreme")
"""No threshold is lowered; all are; the seed selects about half of them; all are, and ``EXTREME`` takes precedence."""

SETTINGS = "settings"
"""The entry of ``LOWERED`` that lists fields of ``StoreSettings`` instead of module constants."""

LOWERED: dict[str, dict[str, int]] = {
    "background.flusher": {"_SMALL_BYTES": 4096, "_QUIET_BYTES": 8192},
    "background.warmup": {"_MAX_SHARDS": 3, "_MAX_SERIES": 20},
    "blocks.row_ranges": {"_SLICE_ROWS": 3, "_FEW_SEARCHES": 2, "_KEEP_ROWS": 4},
    "blocks.rows": {"_FEW": 1},
    "catalog.integer_map": {"_SPARE": 1},
    "catalog.sample_values": {"_MANY": 8},
    "catalog.series_catalog": {"MOST_SERIES": 40, "_MOST_NEW": 6, "_FEW": 2, "_MAX_KNOWN": 2, "_MAX_KNOWN_COLUMNS": 16},
    "compaction.policy": {"_SMALLEST_TIER_BYTES": 512},
    "digest.export": {"PIECE_BYTES": 256},
    "digest.versioned_rows": {"_PIECE_CELLS": 128, "_PIECE_ROWS": 16, "_TEXT_ROWS": 8, "_LEAST_ROWS": 8},
    "index.columns": {"_FEW": 2, "_SMALL_GROUP": 3},
    "index.hash_table": {"STEP": 8, "_FIRST_SLOTS": 4},
    "index.key_order": {"_WORD": 16},
    "index.key_parser": {"_WORTHWHILE": 3},
    "index.select": {"_STEP": 8, "_MANY": 1, "_FEW_ROWS": 4, "_MAX_LITERAL_CHARS": 4},
    "index.series_index": {"_FEW": 2},
    "index.series_table": {"_ZONE": 4},
    "index.tag_values": {"_FEW": 4, "_PATTERNS_KEPT": 2},
    "index_release": {"_MIN_CATALOG_BYTES": 1},
    "measurement.column_names": {"_MOST_KEPT": 8, "_MAX_KEPT_KEY_BYTES": 128},
    "measurement.head_table": {
        "_FEW_ROWS": 3,
        "_SMALL_ROWS": 8,
        "_SMALL_PARTS": 3,
        "_SORT_ROWS": 32,
        "_MANY_BLOCKS": 2,
        "_FAN": 3,
        "_FIRST_TIER_ROWS": 4,
        "READER_ROWS": 32,
        "_DENSE_CELLS": 64,
        "_QUICK_VALUES": 32,
        "_QUICK_BLOCKS": 3,
    },
    "measurement.head_values": {
        "_FAN": 2,
        "_SEARCHED_ROWS": 16,
        "_SORTED_ROWS": 64,
        "_JOINED_ROWS": 32,
        "_MAX_SMALL_PARTS": 1,
    },
    "measurement.head": {"_MAX_BACKLOG": 64},
    "measurement.shard_series": {"_FEW": 2},
    "reading.shard_scan": {"_MANY_SHARDS": 2, "_SMALL_ROWS": 16, "_MAX_SMALL_VALUES": 96},
    "reading.shard_set": {"_MANY_SHARDS": 2, "_SMALL_CELLS": 64, "_MANY_MEASUREMENTS": 3},
    "reading.value_cache": {"_FEW_BYTES": 1024, "_MANY_TABLES": 2},
    "recovery": {"_PREFETCHED_RECORDS": 2, "_FEW_KEYS": 1},
    "scan.block_reader": {"PIECE_ROWS": 32},
    "scan.live_content": {"_STEP_ROWS": 16, "_FIELD_STEP_ROWS": 8},
    "scan.run_selection": {"_PORTION_ROWS": 8},
    "scan.scan": {"_FEW_ROWS": 4, "_EDGE_GROWTH": 2, "_EDGE_ROUNDS": 2},
    "segment.cache_snapshot": {"_MAX_COLUMNS": 4},
    "segment.columns": {"SPAN_GROUPS": 2, "_FEW_RANGES": 2},
    "segment.file_digest": {"PIECE_BYTES": 2048},
    "segment.format": {"ROW_GROUP_ROWS": 8},
    "segment.shared_segment": {"GROUP_ROWS": 16, "_END_BYTES": 2048},
    "segment.writer": {"_TRIAL_ROWS": 8},
    "shard.replica": {"_MANY": 2},
    "shard.shared_flush": {
        "_MIN_SERIES_TO_MOVE": 4,
        "_LARGE": 128,
        "_MANY": 32,
        "_MANY_COLUMNS": 4,
        "_FEW_ROWS": 4,
        "_LONG_STRING_BYTES": 16,
        "_MAX_LONG_STRINGS": 2,
    },
    "shard.state": {"_FEW_VALUES": 16},
    "shard.tombstones": {"_FEW": 3},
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
        "piece_bytes": 256,
        "row_group_bytes": 256,
        "portion_values": 24,
    },
}

EXTREME: dict[str, dict[str, int]] = {
    "catalog.series_catalog": {"MOST_SERIES": 4, "_MOST_NEW": 2},
    "digest.export": {"PIECE_BYTES": 32},
    "index.key_order": {"_WORD": 512},
    "index.select": {"_MANY": 2},
    "measurement.head_table": {"_FAN": 2, "_QUICK_VALUES": 4, "_QUICK_BLOCKS": 2},
    "measurement.head_values": {"_SORTED_ROWS": 4},
    "segment.format": {"ROW_GROUP_ROWS": 2},
    "shard.shared_flush": {"_LARGE": 6},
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
        "blocks.hidden_times.NOTHING",
        "blocks.tombstone._FORMAT",
        "blocks.value_table._SERIES_BITS",
        "blocks.value_table._TEXT",
        "digest.small_digests._TEXT",
        "index.known_keys._DIGEST_BYTES",
        "path_names.MAX_NAME_BYTES",
        "path_names._DIGEST_BYTES",
        "segment.cache_snapshot._FORMAT",
        "segment.file_digest.DIGEST_BYTES",
        "segment.format.FIRST_FORMAT",
        "segment.format.FORMAT",
        "segment.shared_format.FIRST_SHARED_FORMAT",
        "segment.shared_format.SHARED_FORMAT",
        "segment.shared_format._DIGEST_BYTES",
        "segment.shared_format._SIZE_BYTES",
        "shard.flush._NO_MERGE",
        "measurement.shard_fields._STEP",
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
        "index.tag_values._MANY_BYTES",
        "index_release._SERIES_PER_FIELD",
        "shard.shared_flush._KEY_COPIES",
        "shard.shared_flush._KEY_OVERHEAD_BYTES",
        "shard.state._COLUMN_BYTES",
        "shard.state._MEASUREMENT_BYTES",
        "shard.state._RUN_BYTES",
        "shard.state._SEGMENT_BYTES",
        "background.compactor._COPIES",
        "digest.export._ROW_BYTES",
        "digest.small_digests._GRID_BYTES",
        "index.tag_values._FEW_BYTES",
        "measurement.head_table._COLUMN_BYTES",
        "measurement.head_table._PART_BYTES",
        "measurement.head_table._ROW_BYTES",
        "measurement.memory_block._ROW_BYTES",
        "measurement.memory_block._RUN_BYTES",
        "reading.joined_values.VALUE_BYTES",
        "reading.measurement_cache._ENTRY_BYTES",
        "reading.shard_scan._LOOSE_ROW_BYTES",
        "recovery._LARGE_RECORD_BYTES",
    ),
    "a ratio, which small data crosses as well": (
        "index.accounting._MISSES_PER_CLEAR",
        "index_release._UNUSED_FRACTION",
        "index.hash_table._FULL",
        "measurement.head_table._MAX_SPARSE",
        "reading.shard_scan.SHARD_COST",
        "reading.shard_scan._SERIES_PER_VALUE",
        "scan.scan._STRING_COST",
        "scan.run_selection._LOOKUP_SHARE",
        "scan.scan._TIMES_SHARE",
        "segment.column_cache._NEW_PARTS",
    ),
    "paces background work": (
        "index_release._COUNT_PAUSE_FACTOR",
        "index_release._COUNT_PAUSE_FACTOR_IF_SHORT",
        "background.flusher.STOP_THREADS",
        "background.flusher._BACKGROUND_THREADS",
        "background.flusher._MAX_PAUSES",
        "background.flusher._SAMPLE",
        "reading.series_counts._PAUSES_PER_COUNT",
        "segment.cache_snapshot._TRIAL_ROWS",
    ),
    "applies only to overload, a full disk or corruption, which the model does not cause": (
        "catalog.series_memory.FULL_FRACTION",
        "catalog.series_memory._READ_FACTOR",
        "catalog.series_memory._RELEASE_FRACTION",
        "index_release._UNUSED_FRACTION_IF_SHORT",
        "settings.series_bytes",
        "shard.directory._SMALL_FILE_FACTOR",
        "background.flusher._EARLY_DIVISOR",
        "background.flusher._MORE_BYTES",
        "bad_sectors._CHUNK_BYTES",
        "bad_sectors._MAX_TRIES",
        "bad_sectors._PAGE_BYTES",
        "compaction.merge._RESERVE_BYTES",
        "segment.reader._SANE_BYTES",
        "settings.head_hard_bytes",
        "settings.head_shard_hard_bytes",
        "settings.queue_max_bytes",
        "settings.reserve_bytes",
        "store._MAX_PROBLEMS",
        "wal.log._SPACE_BYTES",
    ),
}
"""The remaining numeric constants, except durations, by the reason for leaving them unchanged."""


def choose_thresholds(mode: str, seed: int) -> dict[str, dict[str, int]]:
    """Return the part of ``LOWERED`` that a run uses. Adding a threshold does not change the choice of the others."""
    if mode == "extreme":
        return {module: values | EXTREME.get(module, {}) for module, values in LOWERED.items()}
    share = {"real": 0.0, "low": 1.0, "mixed": 0.5}[mode]
    return {
        module: {
            name: value for name, value in values.items() if random.Random(f"{seed} {module} {name}").random() < share
        }
        for module, values in LOWERED.items()
    }
