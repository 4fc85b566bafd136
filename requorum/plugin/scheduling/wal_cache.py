"""Pass the WAL segments that the survey has fetched and parsed on to xdist's workers."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from requorum.engine.survey import wal_cache

if TYPE_CHECKING:
    from xdist.workermanage import WorkerController

_WORKER_INPUT_KEY = "requorum_wal"


def share(config: pytest.Config) -> None:
    """In a worker, take over the controller's copies. In the controller, arrange to pass them on."""
    if state := getattr(config, "workerinput", {}).pop(_WORKER_INPUT_KEY, None):
        wal_cache.inherit(state)
    else:
        config.pluginmanager.register(_Workers())


class _Workers:
    @pytest.hookimpl(optionalhook=True)
    def pytest_configure_node(self, node: WorkerController) -> None:
        node.workerinput[_WORKER_INPUT_KEY] = wal_cache.export()
