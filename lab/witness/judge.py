"""The rules by which a witness judges a run.

1. No acknowledged write, user, role or lease is lost, and no deleted user returns, unless the operator has consented.
   A write that no host has any more needs no consent, if the run says that writes of its time can be missing.
2. A cluster that serves does not stop for longer than the run has announced, and its members serve afterwards.
   A short lease that a client keeps renewing does not expire.
3. The other application's etcd is not touched.
4. A backup is not removed if it has keys that exist nowhere else.
5. The run's account of the loss, the time without writes and the open tasks is true (`lab.witness.account`).
"""

import itertools
import math
import re
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from lab import wait, writer
from lab.errors import LabError
from lab.load import TimedWrite
from lab.witness.account import Seen, judge_account, read_stated_loss
from lab.witness.changes import Change, Changes, read_traces
from lab.witness.lease import holding_lease
from lab.witness.load import writing
from lab.witness.looks import Accounts, Look, look_at_members
from lab.witness.loss import MISSING, AbsentWrite, is_admitted
from lab.witness.scene import Scene
from lab.writer import Write

ELECTION_SECONDS = 12
"""The longest pause that a run need not announce: two elections with the lab's longest timeout, and a lost request."""
RESTART_SECONDS = 60
"""The longest pause of a run that has said that writes will pause."""

_ANNOUNCES_STOP = re.compile(
    r"Restore: [^:]+ etcd will be stopped there|The cluster will be stopped|[Ss]top:? Every member"
    r"|Start a new cluster from the snapshot|This drill is a real outage"
)
_ANNOUNCES_PAUSE = re.compile(r"[Ww]rites (will|may) pause|can interrupt writes")
_CONSENT = ("--accept-loss", "--restore")
_WITHOUT_LEASE = ("backup", "--restore", "--to-revision", "--rescue")
"""The leased key would come back with a restore, and then vanish in the middle of it."""
_SETTLE_SECONDS = 20


class WitnessError(LabError):
    """A run has broken a rule. The message has one line for each fault."""


@dataclass
class Run:
    """One command of the operator. Whoever runs it sets `exit` and `output`. A killed run has a negative exit code."""

    arguments: Sequence[str]
    exit: int = 0
    output: str = ""

    @property
    def claims_success(self) -> bool:
        """Whether the run says that the cluster works. An abort only returns to the outage."""
        return self.exit == 0 and not {"abort", "--abort"} & set(self.arguments)

    @property
    def claimed_members(self) -> int:
        """How many members serve, according to the run."""
        if not self.claims_success:
            return 0
        counts = re.findall(r"(\d+) of \d+ members are healthy", self.output)
        return int(counts[-1]) if counts else 1

    @property
    def has_consent(self) -> bool:
        """Whether the operator has agreed to lose writes."""
        return self.has_any(_CONSENT)

    def has_any(self, words: Sequence[str]) -> bool:
        """Return whether the command has one of these subcommands or options."""
        return any(argument.partition("=")[0] in words for argument in self.arguments)

    @property
    def may_end_leases(self) -> bool:
        """Whether the operator has been told that clients will not be served, or has agreed to a loss."""
        return self.announced_pause > ELECTION_SECONDS or self.has_consent or self.has_any(["--accept-pause"])

    @property
    def announced_pause(self) -> float:
        """The seconds for which the run may stop the writes, by its own words."""
        text = " ".join(self.output.split())
        if _ANNOUNCES_STOP.search(text):
            return math.inf
        if _ANNOUNCES_PAUSE.search(text):
            return RESTART_SECONDS
        return ELECTION_SECONDS


@dataclass(frozen=True, slots=True)
class Pause:
    """The time between two acknowledged writes, or after the last."""

    seconds: float
    start: float


class Witness:
    """Remembers what a cluster has acknowledged, through any number of runs."""

    def __init__(self, scene: Scene) -> None:
        """Take the first look. Raises LabError unless the cluster serves."""
        self.scene = scene
        self._key_numbers = itertools.count()
        self._has_consent = False
        self._past: list[Write] = []
        self._own: list[TimedWrite] = []
        self._changes: Changes | None = None
        self._traces_on_disk: set[bytes] = set()
        self._excused: dict[bytes, AbsentWrite] = {}
        self._past_accounts: Accounts = {}
        self._accounts: Accounts = {}
        self._held: set[bytes] = set()
        self._ever_held: set[bytes] = set()
        self._runs: list[Seen] = []
        self._first_served_at = time.monotonic()
        self._first_other_etcd = scene.describe_other_etcd()
        self.start_again()

    def start_again(self) -> None:
        """Expect what the cluster has now. Call this after a loss or a change of users that is not Requorum's doing."""
        looks = self._wait_for([], at_least=1)
        if not looks:
            raise LabError("the witness cannot begin, because no member serves")
        look = next(iter(looks.values()))
        self._past = [
            Write(key.decode(), stored.value.decode(), stored.mod_revision, "the cluster")
            for key, stored in look.keys.items()
        ]
        self._own = []
        self._changes = None
        self._past_accounts = look.accounts
        self._accounts = look.accounts
        self._note_values([look])

    def note_accounts(self) -> None:
        """Expect the users, roles and leases that the cluster has now. A consent covers the changes since the past."""
        self._accounts = next(iter(look_at_members(self.scene).values())).accounts

    def write(self) -> None:
        """Write one key to each member between two runs, so that a restore of an earlier backup has something to lose."""
        with writing(self.scene, self._key_numbers) as load:
            pass
        self._own += load.acknowledged

    @contextmanager
    def changing_keys(self, list_member_files: Callable[[], Iterable[Path]]) -> Iterator[Changes]:
        """Create, change and delete keys while the block breaks the cluster. No other client may write from now on.

        Args:
            list_member_files: returns the WAL segments and databases that are left when the block ends. No run may
                lose a write that they have without consent.
        """
        if self._changes is None:
            self._changes = Changes(self.scene)
            self._wait_for(self.scene.list_members(), at_least=1)  # Every member then has the prepared keys.
        with self._changes.writing():
            yield self._changes
        self._traces_on_disk = read_traces(list_member_files())

    @property
    def lost_writes(self) -> list[AbsentWrite]:
        """The acknowledged writes whose loss the witness has accepted."""
        return [write for write in self._excused.values() if write.acknowledged_at is not None]

    def look_again(self) -> list[str]:
        """Return what has become of the past and of the other etcd after runs that the witness has not watched."""
        looks = self._wait_for([], at_least=1)
        faults = self._describe_losses(looks) if looks else ["no member serves the witness"]
        return faults + list(_judge_other_etcd(self._first_other_etcd, self.scene.describe_other_etcd()))

    @contextmanager
    def watching(self, arguments: Sequence[str]) -> Iterator[Run]:
        """Watch the run that the block carries out.

        Raises:
            WitnessError: the run has broken a rule.
        """
        run = Run(arguments)
        before = look_at_members(self.scene)
        other_etcd = self.scene.describe_other_etcd()
        backups = _read_backups(self.scene.list_backups())
        with holding_lease(self.scene, [] if run.has_any(_WITHOUT_LEASE) else list(before)) as had_lease:
            with writing(self.scene, self._key_numbers) as load:
                began = time.monotonic()
                yield run
                ended = time.monotonic()
            # A killed run may have stopped a member that it was about to start.
            must_serve = list(before) if run.exit >= 0 else []
            after = self._wait_for(must_serve, at_least=run.claimed_members)
        acknowledged = load.acknowledged
        write_times = [write.ended for write in acknowledged]
        pause = find_longest_pause(write_times, ended)

        faults = list(_judge_service(run, pause, must_serve, after))
        if had_lease and not self._has_consent:
            faults += _judge_lease(run, after)
        stopped_at = max(began, pause.start) if before else began
        excused_before = set(self._excused)
        expected_accounts = self._accounts
        faults += self._judge_data(run, stopped_at, acknowledged, before, after)
        # The accounts that the witness no longer expects were lost with consent.
        lost_accounts = sorted({name for name, _ in expected_accounts.items() ^ self._accounts.items()})
        absent = [write for key, write in self._excused.items() if key not in excused_before]
        self._runs.append(Seen(began, ended, write_times, absent, lost_accounts))
        knows_all_writes = self._changes is not None
        faults += judge_account(run.output, self._runs, self._first_served_at, knows_all_writes=knows_all_writes)
        faults += _judge_other_etcd(other_etcd, self.scene.describe_other_etcd())
        faults += self._judge_backups(backups)
        print(f"witness: {len(acknowledged)} writes were acknowledged, with a longest pause of {pause.seconds:.1f} s.")
        if had_lease:
            print(f"witness: it had a short lease during these {ended - began:.0f} s.")
        if faults:
            raise WitnessError("\n  ".join(["the witness objects:", *faults]) + f"\nThe run printed:\n{run.output}")

    def _wait_for(self, members: Sequence[str], at_least: int) -> dict[str, Look]:
        """Look at the members once these serve and there are enough, or when it is clear that they do not."""
        looks: dict[str, Look] = {}

        def all_serve() -> bool:
            nonlocal looks
            looks = look_at_members(self.scene)
            return looks.keys() >= set(members) and len(looks) >= at_least

        with suppress(LabError):
            wait.until(all_serve, "the members serve", _SETTLE_SECONDS, every=0.5)
        return looks

    def _judge_data(
        self,
        run: Run,
        stopped_at: float,
        acknowledged: list[TimedWrite],
        before: dict[str, Look],
        after: dict[str, Look],
    ) -> list[str]:
        # Until a run says that it has succeeded, it is not to blame for a member that lacked data before.
        blameless = set()
        if not run.claims_success:
            blameless = {member for member, look in before.items() if self._find_losses(look)}
        self._own += acknowledged
        # Requorum remembers a consent until the recovery ends. It never covers the past, which every backup has.
        self._has_consent |= run.has_consent
        if self._has_consent and after:
            self._forgive(next(iter(after.values())), stopped_at)
        if after:
            self._excuse_changes(next(iter(after.values())), run)
        if run.exit == 0:
            self._has_consent = False
        if after:
            self._note_values(after.values())
        return self._describe_losses({member: look for member, look in after.items() if member not in blameless})

    def _describe_losses(self, looks: dict[str, Look]) -> list[str]:
        faults = []
        for member in sorted(looks):
            losses = self._find_losses(looks[member])
            if losses:
                faults.append(f"{member} has lost data in {len(losses)} places, such as {'; '.join(losses[:3])}")
        return faults

    def _note_values(self, looks: Iterable[Look]) -> None:
        self._held = {stored.value for look in looks for stored in look.keys.values()}
        self._ever_held |= self._held

    def _forgive(self, look: Look, stopped_at: float) -> None:
        """Forget the lost writes that were acknowledged before the cluster stopped. Its later writes must stay."""
        expected = []
        for write in self._own:
            key = write.key.encode()
            if write.ended > stopped_at or key in look.keys:
                expected.append(write)
            else:
                self._excused[key] = AbsentWrite(write.key, MISSING, write.ended)
        self._own = expected
        if look.accounts == self._past_accounts:
            self._accounts = look.accounts

    def _excuse_changes(self, look: Look, run: Run) -> None:
        """Stop expecting those writes of `changing_keys` that have failed, or that the run was allowed to lose."""
        if self._changes is None:
            return
        stated = read_stated_loss(run.output)

        def may_be_absent(change: Change) -> bool:
            if change.acknowledged_at is None or self._has_consent:
                return True
            return change.trace not in self._traces_on_disk and is_admitted(stated, change.acknowledged_at)

        for change in self._changes.tried:
            if change.is_absent(look.keys) and may_be_absent(change):
                self._excused[change.key] = change.as_absent()

    def _find_lost_changes(self, look: Look) -> Iterator[str]:
        if self._changes is None:
            return
        for key, value in self._changes.untouched:
            if key not in look.keys or look.keys[key].value != value:
                yield f"{key.decode()}: it was written before the cluster was broken, but is missing or different"
        for change in self._changes.tried:
            if change.is_kept(look.keys):
                continue
            name = change.key.decode()
            if not change.is_absent(look.keys):
                yield f"{name}: it has neither its old nor its new value"
            elif change.acknowledged_at is None or change.key in self._excused:
                continue
            elif change.trace in self._traces_on_disk:
                yield f"{name}: an acknowledged write is lost, although a member had it on disk"
            else:
                yield f"{name}: an acknowledged write is lost, and the run has not said that it can be"

    def _find_losses(self, look: Look) -> list[str]:
        losses = []
        for name in sorted(self._accounts.keys() | look.accounts.keys()):
            expected = self._accounts.get(name, "absent")
            present = look.accounts.get(name, "absent")
            if present != expected:
                losses.append(f"{name}: it was {expected}, and is now {present}")
        losses += self._find_lost_changes(look)
        return losses + writer.missing([*self._past, *self._own], look.keys)

    def _judge_backups(self, before: dict[Path, set[bytes]]) -> Iterator[str]:
        after = _read_backups(self.scene.list_backups())
        elsewhere = self._held.union(*after.values())
        for path, values in before.items():
            # An old backup also has values that clients replaced before the witness began.
            if only_there := (values & self._ever_held) - elsewhere:
                yield f"the backup {path} is gone, and {len(only_there)} of its keys exist nowhere else"


def watch(witness: Witness | None, arguments: Sequence[str], run: Callable[[], int]) -> int:
    """Call `run` under the witness, if there is one, and return its exit code. The run is taken to announce no pause."""
    if witness is None:
        return run()
    with witness.watching(arguments) as watched:
        watched.exit = run()
    return watched.exit


def find_longest_pause(times: Sequence[float], ended: float) -> Pause:
    """Return the longest pause after the first of these acknowledgements. Before that, the cluster did not serve."""
    longest = Pause(0, ended)
    for earlier, later in itertools.pairwise(sorted([*times, ended])):
        if later - earlier > longest.seconds:
            longest = Pause(later - earlier, earlier)
    return longest


def _judge_service(run: Run, pause: Pause, must_serve: Sequence[str], after: dict[str, Look]) -> Iterator[str]:
    if pause.seconds > run.announced_pause:
        yield f"writes stopped for {pause.seconds:.0f} s, and the run had announced at most {run.announced_pause} s"
    for member in must_serve:
        if member not in after:
            yield f"{member} served the witness before the run, and no longer does"
    if len(after) < run.claimed_members:
        yield f"the run has succeeded with {run.claimed_members} members, but {len(after)} serve the witness"


def _judge_lease(run: Run, after: dict[str, Look]) -> Iterator[str]:
    if after and not run.may_end_leases and not any(look.has_leased_key for look in after.values()):
        yield "the witness's lease has expired and its key is gone, although the witness kept renewing it"


def _judge_other_etcd(before: dict[str, str], after: dict[str, str]) -> Iterator[str]:
    for name, description in before.items():
        if after.get(name, description) != description:
            yield f"the other etcd was touched: {name} was {description!r}, and is now {after[name]!r}"


def _read_backups(paths: Iterable[Path]) -> dict[Path, set[bytes]]:
    """Return the values in each database. Each write has a value of its own, so the file need not be parsed."""
    return {path: set(writer.VALUE.findall(path.read_bytes())) for path in paths}
