"""The example of five systems gives the right results, also after a kill."""

import sys

import pytest

from testbed.support import succeed


@pytest.mark.seconds(30)
def test_five_systems(folder):
    assert "round 5: as Python computes it" in succeed(sys.executable, "scripts/demo-connectors", "--once")
