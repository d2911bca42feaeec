"""dbt reads the adapter's version here."""

from importlib import metadata

version = metadata.version("dbt-dataprism")
