"""The Swift tests. Each group has a process of its own, so that a crash names its group. TEST_TIER=2 gives them more seeds."""

import os
import re
import subprocess

import pytest

from testbed.node import product
from testbed.support import SEED, succeed

# Modules by group. All that are not named here are the group "others".
GROUPS = {
    "oracles": "OracleTests",
    "simulation": "ClusterSimulationTests",
    "nodes": "CoordinationTests|ActorsTests|LogTests|SessionTests|NodeTests",
    "transport": "ClusterTests",
}
# The dearest tests are left to the second tier.
SECOND_TIER = [
    "StatementOracleTests", "AnalystOracleTests", "AnalyticOracleTests", "BackupTests/ticks", "ColdStateTests/hotKeys", "ParseTests/doubling",
    "movedStateGivesTheSameRows", "binaryValues", "tooMuchMemoryEndsAQueryAndIsFreed", "workIsFinishedWhereverItsNodeCrashes",
    "aCopyUsesSpareMemoryThatFits", "ordersByEveryType", "largeKeysComeBackFromTheirChanges", "hasTheOrderOfOneThatGotItsRowsSingly",
    "pairsOfEveryKeyType", "groupsByEveryType", "equalsNestedLoops", "updatesUnderLongFrames", "theCoordinatorKeepsTheLogShort",
    "doesNotGrowWithTheTable", "equalValuesHaveEqualBytes", "equalsTheJoinOfAllPairs", "everyAggregateOfEveryType", "oneRelationTooManyIsRefused",
    "partsReadWhileRowsChangeAreOneEpoch", "stateOfNoRowsIsSmall",
]


def modules(*groups):
    return rf"^({'|'.join(GROUPS[group] for group in groups)})\."


def swift_tests(*options):
    """The test binary itself: `swift test` keeps its output back, so a test that hangs would not be seen."""
    text = succeed(product("dataprismPackageTests.xctest"), "--testing-library", "swift-testing", *options)
    assert re.search(r"Test run with [1-9]", text), "no test ran"


@pytest.mark.built
@pytest.mark.seconds(400)
@pytest.mark.parametrize("group", [*GROUPS, "others"])
def test_group(group):
    left_out = ["--skip", "|".join(SECOND_TIER)] if os.environ.get("TEST_TIER") == "1" else []
    swift_tests(*left_out, *(["--filter", modules(group)] if group in GROUPS else ["--skip", modules(*GROUPS)]))


@pytest.mark.built
@pytest.mark.seconds(120)
def test_rewrites_with_further_seeds(monkeypatch):
    """The group "oracles" has the first seeds of this search. chaos/all runs this test again and again for others."""
    monkeypatch.setenv("ORACLE_SEED", str(1000 * (SEED + 1)))
    swift_tests("--filter", "RewriteOracleTests")


@pytest.mark.built
@pytest.mark.seconds(60)
@pytest.mark.parametrize("suite", ["LogConformanceTests", "KafkaBrokerTests"])
def test_on_kafka(suite, broker):
    swift_tests("--filter", suite)


@pytest.mark.built
def test_seeds_have_the_same_traces_in_two_processes():
    first, second = (subprocess.check_output([product("Simulate"), "--hashes", "12"], text=True) for _ in range(2))
    assert len(first.splitlines()) == 12
    assert first == second
