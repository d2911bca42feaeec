"""Finds the system's PostgreSQL. Dataprism follows version 15, so the oldest one from 15 on is taken."""

from pathlib import Path

VERSION = next((version for version in range(15, 100) if Path(f"/usr/lib/postgresql/{version}/bin/postgres").exists()), 15)
PROGRAMS = Path(f"/usr/lib/postgresql/{VERSION}/bin")
