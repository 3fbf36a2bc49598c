"""The rare layouts. They are frozen: a new layout gets a recipe in the manual instead of code.

Other packages reach them only through ``rare_layouts.rare_layouts``.
"""
