"""Real nodes under load and seeded faults, with every answer checked: chaos/run."""

import re

import mutants
import pytest
from harness.runner import PASSED, VOID

from testbed.support import run, succeed

CLUSTER_FAULTS = "kill-coordinator,pause,partition,power-cut,flip-snapshot,join,drain,rolling-restart,point-kill,point-error"


def chaos(*options):
    """A void run broke no rule, but too few of its faults took effect. It gets a second try."""
    for _ in range(2):
        code, text = run("chaos/run", *options)
        if code != VOID:
            break
        if "0 of 0 faults" in text and (reason := re.search("chaos: not possible here: .*", text)):
            pytest.skip(reason[0])
    assert code == PASSED


@pytest.mark.seconds(15)
@pytest.mark.parametrize("nodes, nemesis", sorted({mutant[:2] for mutant in mutants.MUTANTS.values()}))
def test_run_that_catches_mutants(nodes, nemesis):
    """chaos/mutants.py shows that each of its planted faults fails one of these."""
    chaos(*mutants.faults(nodes, nemesis))


@pytest.mark.seconds(1)
def test_mutants_can_be_planted():
    succeed("chaos/mutants.py", "--check")


@pytest.mark.seconds(20)
def test_node_killed_during_ingest():
    chaos("--nodes=1", "--duration=10", "--rate=400", "--nemesis=kill,point-kill", "--parts=none")


@pytest.mark.seconds(30)
def test_cluster_with_three_faults():
    chaos("--hold=1", "--rate=15", "--parts=none", "--nemesis=kill-coordinator,join,power-cut")


@pytest.mark.seconds(70)
def test_cluster():
    """Each fault comes once, however fast the machine is."""
    chaos("--hold=1", "--rate=15", "--mutants", "--parts=none", f"--nemesis={CLUSTER_FAULTS}")


@pytest.mark.seconds(45)
def test_retention_posts_backups_and_budgets():
    chaos("--nodes=1", "--hold=1", "--rate=15", "--mutants", "--nemesis=kill,full-disk,dead-target,lost-log")


@pytest.mark.seconds(40)
def test_releases_in_a_cluster():
    chaos("--hold=1", "--rate=15", "--parts=releases,retention", "--nemesis=kill,kill-coordinator,pause", "--faults=4")


@pytest.mark.seconds(40)
def test_slow_snapshots_leave_time_for_moves():
    """The whole workload asks for one snapshot after the other. It also restores backups of a move on one node."""
    chaos("--seed=7", "--hold=3", "--rate=15", "--nemesis=join,drain,kill-in-move")


@pytest.mark.seconds(80)
def test_cluster_with_state_on_disk(monkeypatch):
    monkeypatch.setenv("DATAPRISM_STATE_MEMORY", "1kB")
    chaos("--hold=1", "--rate=15", "--parts=releases,retention", f"--nemesis={CLUSTER_FAULTS}")


@pytest.mark.seconds(30)
def test_cluster_on_kafka():
    chaos("--log=kafka", "--nemesis=kill-coordinator,join", "--parts=none")
