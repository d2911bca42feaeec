"""The dbt adapter for Dataprism. See docs/dbt.md."""

from pathlib import Path

from dbt.adapters.base import AdapterPlugin

from . import run_end
from .adapter import DataprismAdapter, DataprismCredentials

Plugin = AdapterPlugin(adapter=DataprismAdapter, credentials=DataprismCredentials, dependencies=["postgres"],
                       include_path=str(Path(__file__).parents[2] / "include" / "dataprism"))
run_end.install()
