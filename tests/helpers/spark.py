"""Runs the Spark data source without Spark."""

import importlib.util
import sys
from dataclasses import make_dataclass
from functools import cache
from types import SimpleNamespace
from typing import Any

import pytest


@cache
def spark_module() -> Any:
    """Load ``dsdb.spark`` without PySpark, whose base classes only store their arguments."""
    api = SimpleNamespace(
        DataSource=make_dataclass("DataSource", ["options"]),
        InputPartition=make_dataclass("InputPartition", ["value"]),
        **dict.fromkeys(("DataSourceReader", "DataSourceArrowWriter", "WriterCommitMessage"), object),
    )
    spec = importlib.util.find_spec("dsdb.spark")
    module = importlib.util.module_from_spec(spec)
    with pytest.MonkeyPatch.context() as patch:
        patch.setitem(sys.modules, "pyspark.sql", SimpleNamespace(datasource=api))
        patch.setitem(sys.modules, spec.name, module)
        spec.loader.exec_module(module)
    return module
