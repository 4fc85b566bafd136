"""The options of a run. `requorum check`, `plan`, `recover` and `abort` and the pytest plugin all take them from here.

To add an option, add it to the table below, and add a field of the same name to `Request`. The field of a decision belongs in
`Decisions` instead.
"""

from collections.abc import Collection
from dataclasses import dataclass
from typing import Any

MODES = {
    "checks": (("check",), ("checks/",)),
    "preconditions": (("recover", "--preconditions"), ("runbook/", "--preconditions")),
    "plan": (("plan",), ("runbook/", "--plan")),
    "recovery": (("recover",), ("runbook/",)),
    "abort": (("abort",), ("runbook/", "--abort")),
}
"""For each mode, the arguments of `requorum` and those of `pytest`."""
MODE_FLAGS = {f"--{mode}": mode for mode in ("preconditions", "plan", "abort")}
FORKS = 16
"""How many clusters are checked at once by default."""


@dataclass(frozen=True, slots=True)
class Option:
    """One option, as both parsers see it."""

    name: str
    value: str
    """What the help calls its value; empty for a switch."""
    help: str
    listed: str = "check plan recover abort"
    """The subcommands that accept it and list it in their help."""
    unlisted: str = ""
    """The subcommands that only accept it. An option that `check` does not accept is refused for checks/ too."""
    pytest_help: str = ""
    """The text in pytest's help, if it differs."""
    pytest_value: str = ""
    is_number: bool = False
    is_repeatable: bool = False
    is_decision: bool = False
    is_inherited: bool = False
    """Every advised command repeats it, because it is needed to reach the same hosts and the same reports."""
    needs_path: bool = True
    """pytest refuses it unless runbook/ or checks/ is given too."""

    @property
    def flag(self) -> str:
        return f"--{self.name}"

    @property
    def attribute(self) -> str:
        """Its name in the parsed arguments and in `Request`."""
        return self.name.replace("-", "_")

    @property
    def settings(self) -> dict[str, Any]:
        """The arguments of argparse's `add_argument`."""
        if not self.value:
            return {"action": "store_true", "help": self.help}
        action = "append" if self.is_repeatable else "store"
        return {"action": action, "metavar": self.value, "type": int if self.is_number else None, "help": self.help}

    def is_accepted_by(self, subcommand: str) -> bool:
        return subcommand in f"{self.listed} {self.unlisted}".split()

    def values_in(self, arguments: object) -> list[str]:
        """Return its values in parsed arguments or in a request. A switch that is on has one empty value."""
        given = getattr(arguments, self.attribute, None)
        if not self.value:
            return [""] if given else []
        return [] if given is None else list(given) if self.is_repeatable else [str(given)]


def _source(name: str, value: str, text: str, **more: Any) -> Option:
    """Declare where data comes from. An abort accepts it, so that only the subcommand of a command must be edited."""
    return Option(name, value, text, "plan recover", "abort", **more)


def _decision(name: str, value: str, text: str, listed: str = "plan recover") -> Option:
    """Declare a decision. Every subcommand accepts it, so that advice to rerun with it always works."""
    return Option(name, value, text, listed, "check plan recover abort", is_repeatable=bool(value), is_decision=True)


_TABLE = (
    Option(
        "inventory",
        "FILE",
        "the cluster's inventory",
        pytest_help="the file that describes the cluster; see inventories/",
        is_repeatable=True,
    ),
    Option(
        "forks", "N", f"check up to N clusters at once (default: {FORKS})", "check", is_number=True, needs_path=False
    ),
    Option(
        "reports",
        "DIR",
        "where to write reports (default: ./reports)",
        is_inherited=True,
    ),
    Option("reason", "TEXT", "record why this run is made, such as a ticket"),
    Option("ask-pass", "", "ask for the SSH password", is_inherited=True, needs_path=False),
    Option("ask-become-pass", "", "ask for the sudo password", is_inherited=True, needs_path=False),
    Option(
        "allow-untested-version",
        "",
        "allow changes to an etcd newer than those rehearsed",
        listed="plan recover abort",
        unlisted="check",
        pytest_help="change hosts whose etcd version is not rehearsed",
        is_inherited=True,
        needs_path=False,
    ),
    Option(
        "preconditions",
        "",
        "only check the preconditions; change nothing",
        listed="recover",
        pytest_help="check the preconditions of every step; change nothing",
    ),
    Option("plan", "", "show every step, host and change in order (-v: with file contents); change nothing", ""),
    Option("abort", "", "roll back an unfinished recovery, if it has not passed the point of no return", ""),
    Option(
        "plan-file",
        "FILE",
        "start only if the recovery is still this approved plan",
        listed="recover",
        pytest_help="start only if the recovery is still this approved plan.json",
    ),
    _source(
        "restore",
        "SNAPSHOT",
        "restore this file, HOST:PATH, backup or s3:// URL",
        pytest_help="restore the cluster from this snapshot: a file, HOST:PATH, a backup directory or an s3:// URL",
    ),
    _source("identity", "FILE", "decrypt backups with this private key", is_repeatable=True),
    _source(
        "to-revision",
        "N",
        "replay the WAL up to revision N, or to `latest`",
        pytest_help="rebuild the cluster at this revision, by replaying a member's WAL",
        pytest_value="N|latest",
    ),
    _source("rescue", "", "read lost keys from the database's pages"),
    _source("undelete", "PREFIX", "bring back the deleted keys with this prefix", is_repeatable=True),
    Option("undelete-key", "KEY", "bring back exactly this key", "", "plan recover abort", is_repeatable=True),
    _source("undelete-namespace", "NAME", "bring back this Kubernetes namespace", is_repeatable=True),
    _source("from-revision", "N", "take those keys from revision N", is_repeatable=True),
    _source("from-backup", "BACKUP", "take those keys from this snapshot or backup", is_repeatable=True),
    Option("renew-certificates", "", "renew certificates that expire within 30 days", "plan recover", "abort"),
    Option("defragment", "", "free the unused space of a healthy cluster", "plan recover", "abort"),
    Option("run-step", "NAME", "try this site step on a healthy cluster", "plan recover", is_repeatable=True),
    Option("assume-lost", "HOSTS", "show the recovery from a loss of these hosts' data", "plan", is_repeatable=True),
    Option("drill", "", "rehearse a loss of quorum on a healthy cluster", "plan recover", "abort"),
    # Journals, plans and markers store the decisions in this order.
    _decision("lost", "HOST", "declare this host, or a member without one, lost", listed="plan recover abort"),
    _decision("survivor", "HOST", "keep this host's data"),
    _decision("accept-loss", "", "give up writes that the survivor or snapshot lacks"),
    _decision("accept-failover", "", "let Patroni promote a node that may lack data"),
    _decision("accept-no-auth", "", "let restored data turn authentication off"),
    _decision("accept-pause", "", "defragment even if that may outlast a lease or a probe"),
    _decision("accept-difference", "KIND", "continue after this comparison of keys has failed"),
    _decision("fence", "", "if refused, still fence emptied and removed members", listed="plan recover abort"),
    _decision("replace", "HOST", "replace this host's member; may be repeated"),
    _decision("quota", "SIZE", "raise etcd's quota to this size, such as 8GiB"),
    _decision("skip-step", "NAME", "skip this site step, or this file of them", listed="plan recover abort"),
    _decision("retire", "HOST", "take this healthy member out; may be repeated"),
    _decision("accept-ca-loss", "", "retire the last host that has a CA's key"),
    Option(
        "confirm",
        "CLUSTER",
        "confirm the changes without a prompt",
        listed="recover abort",
        pytest_help="confirm the changes to this cluster without a prompt",
    ),
    Option(
        "break-lock",
        "RUN",
        "break the locks of a run whose control node is dead",
        listed="recover abort",
        pytest_help="break the host locks of this run, whose control node is dead",
    ),
)
OPTIONS = {option.name: option for option in _TABLE}
"""Every option by name, in the order of the help."""
DECISIONS = tuple(option for option in _TABLE if option.is_decision)

UNDELETE_OPTIONS = ("undelete", "undelete-key", "undelete-namespace", "from-revision", "from-backup")
_RESTORES = ("restore", "to-revision", "rescue")
_OTHER_WORK = (
    *("renew-certificates", "defragment", "run-step"),
    *_RESTORES,
    *UNDELETE_OPTIONS,
    *(option.name for option in DECISIONS if option.name not in ("survivor", "skip-step")),
)
EXCLUDED = {
    "replace": _RESTORES,
    "quota": _RESTORES,
    "retire": (*_RESTORES, *UNDELETE_OPTIONS, "renew-certificates"),
    "undelete": (*_RESTORES, "replace", "quota", "survivor", "fence"),
    "renew-certificates": (*_RESTORES, "replace", "survivor", *UNDELETE_OPTIONS),
    "defragment": (
        *_RESTORES,
        "renew-certificates",
        *UNDELETE_OPTIONS,
        *(option.name for option in DECISIONS if option.name not in ("accept-pause", "skip-step")),
    ),
    "assume-lost": ("drill", *_OTHER_WORK),
    "drill": ("preconditions", "plan-file", "survivor", *(name for name in _OTHER_WORK if name != "lost")),
    "run-step": (
        *("abort", "preconditions", "plan-file", "renew-certificates", "defragment"),
        *_RESTORES,
        *UNDELETE_OPTIONS,
        *(option.name for option in DECISIONS if option.name != "skip-step"),
    ),
}
"""The options that cannot be combined with each of these."""


def has_conflict(names: Collection[str]) -> bool:
    """Return whether one of these options excludes another."""
    return any(other in names for name in names for other in EXCLUDED.get(name, ()))
