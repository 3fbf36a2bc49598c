"""Compiles mutants into their modules on import, each behind a switch. No source or bytecode file is written."""

from __future__ import annotations

import ast
from collections import defaultdict
from collections.abc import Iterable, Sequence
from importlib.machinery import ModuleSpec, SourceFileLoader
from importlib.util import spec_from_file_location
from pathlib import Path
from types import CodeType, ModuleType
from typing import Any

from tests.mutation.mutants import Mutant, Span, span


class Switches:
    """An import hook for ``sys.meta_path``. Only the mutant named ``active`` takes effect."""

    def __init__(self, package: Path, mutants: Sequence[Mutant]) -> None:
        self.active = ""
        self.reached: set[str] = set()
        """The names of the mutants whose code has run."""
        self._package = package
        self.modules: dict[str, list[Mutant]] = defaultdict(list)
        for one in mutants:
            module = f"{package.name}/{one.path}".removesuffix(".py").removesuffix("/__init__")
            self.modules[module.replace("/", ".")].append(one)

    def is_on(self, name: str) -> bool:
        self.reached.add(name)
        return name == self.active

    def find_spec(self, name: str, *_: object) -> ModuleSpec | None:
        mutants, is_on = self.modules.get(name), self.is_on
        if not mutants:
            return None
        path = self._package / mutants[0].path

        class Loader(SourceFileLoader):
            def exec_module(self, module: ModuleType) -> None:
                vars(module)["_is_mutant_on"] = is_on
                super().exec_module(module)

            def get_code(self, fullname: str) -> CodeType:
                tree = _Inserter(mutants).visit(ast.parse(path.read_text()))
                return compile(ast.fix_missing_locations(tree), path, "exec", dont_inherit=True)

        return spec_from_file_location(name, path, loader=Loader(name, str(path)))


class _Inserter(ast.NodeTransformer):
    def __init__(self, mutants: Iterable[Mutant]) -> None:
        self._mutants: dict[Span, list[Mutant]] = defaultdict(list)
        for one in mutants:
            self._mutants[one.span].append(one)

    def visit(self, node: Any) -> Any:
        self.generic_visit(node)
        for one in self._mutants.get(span(node), ()) if isinstance(node, ast.expr | ast.stmt) else ():
            switch = ast.Call(ast.Name("_is_mutant_on", ast.Load()), [ast.Constant(one.name)], [])
            if isinstance(node, ast.expr):
                choice: ast.AST = ast.IfExp(switch, ast.parse(one.new, mode="eval").body, node)
            else:
                choice = ast.If(switch, ast.parse(one.new).body, [node])
            node = ast.copy_location(choice, node)
        return node
