"""The limits on the size of a workbook."""

MAX_EXPANDED_BYTES = 1 << 30
MAX_CELLS = 20_000_000
"""The maximum number of cells between A1 and the last cell of a sheet, including the empty ones."""
MAX_EMPTY_COLUMNS = 1_000
MAX_MEMORY_BYTES = 3 << 30
BASE_MEMORY_BYTES, MEMORY_RATIO = 128 << 20, 200
"""A smaller workbook may use this base, and this multiple of its uncompressed size."""
SHRINK = "Remove any stray cells far from the table, or save the table as CSV."
