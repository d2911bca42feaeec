"""When all models are declared: stages them, runs their tests, and switches. Only this file uses dbt-core's tasks."""

import contextvars
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partialmethod
from typing import Any

from dbt.artifacts.schemas.results import RunStatus
from dbt.task.clone import CloneTask
from dbt.task.run import RunTask
from dbt.task.test import TestRunner
from dbt_common.exceptions import DbtRuntimeError

from .adapter import DataprismAdapter
from .model import MATERIALIZATIONS, stored_name
from .release import ReleaseError, log
from .staged import Staged

FAILURES = ("error", "fail", "partial success")


def install() -> None:
    """dbt tells an adapter neither that a run ends, nor how it went. The switch comes before the project's on-run-end hooks."""
    for kind in (RunTask, CloneTask):
        kind.after_run = partialmethod(after_run, hooks=kind.after_run)


def after_run(task: RunTask, adapter: Any, results: list[Any], hooks: Callable) -> None:
    if isinstance(adapter, DataprismAdapter) and adapter.release.models:
        try:
            RunEnd(task, adapter).run()
        finally:
            adapter.release.close()
    hooks(task, adapter, results)


class RunEnd:
    def __init__(self, task: RunTask, adapter: DataprismAdapter) -> None:
        self.task, self.adapter, self.release = task, adapter, adapter.release
        self.models = dict(self.release.models)
        self.nodes = task.manifest.nodes
        self.results = {result.node.unique_id: result for result in task.node_results}
        self.names = {key: stored_name(adapter.Relation.create_from(task.config, node)) for key, node in self.nodes.items()
                      if node.is_refable and not node.is_ephemeral_model and not node.is_external_node}

    def run(self) -> None:
        try:
            self.refuse_after_failures()
            staged = self.stage()
            if self.task.config.credentials.gate and isinstance(self.task, RunTask):
                self.test(staged)
                self.refuse_after_failures()
            self.release.switch()
        except ReleaseError as error:
            self.report_refusal(error)
            return
        changes = ", ".join(f"{change} {name}" for name, change in staged.changes.items())
        log.info("{}", f"Release {staged.number} is switched: {changes or 'indexes'}" if staged.number else "Nothing changes")
        for notice in staged.notices:
            (log.debug if "has the schema staged" in notice else log.info)("{}", notice)
        self.finish(staged)

    def refuse_after_failures(self) -> None:
        if failed := [result.node.name for result in self.task.node_results if result.status in FAILURES]:
            raise ReleaseError(f"{', '.join(failed)} failed")

    def stage(self) -> Staged:
        is_whole = all(name in self.models for key, name in self.names.items() if self.nodes[key].get_materialization() in MATERIALIZATIONS)
        staged = self.release.stage(drops=is_whole and isinstance(self.task, RunTask))
        # A model may have become an incremental one, a seed, or a source of dbt.
        sources = [stored_name(self.adapter.Relation.create_from(self.task.config, source)) for source in self.task.manifest.sources.values()]
        if kept := [name for name in [*self.names.values(), *sources] if staged.changes.get(name) == "dropped"]:
            log.warning("This release drops nothing, because the project still has {}", ", ".join(kept))
            staged = self.release.stage(drops=False)
        return staged

    def inputs(self, node: Any) -> set[str]:
        """Also through ephemeral models."""
        parents = [self.nodes[key] for key in node.depends_on_nodes if key in self.nodes]
        return {key for parent in parents for key in (self.inputs(parent) if parent.is_ephemeral_model else [parent.unique_id]) if key in self.names}

    def exists(self, key: str) -> bool:
        node = self.nodes[key]
        return self.names[key] in self.models or self.adapter.get_relation(node.database, node.schema, node.alias) is not None

    def test(self, staged: Staged) -> None:
        """Runs the data tests of what changes, unless `dbt build` has run them on these versions."""
        with self.adapter.connection_named("master"):
            tests = [node for key, node in self.nodes.items() if node.resource_type == "test" and key not in self.results
                     and any(self.names[parent] in staged.places for parent in self.inputs(node)) and all(map(self.exists, self.inputs(node)))]
            self.task.create_schemas(self.adapter, self.task.get_model_schemas(self.adapter, {node.unique_id for node in tests}))
        runners = [TestRunner(self.task.config, self.adapter, node, place, len(tests)) for place, node in enumerate(tests, 1)]
        with ThreadPoolExecutor(self.task.config.threads) as pool:
            running = [pool.submit(contextvars.copy_context().run, runner.run_with_hooks, self.task.manifest) for runner in runners]
        self.task.node_results += [test.result() for test in running if test.result().status != "pass"]

    def report_refusal(self, error: ReleaseError) -> None:
        """No model counts as built, so `dbt retry` takes them all."""
        log.error("The release has failed: {}", error.msg)
        own = [self.results[model.node] for model in self.models.values() if model.node in self.results]
        is_explained = any(result.status in FAILURES for result in self.task.node_results)
        for result in own:
            if result.status == RunStatus.Success:
                result.status, result.message = RunStatus.Skipped, None
        if not is_explained:
            result = self.results[error.culprit.node] if error.culprit else own[-1]
            result.status, result.message = RunStatus.Error, str(error)

    def finish(self, staged: Staged) -> None:
        with self.adapter.connection_named("master"):
            for name, model in self.models.items():
                result = self.results[model.node]
                result.message = staged.changes.get(name, "unchanged")
                try:
                    model.after_switch()
                except DbtRuntimeError as error:
                    result.status, result.message = RunStatus.Error, f"After the switch: {error}"
        self.release.drop_indexes(self.models)
