"""Divides a query whose samples do not fit in memory at once.

``slices`` divides the steps. Within a slice, ``plan`` finds the parts of the expression that treat each series
separately, ``partition`` divides their series into batches, ``merging`` combines the results of the batches, and
``evaluation`` holds these results until it can evaluate the rest of the expression.
"""
