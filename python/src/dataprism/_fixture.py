"""The plug-in for pytest. Every run of pytest loads it, so it imports the client only for tests that use it."""

import os
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

import pytest

from .errors import Error

if TYPE_CHECKING:
    from .testing import Node


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "dataprism(pipeline, sql, plugins, flags, environment): what dataprism_node runs")


@pytest.fixture
def dataprism_node(request: pytest.FixtureRequest) -> Iterator["Node"]:
    """A new node of Dataprism, with `client`, `url`, `kill()` and `start()`.

    The closest mark `dataprism` gives the arguments of `dataprism.testing.Node`. Paths count from the root folder.
    """
    from .testing import Node

    mark, root = request.node.get_closest_marker("dataprism"), request.config.rootpath
    options: dict[str, Any] = dict(mark.kwargs) if mark else {}
    pipeline = mark.args[0] if mark and mark.args else options.pop("pipeline", None)
    plugins = options.pop("plugins", [])
    plugins = [plugins] if isinstance(plugins, (str, os.PathLike)) else plugins
    try:
        node = Node(pipeline and root / pipeline, plugins=[root / place for place in plugins], **options)
    except Error as error:
        raise pytest.fail.Exception(str(error), pytrace=False) from None
    with node:
        yield node
        # pytest shows this if the test has failed.
        request.node.add_report_section("teardown", "dataprism", node.log[-10_000:])
