"""The Swift tests. Each group has a process of its own, so that a crash names its group."""

import re
import subprocess

import pytest
from node import product
from side_by_side import BUILD_SECONDS_MAX, build
from support import succeed

# Modules by group. All that are not named here are the group "others".
GROUPS = {
    "oracles": "OracleTests",
    "simulation": "ClusterSimulationTests",
    "nodes": "CoordinationTests|ActorsTests|LogTests|SessionTests|NodeTests",
    "transport": "ClusterTests",
}
# The first tier takes the first cases of those that the second one has.
FEWER_CASES = {"ORACLE_PIPELINES": "10", "ORACLE_VIEWS": "60", "ANALYSTS": "6", "SIMULATION_SEEDS": "15"}


def modules(*groups):
    return rf"^({'|'.join(GROUPS[group] for group in groups)})\."


def swift_tests(*options, nice=0, environment=None):
    """The test binary itself: `swift test` keeps its output back, so a test that hangs would not be seen."""
    # If hundreds of tests began at once, each one's time limit would count the work of all others.
    width = {"SWT_EXPERIMENTAL_MAXIMUM_PARALLELIZATION_WIDTH": "4"}
    text = succeed("nice", f"-n{nice}", product("dataprismPackageTests.xctest"), "--testing-library", "swift-testing",
                   *options, environment=width | (environment or {}))
    assert re.search(r"Test run with [1-9]", text), "no test ran"


@pytest.mark.seconds(BUILD_SECONDS_MAX / 10)
def test_build(pytestconfig):
    """It starts first, and runs beside the tests that need only the command."""
    build(pytestconfig)


@pytest.mark.built
@pytest.mark.seconds(300)
@pytest.mark.parametrize("group", ["oracles", "simulation"])
def test_fewer_cases(group):
    """The tests of the simulation's own checks are left to the second tier."""
    swift_tests("--filter", modules(group), "--skip", "ClusterSimulationTests/(mutant|aFailingSeed)", nice=19, environment=FEWER_CASES)


@pytest.mark.built
@pytest.mark.long
@pytest.mark.seconds(400)
@pytest.mark.parametrize("group", ["oracles", "simulation"])
def test_all_cases(group):
    swift_tests("--filter", modules(group), nice=19)


@pytest.mark.built
@pytest.mark.alone
@pytest.mark.seconds(120)
@pytest.mark.parametrize("group", ["nodes", "transport", "others"])
def test_units(group):
    """They have time limits."""
    swift_tests(*(["--filter", modules(group)] if group in GROUPS else ["--skip", modules(*GROUPS)]))


@pytest.mark.built
@pytest.mark.seconds(60)
@pytest.mark.parametrize("suite", ["LogConformanceTests", "KafkaBrokerTests"])
def test_on_kafka(suite, broker):
    swift_tests("--filter", suite)


@pytest.mark.built
@pytest.mark.long
def test_seeds_have_the_same_traces_in_two_processes():
    first, second = (subprocess.check_output([product("Simulate"), "--hashes", "12"], text=True) for _ in range(2))
    assert len(first.splitlines()) == 12
    assert first == second
