"""Native histograms as values: their representation during a query, their arithmetic and their statistics.

The histograms of a query are the rows of one ``table.Table``. Samples and vectors hold ``references`` to these rows in
their arrays of floats, so code that only selects, orders or relabels values treats floats and histograms alike.
"""
