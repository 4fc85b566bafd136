"""A host as the recovery found it, by the mark and the backup that lie on it; reads only."""

from __future__ import annotations

import shlex
from pathlib import PurePosixPath

from requorum import operations
from requorum.engine.client_host import ClientHost
from requorum.engine.cluster import EtcdMember
from requorum.engine.run import Run
from requorum.etcd.config import env_file
from requorum.etcd.config.model import EtcdConfig
from requorum.facts.client_host import AnyFacts, ClientHostFacts
from requorum.facts.host import FactName, HostFacts, MissingFactError
from requorum.facts.marker import Baseline
from requorum.operations.backup import BackupPaths
from requorum.platforms.flannel import config
from requorum.platforms.flannel import facts as flannel_facts
from requorum.platforms.flannel import operations as flannel_operations
from requorum.platforms.openshift import config as master_config
from requorum.platforms.openshift import operations as openshift_operations
from requorum.platforms.openshift.facts import ORIGINAL
from requorum.platforms.openshift.fixture import Masters
from requorum.remote import RemoteError
from requorum.runtimes.static_pod import probe as pod_probe
from requorum.runtimes.static_pod.manifest import KEPT


class HostBaseline:
    """What `--abort` goes back to on one host."""

    def __init__(self, run: Run, name: str) -> None:
        self._masters = Masters(run)
        self._member, self._facts = EtcdMember(run, name), EtcdMember(run, name).surveyed
        recovery = self._facts.marker.recovery if self._facts.marker else ""
        self.place = BackupPaths(run.inventory.backup.directory, recovery, None)

    @property
    def found(self) -> Baseline:
        """What the mark says. Raises MissingFact where it says nothing."""
        if self._facts.marker is None or self._facts.marker.found is None:
            raise MissingFactError(self._facts.name, "a mark that says what the recovery found", "")
        return self._facts.marker.found

    @property
    def conf(self) -> EtcdConfig:
        """Its etcd.conf: the present one where nobody edited it, else the backup's. Raises RemoteError."""
        if self._facts.conf.sha256 == self.found.conf:
            return self._facts.conf
        return self._member.conf_in(self.place.configuration)

    @property
    def data(self) -> bool:
        """Whether a log is to be there: as it was found, or since: a disk was mounted, or an emptied host's etcd has made one."""
        return self.found.data or (self._facts.has_data and not self._facts.moved_aside)

    def problems(self) -> list[str]:
        """Why something would have to be guessed, or cannot be put back; empty where all can."""
        return [
            *self._log_problems(),
            *self._conf_problems(),
            *_edited_since(self._facts, self._masters),
            *self._manifest_problems(),
        ]

    def _manifest_problems(self) -> list[str]:
        pod, at = self._facts.unit.pod, self._facts.unit.runtime.manifest
        if pod is None or pod.kept is None or pod_probe.with_probe(self._facts) is not None:
            return []
        return [f"{at} is not what the recovery made of it: somebody else has edited it (as found: {KEPT})"]

    def _log_problems(self) -> list[str]:
        kept = operations.etcd.replaced_wal_directory(self._facts)
        written = self._member.log_written_since(kept) if kept else []
        return [
            f"etcd has written to its log since step 41 ({name}): what that step committed cannot be taken back"
            for name in written
        ]

    def _conf_problems(self) -> list[str]:
        if self._facts.conf.sha256 == self.found.conf:
            return []
        copy = self.place.configuration / PurePosixPath(env_file.PATH).name
        differs = f"{env_file.PATH} is not what the recovery found, and"
        try:
            damaged = self._member.damaged_files_in(self.place.configuration)
            kept = self.conf
        except RemoteError as error:
            return [f"{differs} its backup {copy} cannot be read: {error.found}"]
        if damaged or kept.sha256 != self.found.conf:
            return [f"{differs} its backup {copy} is not what was found either: {', '.join(damaged) or 'it differs'}"]
        if operations.etcd.has_only_our_edits(self._facts.conf, kept):
            return []
        return [f"{differs} not what the recovery made of it either: somebody else has edited it (backup: {copy})"]

    def differences(self) -> list[str]:
        """What on the host is not as it was found; empty where all is."""
        nouns = _nouns_of_clients(self._facts)
        now, was = self._member.read_facts("conf", "unit", "process", "machine", "issuing", *nouns), self.found
        pairs = [
            (env_file.PATH, was.conf, now.conf.sha256),
            ("etcd at boot", self._at_boot(now), now.unit.file_state),
            ("a fence", self._fence_is_to_be(now), now.unit.fenced),
            ("a force on the start path", False, now.unit.forced),
            ("data of a member", self.data, now.has_data),
            ("data that was moved aside", False, now.moved_aside),
        ]
        pairs.append(("a manifest without its liveness probe", False, now.unit.probe_removed))
        if was.starts:
            pairs.append(("a process of etcd", True, bool(now.processes)))
        pairs.append(("a log that a recovery has committed", False, self._log_is_committed(now)))
        pairs.append(("certificates that were made for it", False, now.issuing.there))
        differ = [f"{what}: found {before}, now {after}" for what, before, after in pairs if before != after]
        return [*differ, *_clients_differ(self._facts, now)]

    def _at_boot(self, now: HostFacts) -> str:
        """As it was found; but the pod of a host whose data was gone, once fenced, is left where nobody runs it.

        A member that was started since stays as whoever did that has left it.
        """
        if self._facts.started_since:
            return self._facts.unit.file_state
        as_found = self.found.starts or now.unit.pod is None or now.unit.runtime.runs_at_boot
        return self.found.enabled if as_found else "disabled"

    def _fence_is_to_be(self, now: HostFacts) -> bool:
        """As it was found; one that was lifted stays so beside a member that lives (see `lower_fence`)."""
        return self.found.fenced and (now.unit.fenced or now.fence_lifted)

    def _log_is_committed(self, now: HostFacts) -> bool:
        """Where its original was kept; a record that was appended before says what the database holds anyway."""
        recovery = self._facts.marker.recovery if self._facts.marker else ""
        return bool(now.machine.kept_log) or recovery in now.machine.ran_logs


def check_unmarked_survivor(run: Run) -> list[str]:
    """What a recovery has left on its survivor, where that bears no mark (any more); empty where nothing, or where it does.

    With its mark it is looked at in step 91. Without it nothing is put back there, and peers whose data is gone must not
    come up beside a survivor that does not answer them: they would found a cluster of their own.
    """
    rollback_plan, facts = run.rollback_plan, run.reached.get(run.rollback_plan.survivor)
    if facts is None or facts.marker is not None:
        return []
    member, found = EtcdMember(run, facts.name), list[str]()
    copy = BackupPaths(run.inventory.backup.directory, rollback_plan.recovery, None).configuration
    backed_up = run.remotes[facts.name].run(f"[ -e {shlex.quote(str(copy))} ]", seconds=30).exit == 0
    if backed_up:  # else the recovery has not come to edit anything there
        kept = member.conf_in(copy)
        if kept.sha256 != facts.conf.sha256 and operations.etcd.has_only_our_edits(facts.conf, kept):
            found.append(f"{env_file.PATH} is as the recovery left it (as found: {copy}/etcd.conf)")
    if facts.machine.kept_log or rollback_plan.recovery in facts.machine.ran_logs:
        found.append("its log is as the recovery left it (step 41)")
    if rollback_plan.lifts and not member.listeners():
        found.append("its etcd does not answer its peers, which are to start again")
    return [f"{facts.name}, the survivor, bears no mark, and {one}" for one in found]


class ClientBaselines:
    """What `--abort` goes back to beside the cluster."""

    def __init__(self, run: Run) -> None:
        self._run, self._masters = run, Masters(run)

    def problems(self) -> list[str]:
        """What cannot be put back there, since somebody else has edited it; empty where all can."""
        reached = (facts for facts in self._run.beside.values() if isinstance(facts, ClientHostFacts))
        return [f"{facts.name}: {problem}" for facts in reached for problem in _edited_since(facts, self._masters)]

    def differences(self, client: ClientHost) -> list[str]:
        """What on a host beside the cluster is not as it was found, or noted down and still there; empty where nothing is."""
        nouns = _nouns_of_clients(client.surveyed)
        return _clients_differ(client.surveyed, client.read_facts(*nouns)) if nouns else []


def _nouns_of_clients(facts: AnyFacts) -> list[FactName]:
    """What there is here to read of."""
    nouns: list[FactName] = ["master"] if facts.master else []
    return [*nouns, "flannel"] if facts.flannel else nouns


def _clients_differ(was: AnyFacts, now: AnyFacts) -> list[str]:
    """What names members to a master or to Flannel, and is not as a recovery found it, or is still noted down; `was`: before
    anything was put back.
    """
    lines = []
    if now.master is not None:
        found = was.master.found if was.master else None
        lines += ["how master-config.yaml was found, noted down"] if now.master.found else []
        lines += (
            [f"{master_config.PATH} is not as it was found"] if found and found.text != now.master.config.text else []
        )
        lines += [f"a restart of the {one}" for one in now.master.pending_restarts]
    if now.flannel is not None:
        was_flannel = was.flannel.found if was.flannel else None
        changed = was_flannel is not None and was_flannel.text != now.flannel.config.text
        lines += ["how Flannel's configuration was found, noted down"] if now.flannel.found else []
        lines += [f"{config.PATH} is not as it was found"] if changed else []
        lines += ["a restart of flanneld"] if now.flannel.pending_restarts else []
    return lines


def _edited_since(facts: AnyFacts, masters: Masters) -> list[str]:
    found = []
    if openshift_operations.was_edited_externally(facts, masters.urls, masters.places):
        found.append((master_config.PATH, ORIGINAL))
    if flannel_operations.was_edited_externally(facts, masters.urls, masters.places):
        found.append((config.PATH, flannel_facts.ORIGINAL))
    return [
        f"{path} is not what the recovery made of it: somebody else has edited it (as found: {kept}); note down that edit, "
        f"`cp -a {kept} {path}`, abort again, and make it afterwards"
        for path, kept in found
    ]
