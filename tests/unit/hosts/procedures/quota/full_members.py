"""Examine members whose quota is full."""

import os
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.audit.journal.records import Mode
from requorum.common.decisions import Decisions
from requorum.common.request import Request
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.usage import Usage, estimate_usage
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.procedures import inspection
from requorum.hosts.procedures.quota import procedure as space
from requorum.hosts.recovery.run import Run
from requorum.hosts.survey.authentication import LoginCheck
from requorum.remote import Remote
from requorum.run.performance.findings import Performance
from tests.unit.builders import conf, healthy, inventory, process, survey

GIB = 1 << 30
Examine = Callable[..., Run]


@pytest.fixture
def examine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Examine:
    monkeypatch.setattr("requorum.hosts.clients.patroni.fixture._read_clusters", lambda remote, facts: ())
    monkeypatch.setattr(Remote, "_connected", lambda _: pytest.fail("a made-up host was contacted"))
    monkeypatch.setattr(Run, "inspect_hosts", lambda _: None)
    monkeypatch.setattr(LoginCheck, "run", lambda _: (False, []))
    monkeypatch.setattr(inspection, "measure_members", lambda _: Performance())
    monkeypatch.setattr(space, "has_started_since_edit", lambda *_: False)

    def examined(
        *hosts: HostFacts, live: int = 1000, quota: int = 0, compacted: int = 0, mode: Mode = "plan", **flags
    ) -> Run:
        def fake_usage(*_: object) -> Usage:
            if not live:
                raise DataError("the disk failed")
            return estimate_usage([(b"/registry/events/default/a", live), (b"/a\x1b[2J\n/b", 5)])

        monkeypatch.setattr(space, "measure_usage", fake_usage)
        monkeypatch.setattr(space, "read_compact_revision", lambda *_: compacted)
        run = Run(mode, inventory(), tmp_path, "run", "ada@desk", os.getpid(), (), survey(*hosts))
        run.request = Request(Decisions(quota=quota, **flags))
        inspection.examine(run)
        return run

    return examined


def with_free(facts: HostFacts, free: int = 10 * GIB) -> HostFacts:
    return replace(facts, machine=replace(facts.machine, data_free=free))


def full(n: int, *, alarm: bool = True) -> HostFacts:
    facts, errors = with_free(healthy(n)), ("memberID:1 alarm:NOSPACE ",) * alarm
    assert facts.api.status is not None
    api = replace(facts.api, status=replace(facts.api.status, errors=errors, db_bytes=2 * GIB))
    return replace(facts, api=api, processes=(replace(process(), environ={"ETCD_DATA_DIR": facts.conf.data_dir}),))


def with_quota(n: int, facts: HostFacts, quota: int) -> HostFacts:
    return replace(facts, conf=conf(n, ETCD_QUOTA_BACKEND_BYTES=str(quota)))


def codes(run: Run) -> list[str]:
    return [problem.code for problem in (run.current_diagnosis.rollback or run.current_diagnosis).problems]


FULL, HEALTHY = [full(n) for n in range(3)], [healthy(n) for n in range(3)]
