"""Paging of a large SELECT into smaller plans, so that results of any size use bounded memory on every node.

``paginate`` is a generator of steps and performs no I/O. A ``Fetch`` step requests the merged partial result of a plan
from the caller, and an ``Emit`` step delivers a part of the result. At most one part is read ahead while the previous
part is sent.

Raw queries are paged by time range, or by group if they have GROUP BY tags (``by_time_range``, ``by_group``). A GROUP
BY time query with LIMIT reads only the first buckets (``by_time_bucket``). Page sizes are based on row estimates
(``steps.RowEstimate``), which are corrected after each page.
"""
