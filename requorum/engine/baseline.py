"""The state of each host before the recovery, which `--abort` restores. Changes nothing.

It is known from the recovery marker and the backup on that host.
"""

from __future__ import annotations

import shlex

from requorum import invocation, operations
from requorum.diagnosis.addresses import readdressed_settings
from requorum.diagnosis.client_hosts import client_differences
from requorum.engine.client_host import ClientHost
from requorum.engine.cluster import EtcdMember
from requorum.engine.run import Run
from requorum.etcd.config.editable import checksums, foreign_edits
from requorum.etcd.config.model import EtcdConfig
from requorum.facts.client_host import ClientHostFacts
from requorum.facts.host import HostFacts, MissingFactError
from requorum.facts.manifest import SAVED_MANIFEST
from requorum.facts.marker import Baseline
from requorum.facts.restore import has_restored_data, stage_of
from requorum.operations.backup import BackupPaths, copy_of
from requorum.problems import Problem
from requorum.remote import RemoteError
from requorum.runtimes.static_pod import probe as pod_probe


class HostBaseline:
    """The original state of one etcd host."""

    def __init__(self, run: Run, name: str) -> None:
        self._member, self._client = EtcdMember(run, name), ClientHost(run, name)
        self._facts = self._member.surveyed
        self._recovery = self._facts.marker.recovery if self._facts.marker else ""
        self.backup = BackupPaths(run.inventory.backup.directory, self._recovery, None)
        """The backups of the recovery that is rolled back."""

    @property
    def original(self) -> Baseline:
        """The baseline in the host's marker. Raises MissingFactError if there is none."""
        if self._facts.marker is None or self._facts.marker.found is None:
            raise MissingFactError(self._facts.name, "a recovery marker that records the host's original state", "")
        return self._facts.marker.found

    @property
    def conf(self) -> EtcdConfig:
        """The original settings: the current ones if they are unchanged, otherwise the backup's. Raises RemoteError."""
        if not self.original.changed_files(self._facts.conf):
            return self._facts.conf
        return self._member.conf_in(self.backup.configuration)

    @property
    def should_have_data(self) -> bool:
        """Whether the host should have data after the abort.

        It should if it had data originally, or has gained some since: a disk was mounted, or its etcd created a new WAL.
        """
        is_replaced = self._facts.moved_aside or has_restored_data(self._facts)
        return self.original.data or (self._facts.has_data and not is_replaced)

    def problems(self) -> list[Problem]:
        """Return why the host cannot be rolled back without guessing or without overwriting other changes."""
        return [*self._check_wal(), *self._check_settings(), *self._client.external_edits(), *self._check_manifest()]

    def _check_wal(self) -> list[Problem]:
        originals = operations.etcd.replaced_wal_directory(self._facts)
        segments = self._member.wal_written_since(originals) if originals else []
        if not segments:
            return []
        summary = (
            f"etcd has written to the WAL since the recovery committed it: {', '.join(segments)}. "
            "That commit cannot be rolled back."
        )
        remedy = f"Finish the recovery: run `{invocation.command('recovery')}`."
        return [Problem("abort-wal-written", self._facts.name, summary, remedy)]

    def _check_settings(self) -> list[Problem]:
        conf, backup = self._facts.conf, self.backup.configuration
        changed = self.original.changed_files(conf)
        if not changed:
            return []
        copy = copy_of(changed[0], backup)
        try:
            damaged = self._member.damaged_files_in(backup)
            original = self.conf
        except RemoteError as error:
            return [self._unusable_backup(changed[0], f"Its backup {copy} cannot be read: {error.found}")]
        if (wrong := self.original.changed_files(original)) or damaged:
            path = (wrong or changed)[0]
            detail = "\n".join([f"Its backup {copy_of(path, backup)} is not the original either.", *damaged])
            return [self._unusable_backup(path, detail)]
        return [
            self._edited_externally(path, str(copy_of(path, backup)) if path in original.texts else "/dev/null")
            for path in foreign_edits(conf, original, changed, readdressed_settings(self._facts, original))
        ]

    def _check_manifest(self) -> list[Problem]:
        pod = self._facts.unit.pod
        if pod is None or pod.original is None or pod_probe.with_probe(self._facts) is not None:
            return []
        return [self._edited_externally(self._facts.unit.runtime.manifest, SAVED_MANIFEST)]

    def _unusable_backup(self, path: str, detail: str) -> Problem:
        summary = f"{path} has changed since the recovery began.\n{detail}"
        remedy = f"Restore the original content of {path} manually, then abort again."
        return Problem("abort-backup-unusable", self._facts.name, summary, remedy)

    def _edited_externally(self, path: str, original: str) -> Problem:
        summary = f"{path} contains edits that Requorum did not make."
        remedy = (
            "Compare it with the original:\n"
            f"diff {shlex.quote(original)} {shlex.quote(path)}\n"
            "Take those edits out and abort again. You can make them again afterwards."
        )
        return Problem("abort-file-edited", self._facts.name, summary, remedy)

    def differences(self) -> list[Problem]:
        """Read the host again, and return each way in which it differs from its original state."""
        now = self._member.read_facts("conf", "unit", "process", "machine", "issuing", "clients")
        original, current = self.original, checksums(now.conf)
        comparisons: list[tuple[str, str | bool, str | bool]] = [
            *(
                (f"The checksum of {path}", checksum or False, current.get(path, False))
                for path, checksum in original.checksums.items()
            ),
            ("The boot state of etcd", self._expected_boot_state(now), now.unit.file_state),
            ("A fence", self._expects_fence(now), now.unit.fenced),
            ("The flag --force-new-cluster", False, now.unit.forced),
            ("Member data", self.should_have_data, now.has_data),
            ("Data that was moved aside", False, now.moved_aside),
            ("The staging directory of the restore", False, stage_of(now) is not None),
            ("A manifest without its liveness probe", False, now.unit.probe_removed),
            *([("An etcd process", True, bool(now.processes))] if original.starts else []),
            ("A WAL committed by the recovery", False, self._is_wal_committed(now)),
            ("A directory of certificate requests", False, now.issuing.there),
        ]
        remedy = "Run the abort again. If the difference remains, correct it manually."
        problems = [
            Problem(
                "abort-incomplete", now.name, f"{subject} is {_state(actual)}. It should be {_state(expected)}.", remedy
            )
            for subject, expected, actual in comparisons
            if expected != actual
        ]
        return [*problems, *client_differences(self._facts, now)]

    def _expected_boot_state(self, now: HostFacts) -> str:
        """Return the original boot state, with two exceptions.

        A member that was started since keeps its current state. The fenced pod of a host without data stays disabled.
        """
        if self._facts.started_since:
            return self._facts.unit.file_state
        is_restored = self.original.starts or now.unit.pod is None or now.unit.runtime.runs_at_boot
        return self.original.enabled if is_restored else "disabled"

    def _expects_fence(self, now: HostFacts) -> bool:
        """Return whether the original fence should be there. It is not put back under a running member."""
        return self.original.fenced and (now.unit.fenced or now.fence_lifted)

    def _is_wal_committed(self, now: HostFacts) -> bool:
        """Return whether a replaced segment's original is still saved.

        A record without a saved original does not count: it commits only what the database contains anyway.
        """
        return bool(now.machine.saved_segment) or self._recovery in now.machine.ran_after_commit


def _state(value: str | bool) -> str:
    if isinstance(value, bool):
        return "present" if value else "absent"
    return value or "unknown"


def check_unmarked_survivor(run: Run) -> list[Problem]:
    """Return a problem if the survivor has no recovery marker but is not in its original state.

    Nothing is rolled back on a host without a marker. Peers that have lost their data must not start while the survivor
    does not respond to them, because they would bootstrap a new cluster. `HostBaseline` checks a survivor with a marker.
    """
    plan = run.rollback_plan
    facts = run.reached.get(plan.survivor)
    if facts is None or facts.marker is not None:
        return []
    member, findings = EtcdMember(run, facts.name), list[str]()
    backup = BackupPaths(run.inventory.backup.directory, plan.recovery, None).configuration
    has_backup = run.remotes[facts.name].run(f"[ -e {shlex.quote(str(backup))} ]", seconds=30).exit == 0
    if has_backup:  # without one, the recovery did not get as far as editing anything
        original = member.conf_in(backup)
        changed = [path for path, text in facts.conf.texts.items() if text != original.texts.get(path)]
        foreign = foreign_edits(facts.conf, original, changed, readdressed_settings(facts, original))
        for path in (path for path in changed if path not in foreign):
            findings.append(f"{path} still has the recovery's edits. The original is {copy_of(path, backup)}.")
    if facts.machine.saved_segment or plan.recovery in facts.machine.ran_after_commit:
        findings.append("Its WAL still has the commit record that the recovery appended.")
    if plan.restores_hosts and not member.listeners():
        findings.append("Its etcd is not listening for its peers, which the abort would start.")
    summary = "\n".join(["The survivor has no recovery marker, so it cannot be rolled back.", *findings])
    return [Problem("abort-survivor-unmarked", facts.name, summary, plan.missing_marker_advice)] if findings else []


class ClientBaselines:
    """The original state of the client-only hosts."""

    def __init__(self, run: Run) -> None:
        self._run = run

    def problems(self) -> list[Problem]:
        """Return the client settings that cannot be rolled back, because they have edits that Requorum did not make."""
        reached = [name for name, facts in self._run.client_hosts.items() if isinstance(facts, ClientHostFacts)]
        return [problem for name in reached for problem in ClientHost(self._run, name).external_edits()]

    def differences(self, client: ClientHost) -> list[Problem]:
        """Read a client-only host again, and return what differs from its original state or is left of the recovery."""
        return client_differences(client.surveyed, client.read_facts("clients"))
