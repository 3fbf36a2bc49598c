"""Finds the nodes of a module by their type. Walking a tree costs more than the rules, so they share one walk."""

from __future__ import annotations

import ast
import functools
from collections import defaultdict
from typing import Any

_LEAVES = (ast.Name, ast.Constant, ast.Load)


def nodes(tree: ast.AST, *types: type[ast.AST]) -> list[Any]:
    return [node for one in types for node in _by_type(tree)[one]]


@functools.lru_cache(maxsize=1)
def _by_type(tree: ast.AST) -> dict[type, list[ast.AST]]:
    found, pending = defaultdict(list), [tree]
    for value in pending:
        if isinstance(value, list):
            pending += value
        elif isinstance(value, ast.AST):
            found[type(value)].append(value)
            if not isinstance(value, _LEAVES):
                pending += [getattr(value, name) for name in value._fields]
    return found
