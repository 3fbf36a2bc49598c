"""InfluxQL functions and operators: aggregates, selectors, transformations, arithmetic and comparisons.

``aggregates`` lists all aggregates with their input types and the form of their partial results; start there to add an
aggregate. ``selectors`` implements ``top``, ``bottom`` and ``sample``. ``transforms`` implements functions over a
sequence of points, using ``moving_averages`` and ``holt_winters`` (forecasts, fitted with ``nelder_mead``).
``expressions`` evaluates select lists and row filters, and ``math_functions`` implements ``abs``, ``pow`` and similar
functions.

The functions operate on whole columns, do not depend on planning or execution, and match InfluxDB's results to the last
digit.
"""
