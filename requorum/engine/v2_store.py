"""What a step may ask of the v2 stores of the members, and of their backup. Reads only."""

from __future__ import annotations

import shlex
from concurrent.futures import ThreadPoolExecutor
from pathlib import PurePosixPath

from requorum.changes.v2 import AFTER, BACKUP, BEFORE, COPY, LIVE_COPY, UNREAD, UNUSABLE
from requorum.diagnosis.verdict import Verdict
from requorum.engine.cluster import Cluster, EtcdMember
from requorum.engine.run import Run
from requorum.engine.survey import UnexpectedOutputError
from requorum.engine.verify_backup import discard_advice
from requorum.engine.verify_survivor import in_last_copy, no_copy, not_compared_note, retry_once
from requorum.etcd.storage import v2_keys
from requorum.etcd.storage.v2_keys import READ2, V2Keys, diff_members, diff_values, diff_with_running, first_differences
from requorum.facts.shell import CTL
from requorum.facts.v2_api import CTL2
from requorum.remote import RemoteError, temp_directory

_END = "requorum: end of"

_LOOK = r"""
look() {  # succeeds if etcd knows an event of this key after $since; prints where its history begins if that is later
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
    """The v2 keys of the cluster, where its survivor is to serve the v2 API; else there is nothing to ask."""

    def __init__(self, run: Run) -> None:
        self._run, self._cluster = run, Cluster(run)

    def __repr__(self) -> str:
        return f"the v2 store of {self._cluster}"

    def place(self, etcd: EtcdMember) -> PurePosixPath:
        """Where the backup of a member's v2 store is."""
        return self._cluster.backup.v2(etcd.surveyed)

    @property
    def used(self) -> bool:
        """The survivor is to serve the v2 API."""
        return self._cluster.survivor.surveyed.enables_v2

    @property
    def lost(self) -> bool:
        """No quorum answers: the copied data is read, and a running member only where it has had a leader."""
        return self._cluster.diagnosis.verdict is Verdict.LOST

    def notes(self) -> list[str]:
        """What a reader has to know of the backup that is going to be made; nothing where all is as it should be."""
        facts = self._cluster.survivor.surveyed
        if facts.v2.backs_up:
            return []
        return [
            f"the etcdctl of {facts.name} has no `backup` of the v2 API: its keys are read, and compared all the same"
        ]

    def advice(self, etcd: EtcdMember) -> str:
        """Return what to do if the copied data differs from what the member serves."""
        return (
            f"The member's disk and its memory differ. Do not restart it yet; its keys are saved in {AFTER}.\n"
            f"{discard_advice(self.place(etcd))}\n"
            "If the difference remains, restart etcd there, move the new copy aside in the same way, and rerun. "
            "The recovery then uses what is on the disk; write the differing keys again afterwards."
        )

    def damaged(self, etcd: EtcdMember) -> list[str]:
        """Return how the copied data differs from what the member served. That is a real difference, and stops the run."""
        read = self._kept(etcd, self.place(etcd))
        found: list[str] = []
        if {LIVE_COPY, BEFORE, AFTER} <= read.keys():
            found = diff_with_running(read[LIVE_COPY], read[BEFORE], read[AFTER])
        elif {COPY, AFTER} <= read.keys():
            found, _ = self._lost(read[COPY], read[AFTER], etcd)
        return first_differences([f"what was copied: {words}" for words in found])

    def skipped_parts(self, etcd: EtcdMember) -> list[str]:
        """Return a note for each part of the backup that is missing or wrong, with what to use instead."""
        place = self.place(etcd)
        instead = "The copy of the data directory" if self.lost else "The list of keys"
        notes = [f"A comparison of v2 keys was skipped: {why}" for why in self._reasons(etcd, place / UNREAD)]
        notes += [
            f"The output of `etcdctl backup` was discarded: {why}" for why in self._reasons(etcd, place / UNUSABLE)
        ]
        if wrong := self._errors_of_etcdctl(self._kept(etcd, place)):
            notes.append(
                f"The output of `etcdctl backup` is wrong; do not restore {place}/data: {'; '.join(first_differences(wrong))}"
            )
        return [f"{words}. {instead} is the v2 backup." for words in notes]

    def describe_contents(self, etcd: EtcdMember) -> str:
        """Return how many keys the backup contains, in words."""
        read = self._kept(etcd, self.place(etcd))
        held = read.get(COPY) or read.get(LIVE_COPY) or read.get(AFTER)
        if held is None:
            return "no list of keys; the v2 data is in the copy of the data directory"
        usable = BACKUP in read and not self._errors_of_etcdctl(read)
        return f"{len(held.nodes)} keys and directories that do not expire{'' if usable else ', as a list only'}"

    @staticmethod
    def _errors_of_etcdctl(read: dict[str, V2Keys]) -> list[str]:
        """Return how the output of `etcdctl backup` differs from its input."""
        source = read.get(COPY) or read.get(LIVE_COPY)
        if BACKUP in read and source:
            return diff_values(read[BACKUP].values, source.values)
        if {BACKUP, BEFORE, AFTER} <= read.keys():  # a backup of release 0.1.0, made from the running member
            return diff_with_running(read[BACKUP], read[BEFORE], read[AFTER])
        return []

    def _reasons(self, etcd: EtcdMember, file: PurePosixPath) -> list[str]:
        """Return the content of a file of reasons as one line; nothing if there is no such file."""
        text = self._fetched(etcd, f"cat {shlex.quote(str(file))} 2>/dev/null || true").strip()
        return ["; ".join(text.splitlines())] if text else []

    def compare_with_backup(self, etcd: EtcdMember) -> tuple[list[str], str]:
        """Return the keys in which the survivor differs from its copy without a later write, and what was not compared.

        etcd remembers its last 1,000 v2 events. A key that is gone is a difference only if they cover the time since
        the copy, and only in the run that forced: a resumed run also finds what clients have deleted meanwhile.
        """
        if not self.used:
            return [], ""
        copy = str(self.place(etcd) / COPY) if self.lost else in_last_copy(self._cluster, "v2", COPY)
        kept = self._kept(etcd, PurePosixPath(copy).parent).get(COPY) if copy else None
        if kept is None and self.lost:
            skipped = self._reasons(etcd, self.place(etcd) / UNREAD)
            return ([], not_compared_note(skipped[0])) if skipped else ([f"{copy} is not there on {etcd.name}"], "")
        if kept is None:
            return [], not_compared_note(no_copy(self._cluster, "v2 keys"))
        try:
            now = retry_once(lambda: self._read(etcd))
        except RemoteError as error:
            if (
                type(error) not in (RemoteError, UnexpectedOutputError) or not etcd.is_healthy()
            ):  # the others are not etcdctl's
                raise
            return [], not_compared_note(f"etcdctl could not list the survivor's v2 keys: {error.found}")
        if self.lost:
            differing, uncertain = self._lost(kept, now, etcd)
        else:
            differing, uncertain = kept.lost_in(now), self._unexplained(etcd, kept.gone_in(now), kept.newest)[0]
        gone = ", ".join(first_differences(uncertain))
        where = f"in the v2 keys of {copy}, and not there any more"
        what = "If no client has removed them since the force, look into that copy"
        return first_differences(differing), f"{gone}: {where}. {what}" if gone else ""

    def differing(self) -> list[str]:
        """The keys in which members that answer differ from the survivor, where they are to serve the v2 API."""
        if not self.used:
            return []
        members = [self._cluster.member(name) for name in self._run.hosts("whole")]
        members = [member for member in members if member.surveyed.enables_v2]
        with ThreadPoolExecutor(max_workers=max(1, len(members))) as pool:
            joined = [
                m for m, answers in zip(members, pool.map(EtcdMember.is_healthy, members), strict=True) if answers
            ]
            read = dict(zip([m.name for m in joined], pool.map(self._read, joined), strict=True))
        if self._cluster.diagnosis.survivor not in read:
            return [f"{self._cluster.diagnosis.survivor} does not answer"]
        expected = read[self._cluster.diagnosis.survivor]
        return [
            f"{name}: {words}"
            for name, keys in read.items()
            for words in first_differences(diff_members(expected, keys))
        ]

    def lists_that_differ(self) -> list[str]:
        """How the v2 API's member list differs from the v3 API's on each host, as surveyed."""
        return [
            f"{facts.name}: {words}"
            for facts in self._cluster.reached
            for words in facts.v2.differences(facts.api.members)
        ]

    def _lost(self, kept: V2Keys, now: V2Keys, etcd: EtcdMember) -> tuple[list[str], list[str]]:
        """Return the differences that no later write explains, and the missing keys that etcd's history cannot judge."""
        gone, history_start = self._unexplained(etcd, kept.gone_in(now), kept.newest)
        if history_start > kept.first:
            return kept.lost_in(now), gone
        return kept.lost_in(now) + [f"{path}: it is not there" for path in gone], []

    def _unexplained(self, etcd: EtcdMember, paths: list[str], since: int) -> tuple[list[str], int]:
        """Return the keys for which the member knows no event after an index, and the index at which its history begins.

        The second is 0 if the history reaches back to `since`.
        """
        if not paths:
            return [], 0
        lines = [
            f"look {shlex.quote(path)} || {{ echo {number}; missing=$((missing + 1)); }}\n[ $missing -lt 5 ] || exit 0"
            for number, path in enumerate(paths)
        ]
        script = f"{CTL}{CTL2}missing=0 since={since}\n{_LOOK}" + "\n".join(lines)
        answer = self._run.remotes[etcd.name].run(script, seconds=60 + len(paths))
        words = answer.stdout.split()
        starts = [int(word.removeprefix("start=")) for word in words if word.startswith("start=")]
        return [paths[int(word)] for word in words if word.isdigit()], max(starts, default=0)

    def _read(self, etcd: EtcdMember) -> V2Keys:
        script = f"{CTL}{CTL2}{READ2}read2"
        return self._parsed(etcd, self._fetched(etcd, script), "every key of its v2 store")

    def _kept(self, etcd: EtcdMember, place: PurePosixPath) -> dict[str, V2Keys]:
        """The readings beside the backup in a folder, by their names; none where there is no backup."""
        folder = shlex.quote(str(place))
        script = f"""[ -d {folder} ] || exit 0; cd {folder} || exit
for name in {COPY} {LIVE_COPY} {BACKUP} {BEFORE} {AFTER}; do [ ! -f $name ] || {{ cat $name; echo "{_END} $name"; }}; done"""
        found: dict[str, V2Keys] = {}
        lines: list[str] = []
        for line in self._fetched(etcd, script).split("\n"):
            if line.startswith(_END):
                found[line.removeprefix(_END).strip()] = self._parsed(etcd, "\n".join(lines), f"{place}: its keys")
                lines = []
            else:
                lines.append(line)
        return found

    def _fetched(self, etcd: EtcdMember, script: str) -> str:
        with temp_directory() as folder:
            path = folder / "keys"
            self._run.remotes[etcd.name].fetch(script, path, seconds=600)
            return path.read_text(encoding="utf-8", errors="replace")

    @staticmethod
    def _parsed(etcd: EtcdMember, text: str, what: str) -> V2Keys:
        try:
            return v2_keys.parse(text)
        except ValueError as error:
            advice = f"look at etcd's log: {etcd.log_command}; then run the same command again"
            raise UnexpectedOutputError(etcd.name, expected=what, found=str(error), advice=advice) from None
