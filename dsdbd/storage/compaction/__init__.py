"""Segment compaction: ``policy`` selects adjacent segments of similar size and ``merge`` combines them.

Row groups are streamed, so segments larger than memory can be compacted.
"""
