"""A failed step quotes etcd's service log because of the type of its advice, whatever the wording."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from requorum.diagnosis.wording import LogAdvice
from requorum.plugin.steps.failure import Failure
from requorum.plugin.steps.step import _remedies, _with_logged_errors
from requorum.problems import Problem
from tests.unit.builders import stopped


@pytest.mark.parametrize(("remedy", "is_quoted"), [(LogAdvice("Look."), True), ("journalctl -u etcd", False)])
def test_only_log_advice_quotes_the_log(remedy: str, is_quoted: bool) -> None:
    facts = stopped(0)
    remote = Mock()
    remote.run.return_value.stdout = "2026-01-01 00:00:00.000000 C | etcdmain: cannot access data directory\n"
    run = Mock(reached={facts.name: facts}, remotes={facts.name: remote})
    run.surveyor.ending.return_value = None
    advice = _remedies([Problem("example", facts.name, "It fails.", remedy)])
    failure = Failure("action", "state unknown", facts.name, "etcd starts", next_steps=advice)
    assert ("cannot access data directory" in _with_logged_errors(failure, run).found) == is_quoted
