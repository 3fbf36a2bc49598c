"""Series catalog: assigns series and field IDs that are shared by the shards of a retention policy.

``series_catalog`` holds a series index for each measurement that needs one, and ``field_numbers`` assigns field IDs.
Shared IDs let one table hold values from thousands of measurements and let one scan read many shards. ``sample_values``
converts written samples to such a table, and ``joined_series`` filters the series of many measurements by tag in one
pass.
"""
