"""What a run on hosts does in addition to the work of every run."""

import signal
import threading
from collections.abc import Sequence
from contextlib import suppress
from typing import cast

import pytest

from requorum.audit.journal.file import JournalError
from requorum.hosts.diagnosis.unreachable import reached_hosts
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.without_member import NO_MEMBER, HostWithoutMember, hosts_without_member
from requorum.hosts.plugin import drill_ending, exercises, groups, outcome, postponing, steps, survey
from requorum.hosts.plugin import early_steps as early
from requorum.hosts.plugin.readiness import ReadinessRunner
from requorum.hosts.procedures.registry import Procedures
from requorum.hosts.recovery import locks, waits
from requorum.hosts.recovery.background import Background
from requorum.hosts.recovery.backups.fetch import BackgroundFetch, count_fetched_bytes
from requorum.hosts.recovery.fixtures.cluster import LaterSurvey
from requorum.hosts.recovery.joins.emptied import add_learned_joiners, find_late_hosts
from requorum.hosts.recovery.run import Run
from requorum.hosts.storage import wal_cache
from requorum.hosts.survey.describe import describe_commands
from requorum.plugin import signals
from requorum.plugin.output.layout import labelled
from requorum.plugin.output.screen import Write
from requorum.plugin.run_hooks import RunHooks
from requorum.plugin.steps.definition import Step
from requorum.plugin.steps.failure import Failure
from requorum.run.description import Item
from requorum.run.diagnosis import Diagnosis
from requorum.run.unknown import UnreachableHost

QUIET_SECONDS = 1.0
"""A shorter wait for the fetches is not announced."""


class HostRunHooks(RunHooks):
    def __init__(self, run: Run) -> None:
        self._run = run

    def register_plugins(self, config: pytest.Config) -> None:
        config.pluginmanager.register(ReadinessRunner(self._run))

    def count_fetched_bytes(self) -> int:
        return count_fetched_bytes(self._run)

    def run_early_steps(self, config: pytest.Config) -> bool:
        has_passed = early.run_early_steps(config, self._run)
        if has_passed and self._run.assumed:
            exercises.require_ready(config, self._run)
        return has_passed

    def begin_outage(self, config: pytest.Config) -> None:
        if self._run.assumed:
            exercises.stop_majority(config, self._run)

    def should_abort_drill(self, final: Diagnosis | None) -> bool:
        return drill_ending.is_abort_advisable(self._run, final)

    def has_member_data(self, final: Diagnosis | None) -> bool:
        if final is None or not final.has_plan(LaterSurvey):
            return True
        return any(facts.has_data for facts in reached_hosts(final.plan(LaterSurvey).survey))

    def begin_steps(self) -> None:
        run = self._run
        is_recovery = Procedures(run).leading.must_end_serving and not run.request.run_step
        if is_recovery and run.has_all_locks and run.inventory.backup.fetch:
            run.resource(BackgroundFetch, BackgroundFetch).start()

    def prepare_step(self, step: Step, host: str) -> str:
        add_learned_joiners(self._run, step)
        if host in self._run.inventory.group_host_names and not step.name:
            groups.log_in(self._run, step, host)
        if host in find_late_hosts(self._run, step):
            return postponing.LEFT_OUT
        return postponing.find_reason_to_skip(self._run, step, host)

    def postpone(self, step: Step, host: str, failure: Failure) -> str:
        return postponing.postpone(self._run, step, host, failure)

    def prepare_site_test(self, host: str) -> str:
        add_learned_joiners(self._run)
        surveyed = self._run.all_hosts.get(host)
        if isinstance(surveyed, HostWithoutMember):
            return f"{host} {NO_MEMBER}: {surveyed.reason}"
        if isinstance(surveyed, UnreachableHost):
            return f"{host} is unreachable{'' if surveyed.is_local else ' over SSH'}: {surveyed.reason}"
        return ""

    def end_steps(self, write: Write) -> None:
        with suppress(JournalError):  # The end of the run reports it.
            postponing.catch_up(self._run)
        if background := self._run.resources.get(Background):
            background.close()
        if fetching := self._run.resources.by_type.pop(BackgroundFetch, None):
            finish_fetching(fetching, write)

    def export_caches(self) -> bytes:
        return wal_cache.export()

    def inherit_caches(self, exported: bytes) -> None:
        wal_cache.inherit(exported)

    def begin_worker(self) -> None:
        locks.share_host_locks(self._run)
        for dialler in self._run.diallers.values():
            dialler.watch()

    def record_end(self, *, has_succeeded: bool) -> None:
        if has_succeeded or not self._run.has_all_locks:  # A step may have failed because a host came back.
            waits.record_waits(self._run)

    def is_finishing(self, plan: str) -> bool:
        """Only the marker of the forced start is left then."""
        diagnosis = self._run.current_diagnosis
        survivor = self._run.reached.get(diagnosis.survivor)
        if survivor is None or not survivor.api.is_healthy:
            return False
        if survivor.forced_by is None or survivor.forced_by.plan != plan:
            return False
        return not (diagnosis.others or diagnosis.joiners or diagnosis.removals or diagnosis.missing)

    def reword_writable(self, text: str) -> str:
        return steps.reword_writable(self._run, text)

    def describe_wait(self, began: float, now: float) -> list[str]:
        return survey.describe_wait(self._run, began, now)

    def describe_commands(self) -> Sequence[Item]:
        return describe_commands(self._run.survey.values())

    def describe_client_changes(self) -> Sequence[Item]:
        return self._run.planned_client_changes()

    def describe_unevaluated(self) -> str:
        unreachable = [name for name in self._run.inventory.all_names if name not in self._run.all_reached]
        if not unreachable:
            return ""
        reason = "Not surveyed" if hosts_without_member(self._run.survey) else "Unreachable"
        return f"\n{reason}, and so not evaluated: {outcome.short_names(unreachable, self._run)}."

    def describe_dangers(self, final: Diagnosis) -> list[str]:
        return [*outcome.describe_unfenced(self._run, cast(HostDiagnosis, final)), *outcome.describe_undone(self._run)]


def finish_fetching(background: BackgroundFetch, write: Write) -> None:
    """Wait for the pending fetches, unless Ctrl-C or SIGTERM skips them, and name the backups that are only on their hosts."""
    skipped = threading.Event()
    previous = {number: signal.getsignal(number) for number in signals.NUMBERS}
    for number in signals.NUMBERS:
        if number != signal.SIGHUP or previous[number] is not signal.SIG_IGN:
            signal.signal(number, lambda *_: skipped.set())
    try:
        if not signals.terminated.is_set() and not background.finish(QUIET_SECONDS) and not skipped.is_set():
            write(labelled("waiting", "Fetching the backups before the run ends. Press Ctrl-C to skip that."), "")
            while not (background.finish(0.1) or skipped.is_set()):
                continue
        background.close()
    finally:
        for number, handler in previous.items():
            signal.signal(number, handler)
    if left := background.unfetched():
        places = (f"{backup.host}:{backup.place}" for backup in left)
        write(
            labelled(
                "warning", "These backups are only on their hosts. A rerun fetches them, or a newer snapshot:", *places
            ),
            "",
        )
