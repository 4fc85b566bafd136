"""Changes to the systemd unit that runs etcd, directly or in a container."""

from dataclasses import dataclass, field, replace
from pathlib import PurePosixPath
from typing import ClassVar

from requorum.common.shell import assign, call, sh, shell_script
from requorum.etcd.api.responses import Api, Member, MemberList, Status
from requorum.etcd.config.unit_force import COPIES, ENVIRONMENT, last_drop_in
from requorum.etcd.storage.membership import voter_ids_of
from requorum.hosts.changes.base import ScriptChange, define
from requorum.hosts.changes.config import force_only_once
from requorum.hosts.changes.image_pulls import WITHOUT_PULLS
from requorum.hosts.changes.start_log import WATCH_LOG
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.facts.process import IS_RUNNING, Process
from requorum.hosts.launchers.facts.runtime import SERVICE, RuntimeFacts

_KILL_SECONDS = 40
"""How long a killed process may take to exit; its disk may be slow."""
_SYSTEMD_SECONDS = 90
"""systemd's DefaultTimeoutStartSec."""
_JOB_SECONDS = 10
"""How long to wait on the start job before polling the unit: enough for two elections."""
_RECEIVING_PERIODS = 10
_SNAPSHOT_SECONDS = 6
"""How long a learner is watched for a Raft snapshot. After that, a restart would save little of etcd's timeout."""
_STALLED = 75
"""The exit code of a start that has found the learner stalled."""
DROP_INS = "/run/systemd/system"
"""The directory for drop-ins that a reboot removes."""

CLOSE_STALLED = shell_script("hosts/changes/close_stalled.sh")
"""Shell: `close_stalled` closes the member's connections to dead peers. Needs `is_own_etcd`."""


SERVES = """
serves() {  # succeeds if this host's member responds and knows a leader
  # A learner refuses the login that the newest releases need for the status. It does so only once it has joined.
  case $(PATIENCE=${serves_in:-3s} ctl endpoint status -w json ${serves_in:+--dial-timeout=$serves_in} 2>&1) in
    *'"leader":'[1-9]* | *'not supported for learner'*) return 0;;
  esac
  return 1
}
"""
"""Shell: `serves` replaces systemd's readiness notification for an etcd that cannot send it. Needs `ctl`."""


def _adjust_start(unit: str, seconds: int = 0, *, keeps_image: bool) -> str:
    """Return shell that overrides the unit while the script runs.

    It raises the start timeout to `seconds`, so that systemd does not restart etcd, and with `keeps_image` suppresses pulls.
    """
    timeout = f"TimeoutStartSec={seconds}" if seconds > _SYSTEMD_SECONDS else ""
    if not timeout and not keeps_image:
        return ""
    script = shell_script("hosts/changes/unit_override.sh")
    if keeps_image:
        script += WITHOUT_PULLS
    script += assign(start_drop_in=f"{DROP_INS}/{unit}.d/zz-requorum-start.conf")
    return script + call("override_unit", unit, timeout, keeps_image, last_drop_in(unit)) + " || return 1\n"


@dataclass(frozen=True)
class StallRestart:
    """How to restart a new learner that has stored a Raft snapshot and does not serve.

    etcd serves once it has applied its own request to publish its client URLs. If the leader applies that request before
    it sends the snapshot, the learner never sees it, and repeats it only after 5 s plus two election timeouts. A new
    process repeats it at once. A learner has no vote, so its restart cannot affect the quorum.
    """

    snap_dir: str
    stop: tuple[ScriptChange, ...]


@dataclass(frozen=True)
class Start(ScriptChange):
    """A change that starts etcd and waits for it. The wait goes on while a joiner is receiving or storing the database."""

    receives_in: str = field(default="", kw_only=True, compare=False, repr=False)
    """The directory in which a database will arrive; empty if none will."""
    if_stalled: StallRestart | None = field(default=None, kw_only=True, compare=False, repr=False)
    """Set only for a learner."""
    restarts_quickly: ClassVar[bool] = True
    """A restart takes less time than etcd's publish timeout."""

    def script(self) -> str:
        """Return the script. It includes any restart, so that a killed run does not leave the learner stopped."""
        if self.if_stalled is None:
            return super().script()
        title, _, first = super().script().partition("\n")
        restart = " && ".join(f"(\n{change.script()})" for change in self._restart)
        return f"{title}\n(\n{first})\ncode=$?\n[ $code = {_STALLED} ] || exit $code\n{restart}\n"

    @property
    def script_seconds(self) -> float:
        return super().script_seconds + sum(change.seconds for change in self._restart)

    @property
    def _restart(self) -> tuple[ScriptChange, ...]:
        return (*self.if_stalled.stop, replace(self, if_stalled=None)) if self.if_stalled else ()

    def exit_if_stalled(self, has_failed: str = "false") -> str:
        """Return the shell code that follows etcd's launch. It leaves any other outcome to the start's own wait.

        `has_failed` is a shell condition that shows that the launch has failed.
        """
        if self.if_stalled is None:
            return ""
        functions = SERVES + shell_script("hosts/changes/stalled_learner.sh") + define("has_learner_failed", has_failed)
        return functions + call("exit_if_learner_stalls", self.if_stalled.snap_dir, _SNAPSHOT_SECONDS, _STALLED) + "\n"

    @property
    def periods(self) -> int:
        """How many times the wait may start over. A member that receives the database again and again must still fail."""
        return _RECEIVING_PERIODS if self.receives_in else 1

    def define_start_deadline(self, patience: float) -> str:
        """Return the shell functions `begin_start_wait` and `is_start_late`."""
        variables = assign(
            start_patience=int(patience), receiving_dir=self.receives_in, receiving_max_periods=self.periods
        )
        return variables + shell_script("hosts/changes/start_deadline.sh")


@dataclass(frozen=True)
class ReloadUnits(ScriptChange):
    """Reload systemd until it lists a drop-in, or no longer lists it.

    NeedDaemonReload is not enough: systemd 252 reports `no` for a drop-in in a newly created directory.
    A masked unit may list no drop-ins. It cannot start until a reload has read them.
    """

    drop_in: str
    present: bool
    can_share_command = True

    def describe(self) -> str:
        return "systemctl daemon-reload"

    def test(self) -> str:
        unit = PurePosixPath(self.drop_in).parent.name.removesuffix(".d")
        return sh(t"""shown=$(systemctl show {unit:raw} -p DropInPaths -p NeedDaemonReload -p LoadState)
shown=" ${{shown//[=$'\\n']/ }} "
[[ $shown == *' LoadState masked '* ]] ||
[[ $shown == *' NeedDaemonReload no '* && $shown {"==" if self.present else "!=":raw} *{f" {self.drop_in} "}* ]]""")

    def act(self) -> str:
        return "systemctl daemon-reload"

    def after(self, facts: HostFacts) -> HostFacts:
        others = tuple(path for path in facts.unit.drop_ins if path != self.drop_in)
        drop_ins = (*others, self.drop_in) if self.present else others
        return replace(facts, unit=replace(facts.unit, drop_ins=drop_ins))


@dataclass(frozen=True)
class StopEtcd(ScriptChange):
    """Stop etcd's unit and wait until no etcd process is left.

    A member that was leader when its peers lost power does not exit by itself. Before 3.6, etcd waits without a timeout for
    a peer's reply to GET /version, until TCP gives up after 15 minutes. So stalled connections are closed during the stop,
    and etcd is killed after `patience` seconds. A kill is less harmful than the power loss that a recovery handles anyway.
    """

    patience: float = 20
    """With OpenShift's timers, etcd waits up to 10 s for its clients and 10 s to transfer leadership."""
    unit: str = SERVICE
    container: str = ""
    """The container to kill, if etcd runs in one."""
    engine: str = field(default="docker", repr=False)
    can_share_command = True
    not_planned = ("container",)

    def describe(self) -> str:
        return f"systemctl stop {self.unit} (SIGKILL if it has not exited after {self.patience:g} s)"

    def test(self) -> str:
        return f"""{IS_RUNNING}
case $(systemctl show {self.unit} -p ActiveState) in
  ActiveState=inactive|ActiveState=failed) ;;
  *) return 1;;
esac
! etcd_lives"""

    def act(self) -> str:
        kill = ["systemctl", "kill", "-s", "KILL", self.unit]
        if self.container:
            kill = [self.engine, "kill", self.container]
        return (
            CLOSE_STALLED
            + shell_script("hosts/changes/unit_stop.sh")
            + assign(stopping_unit=self.unit)
            + call("stop_etcd_unit", int(self.patience), int(self.seconds), *kill)
        )

    @property
    def seconds(self) -> float:
        """The script's own deadline, independent of the unit's TimeoutStopSec."""
        return self.patience + _KILL_SECONDS

    def after(self, facts: HostFacts) -> HostFacts:
        stopped = replace(facts.unit, active="inactive", sub="dead", main_pid=0)
        return replace(facts, unit=facts.unit if not facts.unit.is_running else stopped, processes=())


@dataclass(frozen=True)
class StartEtcd(Start):
    """Start etcd's unit, wait until etcd is ready, and then remove Requorum's `--force-new-cluster` and fence.

    With Type=notify, etcd is ready once it has a leader. The removal matters after a forced start, whose drop-in overrides
    the fence until the next reboot:

    - It must not come earlier. A host that reboots before the election has to stay fenced from its old peers.
    - It must not be a command of its own. A lost connection would leave the flag for the next start to use.

    Nothing is removed if the start fails, or if etcd was ready already. See `hosts.operations.etcd.leave_running_without_force`.
    """

    patience: float = 60
    unit: str = SERVICE
    poll: bool = False
    """Poll etcd for readiness, because it runs in a container or its unit is not of Type=notify."""
    keeps_image: bool = field(default=False, compare=False, repr=False)
    """The unit runs a container, and must not pull an image that is present."""
    not_planned = ("patience", "poll")

    def describe(self) -> str:
        return f"systemctl start {self.unit}"

    def test(self) -> str:
        active = f'state=$(systemctl show {self.unit} -p ActiveState); [ "$state" = ActiveState=active ]'
        return f"{SERVES}{active} && serves" if self.poll else active

    def act(self) -> str:
        return (
            shell_script("hosts/changes/unit_start.sh")
            + assign(starting_unit=self.unit)
            + self.define_start_deadline(self.patience)
            + _adjust_start(self.unit, int(self.seconds), keeps_image=self.keeps_image)
            + WATCH_LOG
            + "launch_etcd_unit || return 1\n"
            + self.exit_if_stalled("has_unit_failed")
            + f"await_etcd_unit {min(int(self.patience), _JOB_SECONDS)} || return 1"
            + self._remove_force_and_fence()
        )

    def _remove_force_and_fence(self) -> str:
        """Return shell code that removes the flag from etcd.conf, then the files of the forced start and the fence."""
        runtime = RuntimeFacts(unit=self.unit)
        unforce_settings = force_only_once(self.host) if self.poll else ""  # OpenShift's container has it in etcd.conf
        return f"""{unforce_settings}
rm -rf {last_drop_in(self.unit)} {COPIES} || return 1
{call("remove_force_and_fence_files", ENVIRONMENT, runtime.force, runtime.guard, runtime.fence)}"""

    @property
    def seconds(self) -> float:
        return self.patience * self.periods

    def after(self, facts: HostFacts) -> HostFacts:
        return started(facts)


@dataclass(frozen=True)
class RunEtcd(Start):
    """Start etcd's unit and wait only until its process runs. Without a quorum it never becomes ready."""

    unit: str = SERVICE
    keeps_image: bool = field(default=False, compare=False, repr=False)
    """As in `StartEtcd`."""

    def describe(self) -> str:
        return f"systemctl start --no-block {self.unit}"

    def test(self) -> str:
        return f"""{IS_RUNNING}
case $(systemctl show {self.unit} -p MainPID) in MainPID=0) return 1;; esac
etcd_lives"""

    def act(self) -> str:
        return (
            shell_script("hosts/changes/unit_start.sh")
            + assign(starting_unit=self.unit)
            + self.define_start_deadline(self.seconds)
            + _adjust_start(self.unit, keeps_image=self.keeps_image)
            + WATCH_LOG
            + "launch_etcd_unit && await_etcd_process"
        )


@dataclass(frozen=True)
class EnableEtcd(ScriptChange):
    """Enable the unit that runs etcd at boot. For a static pod, that is the node service."""

    unit: str = SERVICE

    def describe(self) -> str:
        return f"systemctl enable {self.unit}"

    def test(self) -> str:
        return f"systemctl is-enabled -q {self.unit}"

    def act(self) -> str:
        return f"systemctl enable {self.unit}"

    def after(self, facts: HostFacts) -> HostFacts:
        return _with_boot_state(facts, "enabled")


@dataclass(frozen=True)
class DisableEtcd(ScriptChange):
    """Undo `EnableEtcd`."""

    unit: str = SERVICE

    def describe(self) -> str:
        return f"systemctl disable {self.unit}"

    def test(self) -> str:
        return f"! systemctl is-enabled -q {self.unit}"

    def act(self) -> str:
        return f"systemctl disable {self.unit}"

    def after(self, facts: HostFacts) -> HostFacts:
        return _with_boot_state(facts, "disabled")


def _with_boot_state(facts: HostFacts, state: str) -> HostFacts:
    runtime = replace(facts.unit.runtime, node_at_boot=state == "enabled")
    return replace(facts, unit=replace(facts.unit, file_state=state, runtime=runtime))


def with_own_file(facts: HostFacts, path: str, *, present: bool) -> HostFacts:
    """Return the simulated facts once a fence or a force that needs no reload of systemd is added or removed."""
    unit = facts.unit.without_file(path)
    others = tuple(drop_in for drop_in in unit.drop_ins if drop_in != path)
    return replace(facts, unit=replace(unit, drop_ins=(*others, path) if present else others))


def started(facts: HostFacts) -> HostFacts:
    """Return a host's simulated facts once its etcd is serving, and the start has removed the flag and the fence."""
    if facts.unit.active == "active" and facts.processes:
        return facts
    environ = {"ETCD_FORCE_NEW_CLUSTER": "true"} if facts.unit.forced else {}
    process = Process(pid=1, started=0, argv=("etcd",), environ=environ)
    runtime = facts.unit.runtime
    ours = (runtime.force, last_drop_in(runtime.unit), runtime.guard, runtime.fence)
    running = replace(
        facts.unit,
        active="active",
        sub="running",
        main_pid=process.pid,
        drop_ins=tuple(path for path in facts.unit.drop_ins if path not in ours),
        force_file=False,
        fence_file=False,
    )
    if facts.api.members is None and facts.data is None and facts.needs_verification:  # Its data has just been swapped.
        me = Member(0, facts.conf.name, facts.conf.peer_urls, facts.conf.client_urls, False)
        status = Status(0, 0, facts.machine.etcd_version, 0, 1, 1, 1, 0, False)
        facts = replace(facts, api=Api(MemberList(0, (me,)), status, linear=True, error=""))
    return replace(
        facts,
        unit=running,
        processes=(process,),
        api=api_from_data(facts, alone=True) if _starts_alone(facts) else facts.api,
    )


def _starts_alone(facts: HostFacts) -> bool:
    """Return whether etcd starts as a one-member cluster: it is forced, or its data lists no other voter."""
    if facts.unit.forced:
        return True
    if facts.api.members is not None:
        return False  # The simulation already has a member list, which the data on disk must not replace.
    return facts.data is not None and voter_ids_of(facts.data.members) == {facts.data.node_id}


def api_from_data(facts: HostFacts, *, alone: bool) -> Api:
    """Return what the API reports once etcd serves: as the only member, or with the members that its data lists."""
    data = facts.data
    if data is None or data.log is None:
        return facts.api
    cluster, own = data.log.cluster_id, data.log.node_id
    listed = next((m.peer_urls for m in data.members if m.id == own and facts.move), ())  # it keeps its old address
    me = Member(own, facts.conf.name, listed or facts.conf.peer_urls, facts.conf.client_urls, False)
    members = tuple(Member(m.id, m.name, m.peer_urls, m.client_urls, m.is_learner) for m in data.members)
    if data.busy and not data.has_bootstrap_entries:  # The list is in a database that could not be read.
        others = (Member(0, name, (url,), (), False) for name, url in facts.conf.initial_cluster if name != me.name)
        members = (me, *others)
    revision = data.db.revision if data.db else 1
    status = Status(cluster, own, facts.machine.etcd_version, own, revision, data.log.term, data.log.commit, 0, False)
    return Api(MemberList(cluster, (me,) if alone else members), status, linear=True, error="")
