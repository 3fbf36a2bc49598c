"""Evaluates a syntax tree at all steps at once.

``steps`` computes which samples each part of the tree needs. ``evaluator`` walks the tree and passes matrices
(``vector``) to the modules that implement the functions and operators. Python code touches each series once, to match
or group its labels; all work on values is done in columns. ``reducers`` serves both the functions over ``windows`` of
time and the ``aggregations`` across series.
"""
