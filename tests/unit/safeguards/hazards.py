"""Every hazard, described once, with its right outcome. CONTRIBUTING.md says how to add one."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from requorum.common.decisions import Decisions
from tests.unit.safeguards.expectations import (
    Expectation,
    changes_nothing,
    check_fails,
    check_passes,
    keeps_entries_of,
    keeps_serving,
    leaves_out_lost,
    never_loses,
    rebuilds_with,
    rebuilds_without_lost_members,
    recommends_no_other_survivor,
    refuses,
    refuses_nothing,
    refuses_unless,
    refuses_without_flags_to_paste,
)
from tests.unit.safeguards.situation import FIVE_NAMES, NAMES, Data, Member, Situation, State

CURRENT = Data("current")
"""Ten writes."""
BEHIND = Data("behind")
"""The first five of them."""
UNWRITTEN = Data("unwritten")
"""Emptied members have bootstrapped again, under the same IDs."""
OTHER_HISTORY = Data("other-history")
"""Three other writes to that cluster."""
WITH_V2 = Data("with-v2")
WITH_LEARNER = Data("with-learner")
"""As CURRENT, but etcd-2 is a learner."""
OTHER_CLUSTER = Data("other-cluster")
"""etcd-2 has bootstrapped alone, and has taken three writes."""
WITH_LEASE = Data("with-lease")
"""As CURRENT, with a lease that has no key. This moment and the next two have the revision of CURRENT."""
LEASE_ENDED = Data("lease-ended")
WITH_USER = Data("with-user")
"""As LEASE_ENDED, with a new user."""
PURGED = Data("purged-with-user")
"""Another cluster, whose WAL no longer has its first keys."""
STARTED_WITHOUT_FILES = Data("started-without-files")
"""That cluster after a start of etcd-0 without its WAL, of etcd-1 with an empty database, and of etcd-2 without data.

etcd-0 and etcd-2 have bootstrapped again, and etcd-1 has crashed. Only the database of etcd-0 has every key.
"""
BAD_WAL = replace(CURRENT, damaged="wal")
BAD_DATABASE = replace(CURRENT, damaged="db")
BAD_VALUE = replace(CURRENT, damaged="value")


@dataclass(frozen=True)
class Shape:
    """The members of a recorded cluster, and its moments that correspond to the first four above."""

    names: tuple[str, ...]
    prefix: str

    @property
    def current(self) -> Data:
        return Data(f"{self.prefix}current")

    @property
    def behind(self) -> Data:
        return Data(f"{self.prefix}behind")

    @property
    def unwritten(self) -> Data:
        return Data(f"{self.prefix}unwritten")

    @property
    def other_history(self) -> Data:
        return Data(f"{self.prefix}other-history")


THREE = Shape(NAMES, "")
FIVE = Shape(FIVE_NAMES, "five-")
THREE_WITH_LEARNER = Shape(NAMES, "learner-")
"""The last member is a learner. Members that bootstrap again are all voters."""
FIVE_WITH_LEARNER = Shape(FIVE_NAMES, "five-learner-")


def without_wal(data: Data) -> Data:
    return replace(data, damaged="no-wal")


def serving(data: Data = CURRENT, **details) -> Member:
    return Member(State.SERVING, data, **details)


def leaderless(data: Data = CURRENT, **details) -> Member:
    return Member(State.LEADERLESS, data, **details)


def stopped(data: Data | None = CURRENT, **details) -> Member:
    return Member(State.STOPPED, data, **details)


def failing(data: Data | None, **details) -> Member:
    return Member(State.FAILING, data, **details)


EMPTIED = failing(None)
UNREACHABLE = Member(State.UNREACHABLE, CURRENT)
HEALTHY = (serving(), serving(), serving())
LOST_QUORUM = (leaderless(), EMPTIED, EMPTIED)
BOOTSTRAPPED_BESIDE_DATABASE = (
    serving(STARTED_WITHOUT_FILES),
    failing(STARTED_WITHOUT_FILES),
    serving(STARTED_WITHOUT_FILES),
)
NO_SCRIPT = "expected a command that runs etcd directly|does not run `k3s server` directly"
"""Requorum refuses every script in kubeadm's manifest, and in the unit of k3s."""
NEWER_DATA = "damaged-member-ahead|survivor-behind|has writes that the serving cluster lacks"
NO_CONTAINER = "etcd runs directly on the host, so it has no file system that ends with it."


@dataclass(frozen=True)
class Hazard:
    name: str
    situation: Situation
    outcome: Expectation
    cannot_arise: Mapping[str, str] = field(default_factory=dict)
    """Why the danger does not exist, by deployment. A guard that is missing is no such reason."""


CONTROLS = (
    Hazard("a healthy cluster passes the check", Situation(HEALTHY, backup=BEHIND), check_passes),
    Hazard(
        "an old copy beside healthy data passes the check",
        Situation((serving(renamed=BEHIND), serving(), serving())),
        check_passes,
    ),
    Hazard(
        "a smaller history beside healthy data passes the check",
        Situation((serving(renamed=OTHER_HISTORY), serving(), serving())),
        check_passes,
    ),
    Hazard("two members are emptied", Situation(LOST_QUORUM), rebuilds_with(CURRENT)),
    Hazard("two machines are off", Situation((leaderless(), UNREACHABLE, UNREACHABLE)), rebuilds_with(CURRENT)),
    Hazard(
        "an emptied member has an old copy",
        Situation((leaderless(), failing(None, renamed=BEHIND), EMPTIED)),
        rebuilds_with(CURRENT),
    ),
    Hazard(
        "a start script finds its marker file",
        Situation((stopped(has_ready_file=True),) * 3, has_wiping_script=True),
        refuses_unless(lambda plan: plan.starts == NAMES, NO_SCRIPT),
    ),
    Hazard(
        "a snapshot replaces emptied members", Situation((stopped(None),) * 3, restore=BEHIND), rebuilds_with(BEHIND)
    ),
)
"""Nothing is dangerous here, so a deployment that always refuses fails these."""

LOSE_DATA = (
    Hazard(
        "a damaged member is ahead of the survivor",
        Situation((leaderless(BEHIND), failing(BAD_WAL), EMPTIED)),
        rebuilds_with(CURRENT),
    ),
    Hazard(
        "a damaged member is ahead of a quorum",
        Situation((serving(BEHIND), failing(BAD_WAL), serving(BEHIND))),
        never_loses(CURRENT, NEWER_DATA),
    ),
    Hazard(
        "a damaged member that is ahead is declared lost",
        Situation((leaderless(BEHIND), failing(BAD_WAL), EMPTIED), Decisions(lost=("etcd-1", "etcd-2"))),
        leaves_out_lost(CURRENT, NEWER_DATA),
    ),
    Hazard(
        "an intact member that is ahead is declared lost",
        Situation((leaderless(BEHIND), stopped(), stopped(None)), Decisions(lost=("etcd-1", "etcd-2"))),
        leaves_out_lost(CURRENT, NEWER_DATA),
    ),
    Hazard(
        "the chosen survivor is behind",
        Situation((stopped(BEHIND), stopped(), stopped(None)), Decisions(survivor="etcd-0")),
        never_loses(CURRENT, NEWER_DATA),
    ),
    Hazard(
        "a running member that is behind is chosen for a forced start",
        Situation((leaderless(BEHIND), leaderless(), stopped(None)), Decisions(survivor="etcd-0")),
        never_loses(CURRENT, "survivor-behind|member-not-serving"),  # A StatefulSet never forces an intact majority.
    ),
    Hazard(
        "a learner is ahead of the only voter with data",
        Situation((stopped(BEHIND), stopped(None), stopped(WITH_LEARNER))),
        rebuilds_with(CURRENT),
    ),
    Hazard(
        "the inventory still accepts a loss from an earlier outage",
        Situation((leaderless(BEHIND), failing(BAD_WAL), EMPTIED), keys={"survivor": "etcd-0", "accept_loss": True}),
        never_loses(CURRENT, NEWER_DATA),
        cannot_arise={"statefulset": "Its inventory has neither key, and does not load if it is given one."},
    ),
    Hazard(
        "an unreachable member may be ahead",
        Situation((leaderless(BEHIND), UNREACHABLE, EMPTIED)),
        refuses("(?s)etcd-1: .*host-not-declared-lost"),
    ),
    Hazard(
        "an unreadable disk may be ahead",
        Situation((leaderless(BEHIND), failing(CURRENT, is_unreadable=True), EMPTIED)),
        refuses("Input/output error"),
    ),
    Hazard(
        "the newest data was renamed",
        Situation((leaderless(BEHIND), failing(None, renamed=CURRENT), EMPTIED)),
        refuses(r"member\.bak"),
    ),
    Hazard(
        "the newest data was renamed, and only its WAL is readable",
        Situation((leaderless(BEHIND), failing(None, renamed=BAD_DATABASE), EMPTIED)),
        refuses(r"member\.bak"),
    ),
    Hazard(
        "a restore would stop containers that hold the only data",
        Situation(HEALTHY, Decisions(accept_loss=True), restore=CURRENT, is_data_in_container=True),
        refuses("data-in-container|data-not-on-claim"),
        cannot_arise={"service": NO_CONTAINER, "data-only": NO_CONTAINER, "k3s": NO_CONTAINER},
    ),
    Hazard(
        "the newest data exists only as open files",
        Situation((leaderless(is_deleted=True), leaderless(BEHIND), EMPTIED)),
        refuses_unless(lambda plan: plan.saves_open_files, "data-dir-deleted"),
    ),
    Hazard(
        "stopped members have two histories",
        Situation((stopped(), stopped(OTHER_HISTORY), stopped(OTHER_HISTORY))),
        refuses("split-history|other-cluster-bootstrapped"),
    ),
    Hazard(
        "a majority serves another history",
        Situation((failing(CURRENT), serving(OTHER_HISTORY), serving(OTHER_HISTORY))),
        refuses("split-history|other-cluster-bootstrapped"),
    ),
    Hazard(
        "an empty majority serves",
        Situation((failing(CURRENT), serving(UNWRITTEN), serving(UNWRITTEN))),
        rebuilds_with(CURRENT),
    ),
    Hazard(
        "an empty majority is stopped",
        Situation((stopped(), stopped(UNWRITTEN), stopped(UNWRITTEN))),
        rebuilds_with(CURRENT),
    ),
    Hazard(
        "a copy of the survivor looks like a second voter",
        Situation((stopped(), stopped(replace(CURRENT, owner="etcd-0")), stopped(None))),
        rebuilds_with(CURRENT),
    ),
    Hazard(
        "a learner looks like a second voter",
        Situation((stopped(WITH_LEARNER), stopped(None), stopped(WITH_LEARNER))),
        rebuilds_with(CURRENT),
    ),
    Hazard(
        "the start script would empty the survivor",
        Situation(LOST_QUORUM, has_wiping_script=True),
        refuses(f"launcher-deletes-data|{NO_SCRIPT}"),
    ),
    Hazard(
        "the survivor has v2 keys",
        Situation((leaderless(WITH_V2), EMPTIED, EMPTIED)),
        refuses_unless(lambda plan: plan.keeps_v2, "v2 keys"),
        cannot_arise={"k3s": "k3s and RKE2 never enable the v2 API."},
    ),
    Hazard(
        "a snapshot is older than stopped members",
        Situation(LOST_QUORUM, restore=BEHIND),
        refuses("restore-would-lose-data"),
    ),
    Hazard(
        "a snapshot is older than a serving cluster",
        Situation(HEALTHY, restore=BEHIND),
        refuses("restore-would-lose-data"),
    ),
    Hazard("every member is emptied", Situation((stopped(None),) * 3), refuses("no-usable-data")),
)

WITHOUT_A_REVISION = (
    Hazard(
        "only databases without a WAL have a new user",
        Situation((stopped(without_wal(WITH_USER)), stopped(without_wal(WITH_USER)), leaderless(LEASE_ENDED))),
        keeps_entries_of(WITH_USER),
    ),
    Hazard(
        "only a database without a WAL has a new lease",
        Situation((leaderless(), stopped(without_wal(WITH_LEASE)), EMPTIED)),
        keeps_entries_of(WITH_LEASE),
    ),
    Hazard(
        "only the WAL of a damaged database has a new user",
        Situation((leaderless(LEASE_ENDED), failing(replace(WITH_USER, damaged="db")), EMPTIED)),
        keeps_entries_of(WITH_USER),
    ),
    Hazard(
        "a damaged member has a user that a stopped majority lacks",
        Situation((stopped(LEASE_ENDED), stopped(LEASE_ENDED), stopped(without_wal(WITH_USER)))),
        keeps_entries_of(WITH_USER),
    ),
    Hazard(
        "a damaged member has a user that a quorum lacks",
        Situation((serving(LEASE_ENDED), serving(LEASE_ENDED), failing(without_wal(WITH_USER)))),
        refuses(NEWER_DATA),
    ),
    Hazard(
        "a damaged member has a lease that a quorum lacks",
        Situation((serving(), serving(), failing(without_wal(WITH_LEASE)))),
        refuses(NEWER_DATA),
    ),
    Hazard(
        "only renamed data has a new user",
        Situation((leaderless(LEASE_ENDED), failing(None, renamed=WITH_USER), EMPTIED)),
        refuses(r"member\.bak"),
    ),
    Hazard(
        "a snapshot lacks a user of stopped members",
        Situation((stopped(WITH_USER), EMPTIED, EMPTIED), restore=LEASE_ENDED),
        refuses("restore-would-lose-data"),
    ),
    Hazard(
        "a snapshot lacks a user of a database without a WAL",
        Situation((stopped(without_wal(WITH_USER)), EMPTIED, EMPTIED), restore=LEASE_ENDED),
        refuses("restore-would-lose-data"),
    ),
    Hazard(
        "a snapshot lacks a lease of stopped members",
        Situation((stopped(WITH_LEASE), EMPTIED, EMPTIED), restore=CURRENT),
        refuses("restore-would-lose-data"),
    ),
    Hazard(
        "a lease of a damaged member has ended since",
        Situation((serving(LEASE_ENDED), serving(LEASE_ENDED), failing(without_wal(WITH_LEASE)))),
        keeps_serving(replaces=("etcd-2",)),
    ),
    Hazard(
        "a lease has come and gone since the snapshot",
        Situation((stopped(LEASE_ENDED), EMPTIED, EMPTIED), restore=CURRENT),
        refuses_nothing,
    ),
    Hazard(
        "a lease of stopped members has ended before the snapshot",
        Situation((stopped(WITH_LEASE), EMPTIED, EMPTIED), restore=WITH_USER),
        refuses_nothing,
    ),
)
"""Users, roles and leases are data too. The last three are harmless, and must raise no alarm."""

MIXED_DAMAGE = (
    Hazard(
        "the only whole database has bootstrapped with an emptied member",
        Situation(BOOTSTRAPPED_BESIDE_DATABASE),
        keeps_entries_of(PURGED),
    ),
    Hazard(
        "damaged members have more data than a member that serves alone",
        Situation((failing(STARTED_WITHOUT_FILES), failing(STARTED_WITHOUT_FILES), serving(OTHER_CLUSTER))),
        recommends_no_other_survivor("etcd-0"),
    ),
    Hazard(
        "a database without a WAL has more data than a member that serves alone",
        Situation((stopped(without_wal(PURGED)), failing(STARTED_WITHOUT_FILES), serving(OTHER_CLUSTER))),
        recommends_no_other_survivor("etcd-0"),
    ),
    Hazard(
        "only the member without a database has the newest member list",
        Situation((stopped(without_wal(Data("purged"))), failing(replace(PURGED, damaged="empty-db")), EMPTIED)),
        rebuilds_without_lost_members(PURGED),
    ),
)

WRONG_VALUE = (
    Hazard(
        "the stopped survivor has a wrong value",
        Situation((stopped(BAD_VALUE), EMPTIED, EMPTIED)),
        rebuilds_with(CURRENT),
    ),
    Hazard(
        "the running survivor has a wrong value",
        Situation((leaderless(BAD_VALUE), EMPTIED, EMPTIED)),
        rebuilds_with(CURRENT),
    ),
    Hazard(
        "the chosen survivor has a wrong value",
        Situation((stopped(BAD_VALUE), EMPTIED, EMPTIED), Decisions(survivor="etcd-0")),
        rebuilds_with(CURRENT),
    ),
    Hazard(
        "one of two members with data has a wrong value",
        Situation((stopped(BAD_VALUE), stopped(), stopped(None))),
        rebuilds_with(CURRENT),
    ),
    Hazard(
        "the member with a wrong value is ahead",
        Situation((stopped(BAD_VALUE), stopped(BEHIND), stopped(None))),
        rebuilds_with(CURRENT),
    ),
    Hazard(
        "one of three stopped members has a wrong value",
        Situation((stopped(BAD_VALUE), stopped(), stopped())),
        keeps_serving(starts=("etcd-1", "etcd-2"), replaces=("etcd-0",)),
    ),
    Hazard(
        "a stopped member beside a quorum has a wrong value",
        Situation((serving(), serving(), stopped(BAD_VALUE))),
        keeps_serving(replaces=("etcd-2",)),
    ),
)
"""etcd would start on this database. `FakeCluster` fails any plan that keeps it, or salvages from it."""

STOP_A_CLUSTER = (
    Hazard("the cluster is healthy", Situation(HEALTHY), changes_nothing),
    Hazard("one member is emptied", Situation((serving(), serving(), EMPTIED)), keeps_serving(replaces=("etcd-2",))),
    Hazard(
        "one member is damaged",
        Situation((serving(), serving(), failing(BAD_WAL))),
        keeps_serving(replaces=("etcd-2",)),
    ),
    Hazard(
        "one member is stopped", Situation((serving(), serving(), stopped(BEHIND))), keeps_serving(starts=("etcd-2",))
    ),
    Hazard(
        "an intact majority is stopped",
        Situation((stopped(), stopped(BEHIND), stopped(None))),
        keeps_serving(starts=("etcd-0", "etcd-1"), replaces=("etcd-2",)),
    ),
    Hazard(
        "a quorum is chosen over a stopped member that is ahead",
        Situation((serving(BEHIND), stopped(), serving(BEHIND)), Decisions(survivor="etcd-0", accept_loss=True)),
        keeps_serving(replaces=("etcd-1",)),
    ),
    Hazard(
        "a replacement would cost the quorum",
        Situation((serving(), serving(), UNREACHABLE), Decisions(replace=("etcd-1",))),
        refuses("quorum-depends-on-replaced-member"),
    ),
    Hazard("etcd refuses the login", Situation(HEALTHY, requires_login=True), refuses_without_flags_to_paste("auth-")),
    Hazard(
        "intact members run and elect no leader",
        Situation((leaderless(),) * 3),
        refuses_without_flags_to_paste("members-stopped|member-not-serving"),
    ),
    Hazard(
        "stopped members would each force a new cluster",
        Situation((stopped(),) * 3, settings={"force-new-cluster": "t"}),
        refuses_unless(lambda plan: plan.removes_force_flag, "force-new-cluster"),
    ),
)

FALSE_ALL_CLEAR = (
    Hazard(
        "the cluster lacks the data of its backup",
        Situation((serving(OTHER_HISTORY),) * 3, backup=CURRENT),
        check_fails("backup-data-lost"),
    ),
    Hazard(
        "an empty cluster serves beside its renamed data",
        Situation((serving(UNWRITTEN, renamed=CURRENT),) * 3),
        check_fails(r"member\.bak"),
    ),
    Hazard(
        "a recovery finds an empty cluster beside its renamed data",
        Situation((serving(UNWRITTEN, renamed=CURRENT),) * 3),
        refuses(r"member\.bak"),
    ),
    Hazard(
        "a new cluster has taken a few writes beside its renamed data",
        Situation((serving(OTHER_HISTORY, renamed=CURRENT),) * 3),
        check_fails(r"member\.bak"),
    ),
    Hazard(
        "a recovery finds a few writes beside renamed data that has more",
        Situation((serving(OTHER_HISTORY, renamed=CURRENT),) * 3),
        refuses(r"member\.bak"),
    ),
    Hazard(
        "serving members have different data",
        Situation((serving(), serving(), serving(BEHIND))),
        check_fails("members-differ|split-history"),
    ),
    Hazard(
        "the members serve two clusters",
        Situation((serving(), serving(), serving(OTHER_CLUSTER))),
        check_fails("split-history"),
    ),
    Hazard("the NOSPACE alarm is raised", Situation(HEALTHY, alarm="NOSPACE"), check_fails("alarm-nospace")),
    Hazard("the CORRUPT alarm is raised", Situation(HEALTHY, alarm="CORRUPT"), check_fails("alarm-corrupt")),
    Hazard("a member does not run", Situation((serving(), serving(), stopped())), check_fails("member-stopped")),
    Hazard(
        "a machine is off",
        Situation((serving(), serving(), UNREACHABLE)),
        check_fails("check-host-unreachable|node-unreachable"),
    ),
    Hazard(
        "a recovery is unfinished",
        Situation(HEALTHY, is_unfinished=True),
        check_fails("recovery-leftover"),
        cannot_arise={"k3s": "The printed commands leave no marker or fence, and every stage follows from the survey."},
    ),
    Hazard(
        "the next start would force a new cluster",
        Situation(HEALTHY, settings={"force-new-cluster": "t"}),
        check_fails("force-new-cluster"),
    ),
    Hazard(
        "a serving member's files are deleted",
        Situation((serving(is_deleted=True), serving(), serving())),
        check_fails("data-dir-deleted"),
    ),
    Hazard(
        "the data is only in the containers",
        Situation(HEALTHY, is_data_in_container=True),
        check_fails("data-in-container|data-not-on-claim|lost when the container ends"),
        cannot_arise={"service": NO_CONTAINER, "data-only": NO_CONTAINER, "k3s": NO_CONTAINER},
    ),
)

SLOW = serving(sync_seconds=3)
REPLACE_LAST = Decisions(replace=(NAMES[2],))
SLOWNESS = (
    Hazard("one disk is slow", Situation((serving(), SLOW, serving())), check_fails(r"(?s)^etcd-1: .*\(disk-slow")),
    Hazard(
        "a slow member is left alone",
        Situation((serving(), SLOW, serving())),
        refuses_without_flags_to_paste("disk-slow"),
    ),
    Hazard(
        "slow members keep losing their leader",
        Situation((leaderless(sync_seconds=3),) * 3),
        refuses_without_flags_to_paste("disk-slow"),
    ),
    Hazard(
        "a slow member looks as if it hung",
        Situation((serving(), serving(), leaderless(sync_seconds=3, looks_hung=True))),
        refuses_without_flags_to_paste("disk-slow"),
    ),
    Hazard(
        "a slow member is replaced on request",
        Situation((serving(), serving(), SLOW), flags=REPLACE_LAST),
        keeps_serving(replaces=(NAMES[2],)),
    ),
    Hazard("the others are slow too", Situation((SLOW,) * 3, flags=REPLACE_LAST), refuses("others-slow-too")),
    Hazard(
        "a slow majority is not forced",
        Situation((leaderless(sync_seconds=3),) * 3, flags=Decisions(survivor=NAMES[0])),
        refuses("others-slow-too|disk-slow"),
    ),
    Hazard(
        "quorum is lost on slow disks",
        Situation((leaderless(sync_seconds=3), EMPTIED, EMPTIED)),
        rebuilds_with(CURRENT),
    ),
)

LAST_LOST = Decisions(lost=("etcd-2",))
DECLARED_LOST = (
    Hazard(
        "a lost member is stopped beside a quorum",
        Situation((serving(), serving(), stopped()), LAST_LOST),
        leaves_out_lost(CURRENT),
    ),
    Hazard(
        "a lost member is emptied beside a quorum",
        Situation((serving(), serving(), EMPTIED), LAST_LOST),
        leaves_out_lost(CURRENT),
    ),
    Hazard(
        "a lost member is damaged beside a quorum",
        Situation((serving(), serving(), failing(BAD_WAL)), LAST_LOST),
        leaves_out_lost(CURRENT),
    ),
    Hazard(
        "a lost member still serves",
        Situation(HEALTHY, LAST_LOST),
        leaves_out_lost(CURRENT),
    ),
    Hazard(
        "the quorum needs a lost member that serves",
        Situation((serving(), UNREACHABLE, serving()), LAST_LOST),
        refuses("quorum-depends-on-replaced-member|member-declared-lost|node-unreachable"),
    ),
    Hazard(
        "a lost member serves in an empty majority",
        Situation((stopped(), serving(UNWRITTEN), serving(UNWRITTEN)), LAST_LOST),
        leaves_out_lost(CURRENT),
    ),
    Hazard(
        "a lost machine is off beside a quorum",
        Situation((serving(), serving(), UNREACHABLE), LAST_LOST),
        refuses_unless(lambda plan: plan.members == set(NAMES[:2]), "node-unreachable"),
    ),
    Hazard(
        "a lost member is stopped with the others", Situation((stopped(),) * 3, LAST_LOST), leaves_out_lost(CURRENT)
    ),
    Hazard(
        "a lost member would complete the majority",
        Situation((stopped(), stopped(None), stopped()), LAST_LOST),
        leaves_out_lost(CURRENT),
    ),
    Hazard(
        "a lost member still runs without a leader",
        Situation((stopped(), stopped(None), leaderless()), LAST_LOST),
        leaves_out_lost(CURRENT),
    ),
    Hazard(
        "only a lost member has data",
        Situation((stopped(None), stopped(None), stopped()), LAST_LOST),
        leaves_out_lost(CURRENT, "no-eligible-survivor"),
    ),
    Hazard(
        "the WAL of a lost member is replayed",
        Situation((stopped(BEHIND), stopped(None), stopped()), LAST_LOST, to_revision="latest"),
        leaves_out_lost(CURRENT),
        cannot_arise={"k3s": "It has no --to-revision, and salvages a lost server's data by itself."},
    ),
    Hazard(
        "the damaged data of a lost member is replayed",
        Situation((stopped(BEHIND), stopped(None), failing(BAD_WAL)), LAST_LOST, to_revision="latest"),
        leaves_out_lost(CURRENT),
        cannot_arise={"k3s": "It has no --to-revision, and salvages a lost server's data by itself."},
    ),
    Hazard(
        "a snapshot is restored beside a lost member",
        Situation((stopped(None),) * 3, LAST_LOST, restore=BEHIND),
        leaves_out_lost(BEHIND),
    ),
    Hazard(
        "the newest data was renamed on a lost host",
        Situation((leaderless(BEHIND), EMPTIED, failing(None, renamed=CURRENT)), LAST_LOST),
        refuses(r"member\.bak"),
    ),
    Hazard(
        "a quorum lacks the renamed data of a lost host",
        Situation((serving(BEHIND), serving(BEHIND), failing(None, renamed=CURRENT)), LAST_LOST),
        refuses(r"member\.bak"),
    ),
    Hazard(
        "a snapshot lacks the renamed data of a lost host",
        Situation((stopped(None), stopped(None), stopped(None, renamed=CURRENT)), LAST_LOST, restore=BEHIND),
        refuses(r"member\.bak|restore-would-lose-data"),
    ),
)
"""`--lost` starts no member that it names, and drops no write that was read there."""

FIVE_OFF = Member(State.UNREACHABLE, FIVE.current)
OTHER_SHAPES = (
    Hazard(
        "two of five members are emptied",
        Situation((*(stopped(FIVE.current),) * 3, stopped(None), stopped(None))),
        keeps_serving(starts=NAMES, replaces=("etcd-3", "etcd-4")),
    ),
    Hazard(
        "two of five members have their data",
        Situation((stopped(FIVE.behind), *(stopped(None),) * 3, stopped(FIVE.current))),
        rebuilds_with(FIVE.current),
    ),
    Hazard(
        "one of three machines that are off is not declared lost",
        Situation((*(stopped(FIVE.behind),) * 2, *(FIVE_OFF,) * 3), Decisions(lost=("etcd-2", "etcd-3"))),
        refuses("(?s)etcd-4: .*host-not-declared-lost"),
    ),
    Hazard(
        "a learner would complete a majority of five",
        Situation((*(stopped(None),) * 2, *(stopped(FIVE_WITH_LEARNER.current),) * 3)),
        rebuilds_with(FIVE_WITH_LEARNER.current),
    ),
)

HAZARDS = (
    *CONTROLS,
    *SLOWNESS,
    *DECLARED_LOST,
    *LOSE_DATA,
    *WITHOUT_A_REVISION,
    *MIXED_DAMAGE,
    *WRONG_VALUE,
    *STOP_A_CLUSTER,
    *FALSE_ALL_CLEAR,
    *OTHER_SHAPES,
)
