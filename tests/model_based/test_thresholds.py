"""The list of thresholds that the model-based test lowers matches the storage code."""

from __future__ import annotations

import ast
import importlib
from pathlib import Path

import pytest
from msgspec import structs

import dsdbd.storage
from tests.model_based.thresholds import LOWERED, NOT_LOWERED, PINNED, SETTINGS, choose_thresholds


def size_constants() -> dict[str, float]:
    """Return the settings and the numeric constants that the storage modules define, except durations and times."""
    found = {f"{SETTINGS}.{name}": value for name, value in structs.asdict(dsdbd.storage.StoreSettings()).items()}
    root = Path(dsdbd.storage.__file__).parent
    for path in root.rglob("[!_]*.py"):
        name = ".".join(path.relative_to(root).with_suffix("").parts)
        values = vars(importlib.import_module(f"dsdbd.storage.{name}"))
        for statement in ast.parse(path.read_text()).body:
            if isinstance(statement, ast.Assign | ast.AnnAssign):
                targets = [node for node in ast.walk(statement) if isinstance(node, ast.Name)]
                found |= {f"{name}.{one.id}": values.get(one.id) for one in targets if isinstance(one.ctx, ast.Store)}
    return {
        name: value
        for name, value in found.items()
        if type(value) in (int, float) and not name.upper().endswith(("_S", "_NS"))
    }


@pytest.mark.slow
def test_every_storage_constant_is_lowered_or_has_a_reason_not_to_be() -> None:
    listed = [f"{module}.{name}" for module, values in LOWERED.items() for name in values]
    listed += [name for names in NOT_LOWERED.values() for name in names]
    assert size_constants().keys() ^ set(listed) == set(), "add these to thresholds.py, or remove them from it"


@pytest.mark.slow
@pytest.mark.parametrize("mode", ["low", "extreme"])
def test_lowered_values_are_below_the_real_ones(mode: str) -> None:
    real = size_constants()
    chosen = choose_thresholds(mode, 0)
    lowered = {f"{module}.{name}": value for module, values in chosen.items() for name, value in values.items()}
    assert [name for name, value in lowered.items() if value >= real[name]] == []


@pytest.mark.parametrize("seed", PINNED)
def test_pinned_seed_lowers_exactly_its_thresholds(seed: str) -> None:
    chosen = choose_thresholds("mixed", int(seed))
    assert {f"{module}.{name}" for module, values in chosen.items() for name in values} == set(PINNED[seed])
