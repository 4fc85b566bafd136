"""The object behind the `v2` fixture: the members' v2 stores and their backup. Changes nothing."""

from __future__ import annotations

import shlex
from concurrent.futures import ThreadPoolExecutor
from pathlib import PurePosixPath

from requorum.changes.v2 import AFTER, BACKUP, BEFORE, COPY, LIVE_COPY, UNREAD, UNUSABLE
from requorum.diagnosis.verdict import Verdict
from requorum.engine.cluster import Cluster, EtcdMember
from requorum.engine.roles import Role
from requorum.engine.run import Run
from requorum.engine.survey import UnexpectedOutputError
from requorum.engine.verify_backup import discard_advice
from requorum.engine.verify_survivor import (
    describe_missing_copy,
    difference_problems,
    find_in_last_copy,
    inspect_copy_advice,
    not_compared_note,
    retry_once,
)
from requorum.etcd.storage import v2_keys
from requorum.etcd.storage.v2_keys import READ2, V2Keys, diff_members, diff_values, diff_with_running, first_differences
from requorum.facts.shell import CTL
from requorum.facts.v2_api import CTL2, DENIED
from requorum.problems import Problem
from requorum.remote import RemoteError, temp_directory

_END = "requorum: end of"

_HAS_EVENT = r"""
has_event() {  # succeeds if etcd knows an event of this key after $since; prints where its history begins if that is later
  local output attempt cleared='has been cleared \[([0-9]+)/'
  for attempt in 1 2 3; do
    output=$(ctl2_within 3 watch --after-index "$since" "$1" 2>&1 > /dev/null) && return 0
    [[ $output =~ $cleared ]] || return 1
    since=$((BASH_REMATCH[1] + 50 * (attempt - 1)))  # under load the history moves on meanwhile
    echo "start=$since"
  done
  return 1
}
"""


class V2Store:
    """The cluster's v2 keys. If the survivor has the v2 API disabled, the comparisons find nothing."""

    def __init__(self, run: Run) -> None:
        self._run, self._cluster = run, Cluster(run)
        self.comparison_note = ""
        """Why `differing` compared nothing; otherwise empty."""

    def __repr__(self) -> str:
        return f"the v2 store of {self._cluster}"

    def backup_directory(self, etcd: EtcdMember) -> PurePosixPath:
        """Return the directory of the backup of a member's v2 store."""
        return self._cluster.backup.v2(etcd.surveyed)

    @property
    def is_enabled(self) -> bool:
        """Whether the survivor has the v2 API enabled."""
        return self._cluster.survivor.surveyed.enables_v2

    @property
    def is_quorum_lost(self) -> bool:
        """Whether quorum is lost. Keys are then read from the copied data, and from etcd only if it has had a leader."""
        return self._cluster.diagnosis.verdict is Verdict.LOST

    def notes(self) -> list[str]:
        """Return a note if the coming backup will lack the output of `etcdctl backup`."""
        facts = self._cluster.survivor.surveyed
        if facts.v2.supports_backup:
            return []
        return [f"etcdctl on {facts.name} has no `backup` command. The v2 keys are still listed and compared."]

    def advice(self, etcd: EtcdMember) -> str:
        """Return what to do if the copied data differs from what the member serves."""
        return (
            f"The member's disk and its memory differ. Do not restart it yet; its keys are saved in {AFTER}.\n"
            f"{discard_advice(self.backup_directory(etcd))}\n"
            "If the difference remains, restart etcd there, move the new copy aside in the same way, and rerun.\n"
            "The recovery then uses what is on the disk. Write the differing keys again afterwards."
        )

    def check_backup(self, etcd: EtcdMember) -> list[Problem]:
        """Return a problem if the copied data differs from what the member served."""
        lists = self._saved_lists(etcd, self.backup_directory(etcd))
        differences: list[str] = []
        if {LIVE_COPY, BEFORE, AFTER} <= lists.keys():
            differences = diff_with_running(lists[LIVE_COPY], lists[BEFORE], lists[AFTER])
        elif {COPY, AFTER} <= lists.keys():
            differences, _ = self._differences_since(lists[COPY], lists[AFTER], etcd)
        if not differences:
            return []
        summary = "\n".join(
            ["The copied v2 data differs from what the member serves:", *first_differences(differences)]
        )
        return [Problem("v2-backup-differs", etcd.name, summary, self.advice(etcd))]

    def skipped_parts(self, etcd: EtcdMember) -> list[str]:
        """Return a note for each part of the backup that is missing or wrong, with what to use instead."""
        place = self.backup_directory(etcd)
        instead = "The copy of the data directory" if self.is_quorum_lost else "The list of keys"
        notes = [f"A comparison of v2 keys was skipped: {reason}" for reason in self._reasons(etcd, place / UNREAD)]
        notes += [
            f"The output of `etcdctl backup` was discarded: {reason}"
            for reason in self._reasons(etcd, place / UNUSABLE)
        ]
        if wrong := self._errors_of_etcdctl(self._saved_lists(etcd, place)):
            notes.append(
                f"The output of `etcdctl backup` is wrong; do not restore {place}/data: {'; '.join(first_differences(wrong))}"
            )
        return [f"{line}. {instead} is the v2 backup." for line in notes]

    def describe_contents(self, etcd: EtcdMember) -> str:
        """Describe how many keys the backup contains."""
        lists = self._saved_lists(etcd, self.backup_directory(etcd))
        keys = lists.get(COPY) or lists.get(LIVE_COPY) or lists.get(AFTER)
        if keys is None:
            return "no list of keys; the v2 data is in the copy of the data directory"
        usable = BACKUP in lists and not self._errors_of_etcdctl(lists)
        return f"{len(keys.nodes)} keys and directories that do not expire{'' if usable else ', as a list only'}"

    @staticmethod
    def _errors_of_etcdctl(read: dict[str, V2Keys]) -> list[str]:
        """Return how the output of `etcdctl backup` differs from its input."""
        source = read.get(COPY) or read.get(LIVE_COPY)
        if BACKUP in read and source:
            return diff_values(read[BACKUP].values, source.values)
        if {BACKUP, BEFORE, AFTER} <= read.keys():  # a backup of the first release, made from the running member
            return diff_with_running(read[BACKUP], read[BEFORE], read[AFTER])
        return []

    def _reasons(self, etcd: EtcdMember, file: PurePosixPath) -> list[str]:
        """Return the content of a file of reasons as one line; nothing if there is no such file."""
        text = self._fetch_output(etcd, f"cat {shlex.quote(str(file))} 2>/dev/null || true").strip()
        return ["; ".join(text.splitlines())] if text else []

    def compare_with_backup(self, etcd: EtcdMember) -> tuple[list[Problem], str]:
        """Compare the survivor's v2 keys with its backup, ignoring keys that were written since.

        etcd remembers its last 1,000 v2 events. A key that is gone is a difference only if they cover the time since
        the copy, and only in the run that forced: a resumed run also finds what clients have deleted meanwhile.

        Returns:
            A problem if keys differ, and a note on what could not be compared (otherwise empty).
        """
        if not self.is_enabled:
            return [], ""
        copy = (
            str(self.backup_directory(etcd) / COPY)
            if self.is_quorum_lost
            else find_in_last_copy(self._cluster, "v2", COPY)
        )
        saved = self._saved_lists(etcd, PurePosixPath(copy).parent).get(COPY) if copy else None
        if saved is None and self.is_quorum_lost:
            if skipped := self._reasons(etcd, self.backup_directory(etcd) / UNREAD):
                return [], not_compared_note(skipped[0])
            summary = f"The list of v2 keys {copy} does not exist."
            return [Problem("survivor-differs-from-backup", etcd.name, summary, inspect_copy_advice())], ""
        if saved is None:
            return [], not_compared_note(describe_missing_copy(self._cluster, "v2 keys"))
        try:
            served = retry_once(lambda: self._read(etcd))
        except RemoteError as error:
            is_from_etcdctl = type(error) in (RemoteError, UnexpectedOutputError)
            if not is_from_etcdctl or not etcd.is_healthy():
                raise
            return [], not_compared_note(f"etcdctl could not list the survivor's v2 keys: {error.found}")
        if self.is_quorum_lost:
            differing, uncertain = self._differences_since(saved, served, etcd)
        else:
            differing = saved.regressions_in(served)
            uncertain, _ = self._unexplained(etcd, saved.missing_in(served), saved.newest)
        problems = difference_problems(etcd.name, copy, first_differences(differing))
        if not uncertain:
            return problems, ""
        return problems, (
            f"These v2 keys are in {copy} but no longer in etcd: {', '.join(first_differences(uncertain))}. "
            "If no client has deleted them since the forced start, inspect that backup."
        )

    def differing(self) -> list[str]:
        """Describe the v2 keys in which healthy members with the v2 API enabled differ from the survivor."""
        if not self.is_enabled:
            return []
        members = [self._cluster.member(name) for name in self._run.hosts(Role.FINAL_MEMBERS)]
        members = [member for member in members if member.surveyed.enables_v2]
        with ThreadPoolExecutor(max_workers=max(1, len(members))) as pool:
            healthy = [
                m for m, is_healthy in zip(members, pool.map(EtcdMember.is_healthy, members), strict=True) if is_healthy
            ]
            try:
                read = dict(zip([m.name for m in healthy], pool.map(self._read, healthy), strict=True))
            except RemoteError as error:
                # If only some members refuse, their v2 users differ.
                if DENIED not in error.found or not all(pool.map(self._is_denied, healthy)):
                    raise
                self.comparison_note = (
                    "The members' v2 keys were not compared: v2 authentication is enabled, "
                    "and etcd.auth has no credentials that the v2 API accepts."
                )
                return []
        if self._cluster.diagnosis.survivor not in read:
            return [f"{self._cluster.diagnosis.survivor} is not healthy"]
        expected = read[self._cluster.diagnosis.survivor]
        return [
            f"{name}: {line}" for name, keys in read.items() for line in first_differences(diff_members(expected, keys))
        ]

    def _is_denied(self, etcd: EtcdMember) -> bool:
        return DENIED in self._run.remotes[etcd.name].run(f"{CTL}{CTL2}ctl2 ls -r / > /dev/null", seconds=90).stderr

    def lists_that_differ(self) -> list[str]:
        """Describe how the member lists of the v2 and v3 APIs differed on each host in the survey."""
        return [
            f"{facts.name}: {line}"
            for facts in self._cluster.reached
            for line in facts.v2.differences(facts.api.members)
        ]

    def _differences_since(self, saved: V2Keys, served: V2Keys, etcd: EtcdMember) -> tuple[list[str], list[str]]:
        """Return the differences that no later write explains, and the missing keys that etcd's history cannot judge."""
        gone, history_start = self._unexplained(etcd, saved.missing_in(served), saved.newest)
        if history_start > saved.first:
            return saved.regressions_in(served), gone
        return saved.regressions_in(served) + [f"{path}: the key is missing" for path in gone], []

    def _unexplained(self, etcd: EtcdMember, paths: list[str], since: int) -> tuple[list[str], int]:
        """Return the keys for which the member knows no event after an index, and the index at which its history begins.

        The second is 0 if the history reaches back to `since`.
        """
        if not paths:
            return [], 0
        lines = [
            f"has_event {shlex.quote(path)} || {{ echo {number}; missing=$((missing + 1)); }}\n[ $missing -lt 5 ] || exit 0"
            for number, path in enumerate(paths)
        ]
        script = f"{CTL}{CTL2}missing=0 since={since}\n{_HAS_EVENT}" + "\n".join(lines)
        result = self._run.remotes[etcd.name].run(script, seconds=60 + len(paths))
        tokens = result.stdout.split()
        starts = [int(token.removeprefix("start=")) for token in tokens if token.startswith("start=")]
        return [paths[int(token)] for token in tokens if token.isdigit()], max(starts, default=0)

    def _read(self, etcd: EtcdMember) -> V2Keys:
        script = f"{CTL}{CTL2}{READ2}read2"
        return self._parse(etcd, self._fetch_output(etcd, script), "every key of its v2 store")

    def _saved_lists(self, etcd: EtcdMember, place: PurePosixPath) -> dict[str, V2Keys]:
        """Return the key lists in a backup directory, by file name; none if the directory does not exist."""
        directory = shlex.quote(str(place))
        script = f"""[ -d {directory} ] || exit 0; cd {directory} || exit
for name in {COPY} {LIVE_COPY} {BACKUP} {BEFORE} {AFTER}; do [ ! -f $name ] || {{ cat $name; echo "{_END} $name"; }}; done"""
        lists: dict[str, V2Keys] = {}
        lines: list[str] = []
        for line in self._fetch_output(etcd, script).split("\n"):
            if line.startswith(_END):
                lists[line.removeprefix(_END).strip()] = self._parse(
                    etcd, "\n".join(lines), f"a list of keys in {place}"
                )
                lines = []
            else:
                lines.append(line)
        return lists

    def _fetch_output(self, etcd: EtcdMember, script: str) -> str:
        with temp_directory() as directory:
            path = directory / "keys"
            self._run.remotes[etcd.name].fetch(script, path, seconds=600)
            return path.read_text(encoding="utf-8", errors="replace")

    @staticmethod
    def _parse(etcd: EtcdMember, text: str, expected: str) -> V2Keys:
        try:
            return v2_keys.parse(text)
        except ValueError as error:
            advice = f"{etcd.log_advice}\nThen rerun."
            raise UnexpectedOutputError(etcd.name, expected=expected, found=str(error), advice=advice) from None
