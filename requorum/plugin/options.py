"""Requorum's command-line options, and the pytest options that it refuses.

This module imports no procedure, so that a mistake is reported at once.
"""

import os
import re
import shutil
import sys
import tempfile
from dataclasses import fields, replace
from pathlib import Path
from typing import Literal, cast

import pytest

from requorum.audit.journal.records import Mode
from requorum.common import bundle, invocation
from requorum.common.decisions import DIFFERENCES, Decisions, parse_size
from requorum.common.options import DECISIONS, EXCLUDED, MODE_FLAGS, OPTIONS, UNDELETE_OPTIONS
from requorum.common.parsing.identity import parse_identity_paths
from requorum.common.parsing.location import parse_location
from requorum.common.request import Request, UndeleteRequest
from requorum.etcd.snapshot import LATEST, RESCUE
from requorum.inventory import Inventory, InventoryError, find_duplicates, find_misplaced, load
from requorum.inventory.decisions import DecisionError, resolve_decisions, resolve_host, with_decisions
from requorum.inventory.problem import quoted
from requorum.plugin.output.layout import wrap
from requorum.plugin.own_repository import TYPED_PATH, with_own_steps

PROJECT = bundle.ROOT
"""The checkout or its installed copy. pytest's rootdir cannot be used: an inventory in another directory can move it."""

RUNBOOK, CHECKS = PROJECT / "runbook", PROJECT / "checks"

IN_FLEET = pytest.StashKey[bool]()
"""Set in the process that checks one of several clusters."""

_SUBSETS = {
    "keyword": "-k", "markexpr": "-m", "deselect": "--deselect", "ignore": "--ignore", "ignore_glob": "--ignore-glob",
    "lf": "--lf", "failedfirst": "--ff", "newfirst": "--nf", "stepwise": "--sw", "stepwise_skip": "--sw-skip",
    "stepwise_reset": "--sw-reset", "setupshow": "--setup-show", "pyargs": "--pyargs", "usepdb": "--pdb",
    "trace": "--trace", "keepduplicates": "--keep-duplicates", "doctestmodules": "--doctest-modules",
    "doctestglob": "--doctest-glob", "continue_on_collection_errors": "--continue-on-collection-errors",
    "inversion": "--inversion",
    "allure_features": "--allure-features", "allure_epics": "--allure-epics", "allure_stories": "--allure-stories",
    "allure_ids": "--allure-ids", "allure_labels": "--allure-label", "allure_severities": "--allure-severities",
}  # fmt: skip
"""Options that run only some steps or change how steps run, by pytest's internal name."""
_TESTINFRA = {
    "hosts": "--hosts", "connection": "--connection", "sudo": "--sudo", "sudo_user": "--sudo-user",
    "ansible_inventory": "--ansible-inventory", "force_ansible": "--force-ansible", "ssh_config": "--ssh-config",
    "ssh_extra_args": "--ssh-extra-args", "ssh_identity_file": "--ssh-identity-file", "nagios": "--nagios",
}  # fmt: skip
_RUNS_NOTHING = "No step would run, yet all would count as passed. Use --collect-only to list the steps."
_REFUSED = {
    **{name: (flag, "The inventory lists the hosts and says how to reach them.") for name, flag in _TESTINFRA.items()},
    "cacheshow": ("--cache-show", "There is no pytest cache to show. Past runs are in reports/."),
    "setupplan": ("--setup-plan", _RUNS_NOTHING),
    "setuponly": ("--setup-only", _RUNS_NOTHING),
    "pastebin": ("--pastebin", "It would publish the names and addresses of your hosts."),
}
"""Options that are refused in every mode, each with the reason."""
_OUTPUT_FILES = {"xmlpath": "--junit-xml", "log_file": "--log-file"}
"""Options that name a file for pytest to write, in some cases only after the last step."""
_REQUIRED_PLUGINS = (
    "python", "funcmanage", "terminal", "terminalreporter", "capture", "capturemanager", "assertion", "reports",
)  # fmt: skip
"""pytest plugins that a run needs. Some register a second object under another name."""

_MIN_QUOTA, _MAX_QUOTA = 10**6, 2**40
_LOCAL_WORKERS = "Workers must run on the control node. Use `-n NUMBER`."


def usage_error(*messages: str) -> pytest.UsageError:
    """Return a usage error with each message on a new line, wrapped to follow pytest's "ERROR: " prefix."""
    return pytest.UsageError(wrap("\n".join(messages), " " * len("ERROR: ")).lstrip())


def add_options(parser: pytest.Parser) -> None:
    group = parser.getgroup("requorum", "Requorum: recover an etcd cluster that has lost quorum")
    for option in OPTIONS.values():
        own = {"help": option.pytest_help, "metavar": option.pytest_value}
        group.addoption(option.flag, **option.settings | {key: text for key, text in own.items() if text})


def is_fleet(config: pytest.Config) -> bool:
    """Return whether this process is to check several inventories, or a directory of them."""
    given: list[str] = config.option.inventory or []
    if hasattr(config, "workerinput") or IN_FLEET in config.stash:
        return False
    has_several = len(given) > 1 or any(path and os.path.isdir(config.invocation_params.dir / path) for path in given)
    return has_several and place(config) == "checks"


def shows_every_step(config: pytest.Config) -> bool:
    """Return whether the checks of a fleet print each cluster's whole output, and not only failures."""
    return bool(config.option.verbose > 0 or config.option.collectonly)


def place(config: pytest.Config) -> Literal["runbook", "checks", "elsewhere"]:
    """Return where the tests on the command line are.

    Raises UsageError if runbook/ or checks/ is mixed with another path, or if one of Requorum's options is given without
    either. With no path, pytest would run Requorum's own test suite as the operator.
    """
    option = config.option
    if option.help or option.version or option.showfixtures or option.show_fixtures_per_test or option.markers:
        return "elsewhere"
    paths = [(config.invocation_params.dir / arg.partition("::")[0]).resolve() for arg in config.args]
    places = {_place_of(path) for path in paths}
    if places == {"runbook"}:
        return "runbook"
    if places == {"checks"}:
        return "checks"
    if "runbook" in places or "checks" in places:
        others = [arg for arg, path in zip(config.args, paths, strict=True) if _place_of(path) == "elsewhere"]
        what = (
            f"{others[0]} is in neither. If it is an inventory, put --inventory before it."
            if others
            else "Give only one of them."
        )
        if invocation.is_command():
            raise usage_error(
                f"{(others or config.args)[-1]} is not an option of pytest.",
                "Only options may follow `--`. If it is an inventory, give it with -i.",
            )
        raise usage_error("runbook/ and checks/ must each be run alone.", what)
    if ours := [known.flag for known in OPTIONS.values() if known.needs_path and known.values_in(option)]:
        raise usage_error(
            f"{ours[0]} was given, but no path says what to run.",
            "Use `pytest runbook/ ...` to recover the cluster, or `pytest checks/ ...` to check it.",
        )
    return "elsewhere"


def _place_of(path: Path) -> Literal["runbook", "checks", "elsewhere"]:
    if path == RUNBOOK or RUNBOOK in path.parents:
        return "runbook"
    return "checks" if path == CHECKS or CHECKS in path.parents else "elsewhere"


def mode_of(config: pytest.Config, where: Literal["runbook", "checks"]) -> Mode:
    """Return the mode of this run. Raises UsageError for any option that does not fit it."""
    option = config.option
    refuse_without(config, _REQUIRED_PLUGINS)
    if sys.flags.optimize or config.option.assertmode == "plain":
        raise usage_error(
            "python -O, PYTHONOPTIMIZE and --assert=plain are refused.",
            "They turn off or degrade assertions, so every precondition could pass.",
        )
    for name, (flag, why) in _REFUSED.items():
        if getattr(option, name, None):
            raise usage_error(f"{flag} is refused.", why)
    _refuse_other_machines(config)
    _refuse_unwritable(config)
    if getattr(option, "max_warnings", None) is not None:
        raise usage_error("--max-warnings is refused.", "pytest would exit with 6, which here means a refused run.")
    if (getattr(option, "numprocesses", None) or 0) < 0:
        raise usage_error(
            f"-n {option.numprocesses} is not a valid number of workers.", "Use `-n 3`, for example, or omit it."
        )
    if option.forks is not None and option.forks < 1:
        raise usage_error(f"--forks {option.forks} would check no cluster.", "Give at least 1, or omit the option.")
    if option.reason is not None and not option.reason.strip():
        raise usage_error("--reason is empty.", "Give a ticket or a sentence, or omit the option.")
    chosen = [flag for flag, mode in MODE_FLAGS.items() if getattr(option, mode)]
    if where == "checks":
        refused = [known for known in OPTIONS.values() if not known.is_accepted_by("check")]
        refused += DECISIONS if is_fleet(config) else ()
        if given := [known.flag for known in refused if known.values_in(option)]:
            raise usage_error(
                f"{given[0]} applies only to {invocation.name('recovery')}.",
                f"{invocation.name('checks')} never changes anything.",
            )
        return "checks"
    if len(chosen) > 1:
        raise usage_error(f"{' and '.join(chosen)} cannot be combined.", "Give only one of them.")
    mode = cast(Mode, MODE_FLAGS[chosen[0]] if chosen else "recovery")
    if option.restore is not None and not option.restore.strip() and mode != "abort":
        raise usage_error("--restore is empty.", "Give a snapshot file, HOST:PATH or a backup directory.")
    dry_run = ""  # The flag that makes this run change nothing.
    if option.collectonly:
        dry_run = "--collect-only"
    elif mode in ("plan", "preconditions"):
        dry_run = chosen[0]
    if option.plan_file is not None and (chosen or dry_run):
        other = dry_run or chosen[0]
        shown = invocation.name(mode) if other in ("--plan", "--abort") else other
        raise usage_error(f"--plan-file cannot be used with {shown}.", "It applies only to a recovery. Omit it.")
    if option.break_lock is not None:
        if dry_run:
            raise usage_error(f"--break-lock cannot be used with {dry_run}, which takes no locks.", "Omit it.")
        if not option.break_lock.strip():
            raise usage_error(
                "--break-lock needs the name of a run.",
                f"The refusal, or {invocation.name('plan')}, shows which run holds the lock.",
            )
    if dry_run or not (part := selection_of(config)):
        return mode
    if part in _SUBSETS.values():
        raise usage_error(
            f"{part} is refused for a run that changes hosts.",
            "A recovery must run every step, in order.",
            f"You can use {part} with --preconditions, {invocation.name('plan')}, --collect-only "
            f"and {invocation.name('checks')}.",
        )
    whole = "Omit that path." if invocation.is_command() else "Use `pytest runbook/`."
    raise usage_error(f"{part} is only part of the runbook.", f"A recovery must run every step, in order. {whole}")


def selection_of(config: pytest.Config) -> str:
    """Return the option or path that may leave out steps of the runbook; empty if there is none."""
    flags = [flag for name, flag in _SUBSETS.items() if getattr(config.option, name, None)]
    parts = [arg or "." for arg in config.args if (config.invocation_params.dir / arg).resolve() != RUNBOOK]
    return next(iter([*flags, *parts]), "")


def refuse_without(config: pytest.Config, plugins: tuple[str, ...]) -> None:
    """Raise UsageError if one of these plugins is disabled."""
    for name in plugins:
        if config.pluginmanager.is_blocked(name):
            raise usage_error(f"`-p no:{name}` is refused.", "Requorum needs that plugin.")


def refuse_watching(config: pytest.Config) -> None:
    """Raise UsageError for --looponfail, which takes over before pytest is configured."""
    if getattr(config.option, "looponfail", False) and place(config) != "elsewhere":
        raise usage_error("--looponfail is refused.", "Editing a local file must not run anything on a host.")


def _refuse_other_machines(config: pytest.Config) -> None:
    """Refuse remote workers: workers share the run's lock and permits, which are local files."""
    specs: list[str] = getattr(config.option, "tx", None) or []
    for spec in specs:
        if not re.fullmatch(r"(\d+\*)?popen", spec):
            raise usage_error(f"`--tx {spec}` is refused.", _LOCAL_WORKERS)
    if getattr(config.option, "px", None) or getattr(config.option, "rsyncdir", None):
        raise usage_error("--px and --rsyncdir are refused.", _LOCAL_WORKERS)


def _refuse_unwritable(config: pytest.Config) -> None:
    """Try pytest's output files now. A write error at the end would prevent the last block and the report."""
    for name, flag in _OUTPUT_FILES.items():
        given = getattr(config.option, name, None)
        if not given:
            continue
        path = Path(os.path.expandvars(given)).expanduser().absolute()
        try:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.open("a", encoding="utf-8").close()
        except OSError as error:
            raise usage_error(
                f"`{flag} {given}` cannot be written: {error.strerror or error}.",
                "Choose another file, or omit the option.",
            ) from None


def bound_workers(config: pytest.Config, hosts: int) -> None:
    """Start no more workers than there are hosts: no step could use them, and each takes time to start."""
    specs: list[str] = getattr(config.option, "tx", None) or []
    if getattr(config.option, "numprocesses", None) and len(specs) > hosts:
        config.option.numprocesses, config.option.tx = hosts, specs[:hosts]


def plain_request(config: pytest.Config) -> Request:
    """Return a request with the options that need no inventory and no interpretation."""
    interpreted = ("inventory", "restore", "to_revision", "undelete", "run_step", "assume_lost")
    names = {field.name for field in fields(Request)} & {option.attribute for option in OPTIONS.values()}
    values = {name: getattr(config.option, name) for name in names if name not in interpreted}
    given = {name: value for name, value in values.items() if value is not None}
    return Request(typed=invocation.current().typed, project=_find_project(config), **given)


def _find_project(config: pytest.Config) -> str:
    """Return the directory above the typed runbook/ or checks/; empty if it is the working directory."""
    here = config.invocation_params.dir.resolve()
    if TYPED_PATH in config.stash:
        project = Path(config.stash[TYPED_PATH]).parent
    elif bundle.IS_INSTALLED and not os.path.lexists(here / "runbook") and not os.path.lexists(here / "checks"):
        return ""  # The short form works here too, and adds no steps.
    else:
        project = PROJECT
    return "" if (here / project).resolve() == here else str(project)


def request_of(config: pytest.Config, mode: Mode) -> tuple[Request, Inventory]:
    """Return the request, and its one inventory with the flags merged into it. Raises UsageError."""
    given: list[str] = config.option.inventory or []
    if not given:
        raise usage_error(
            "No inventory was given.",
            "Name the cluster's file with `--inventory FILE`. To create one, run `requorum init` or copy "
            f"{bundle.shown('inventories/external.yaml')}.",
        )
    if len(given) > 1:
        raise usage_error(
            "--inventory was given more than once.",
            f"The runbook works on one cluster. Only {invocation.name('checks')} accepts several.",
        )
    try:
        inventory = load(config.invocation_params.dir / given[0])
        if problems := find_misplaced(inventory) or find_duplicates(inventory):
            raise InventoryError(problems)
    except InventoryError as error:
        raise usage_error("The inventory is invalid. Nothing was changed.", str(error)) from None
    confirm = config.option.confirm
    if confirm is not None and confirm != inventory.cluster:
        raise usage_error(
            f"`--confirm {confirm}` does not match the inventory's cluster, {inventory.cluster}.",
            "Nothing was changed.",
        )
    try:
        decisions = resolve_decisions(inventory, _typed_decisions(config))
    except DecisionError as error:
        raise usage_error(str(error), "Nothing was changed.") from None
    restore = config.option.restore or ""
    revision = _revision_of(config)
    undelete = _undelete_of(config)
    try:
        parse_location(undelete.backup if undelete else "")
        parse_location(restore)  # a URL with a password must not reach the journal
        identities = parse_identity_paths(config.option.identity)
    except ValueError as error:
        raise usage_error(f"The backup cannot be read: {error}.", "Nothing was changed.") from None
    request = replace(
        plain_request(config),
        inventory=given[0],
        decisions=decisions,
        restore="" if config.option.abort else os.path.expanduser(restore),  # no shell expands `--restore=~/x`
        restore_as_typed=restore,
        to_revision=revision,
        undelete=undelete,
        renew_certificates=_is_renewal(config, inventory),
        defragment=_is_defragmentation(config, inventory),
        run_step=_steps_to_try(config),
        drill=_is_drill(config, inventory),
        assume_lost=_assumed_losses(config, inventory),
        identities=tuple(map(str, identities)),
    )
    if mode == "checks" and os.path.isabs(given[0]):
        # The commands that a scheduled check prints are pasted in another directory, and need its record of the cluster.
        request = replace(request, reports=str(reports_of(config)))
    inventory = with_own_steps(inventory.with_identities(identities), config)
    return request, with_decisions(inventory, decisions)


def _find_excluded(config: pytest.Config, name: str) -> str:
    """Return the first given flag that cannot be combined with an option; empty if there is none."""
    return next((f"--{other}" for other in EXCLUDED[name] if OPTIONS[other].values_in(config.option)), "")


def _typed_decisions(config: pytest.Config) -> Decisions:
    """Return the flags as they were typed. An abort begins no work, so it ignores --replace and --quota."""
    lost, survivor, replaced = (_host_names(config, flag) for flag in ("--lost", "--survivor", "--replace"))
    if len(survivor) > 1:
        raise DecisionError("--survivor names more than one host. Name the one whose data is to be kept.")
    quota = 0
    for text in config.option.quota or ():
        if not _MIN_QUOTA <= (quota := parse_size(text)) <= _MAX_QUOTA:
            raise DecisionError(f"--quota needs a size between 1MB and 1TiB, such as 8GiB. Found {quoted(text)}.")
    if config.option.abort:
        replaced = ()
        quota = 0
    repair = "replace" if replaced else "quota"
    if (replaced or quota) and (other := _find_excluded(config, repair)):
        raise DecisionError(f"--{repair} cannot be combined with {other}, which makes no repair. Omit one of them.")
    retired = _host_names(config, "--retire")
    if retired and (other := _find_excluded(config, "retire")):
        raise DecisionError(f"--retire cannot be combined with {other}. Retire the hosts in a run of their own.")
    differences = tuple(sorted(set(config.option.accept_difference or ())))
    if unknown := [kind for kind in differences if kind not in DIFFERENCES]:
        raise DecisionError(f"--accept-difference needs one of {', '.join(DIFFERENCES)}. Found {quoted(unknown[0])}.")
    typed = Decisions.parse(
        f"{option.flag} {value}" for option in DECISIONS for value in option.values_in(config.option)
    )
    typed = replace(typed, retire=retired)
    return replace(typed, lost=lost, survivor="".join(survivor), replace=replaced, quota=quota, differences=differences)


def _host_names(config: pytest.Config, flag: str) -> tuple[str, ...]:
    """Return the hosts of a flag, which may be repeated or have commas."""
    names = [name.strip() for value in config.getoption(flag) or () for name in value.split(",")]
    if not all(names):
        raise DecisionError(f"{flag} has an empty host name. Give a name from etcd.hosts in the inventory.")
    return tuple(dict.fromkeys(names))


def _revision_of(config: pytest.Config) -> str:
    """Return the value of --to-revision, `RESCUE` for --rescue, or nothing. An abort ignores it. Raises UsageError."""
    given: str | None = config.option.to_revision
    if config.option.rescue and given is None:
        given = LATEST
    if given is None or config.option.abort:
        return ""
    if config.option.rescue and given != LATEST:
        raise usage_error("--rescue cannot stop at a revision.", "Omit it or --to-revision. Nothing was changed.")
    if given != LATEST and not _is_revision(given):
        raise usage_error(
            f"--to-revision needs a revision, which is a positive whole number, or `{LATEST}`. Found {quoted(given)}.",
            f"`{invocation.subcommand('history')}` shows the revisions that can be reached. Nothing was changed.",
        )
    return RESCUE if config.option.rescue else given.lstrip("0")


def _undelete_of(config: pytest.Config) -> UndeleteRequest | None:
    """Return the undelete that the options ask for, if any. An abort ignores them. Raises UsageError."""
    given = {name: tuple(dict.fromkeys(config.getoption(f"--{name}") or ())) for name in UNDELETE_OPTIONS}
    if config.option.abort or not any(given.values()):
        return None
    prefixes, keys, namespaces, revisions, backups = given.values()
    if empty := [name for name, values in given.items() if "" in values]:
        fault = f"--{empty[0]} is empty. Give it a value."
    elif not (prefixes or keys or namespaces):
        fault = (
            "--from-revision and --from-backup need `--undelete PREFIX`, `--undelete-key` or `--undelete-namespace`."
        )
    elif not (revisions or backups):
        history = invocation.subcommand("history")
        fault = f"An undelete needs `--from-revision N` or `--from-backup SNAPSHOT`. `{history}` shows the revisions."
    elif revisions[1:] or backups[1:]:
        fault = "An undelete has one source. Give --from-revision and --from-backup at most once."
    elif revisions and not _is_revision(revisions[0]):
        fault = f"--from-revision needs a positive whole number. Found {quoted(revisions[0])}."
    elif wrong := [name for name in namespaces if not re.fullmatch("[a-z0-9][a-z0-9-]{0,62}", name)]:
        fault = f"--undelete-namespace needs the name of one namespace. Found {quoted(wrong[0])}."
    elif other := _find_excluded(config, "undelete"):
        fault = f"{other} cannot be combined with an undelete, which only writes keys. Omit one of them."
    else:
        revision = int("".join(revisions) or 0)
        return UndeleteRequest(prefixes, namespaces, revision, os.path.expanduser("".join(backups)), keys)
    raise usage_error(fault, "Nothing was changed.")


def _is_renewal(config: pytest.Config, inventory: Inventory) -> bool:
    """Return whether --renew-certificates is given. An abort ignores it. Raises UsageError."""
    if config.option.abort or not config.option.renew_certificates:
        return False
    if inventory.kind == "statefulset":
        fault = (
            "does not apply to a StatefulSet. Renew the certificates in the Secret or volume that the pods mount, "
            "with the tool that issued them."
        )
    elif inventory.kind != "hosts":
        fault = (
            "does not apply to k3s or RKE2, which renew their own certificates when they start. "
            "Restart the service on one server at a time."
        )
    elif other := _find_excluded(config, "renew-certificates"):
        fault = f"cannot be combined with {other}. Renew the certificates in a run of their own."
    else:
        return True
    raise usage_error(f"--renew-certificates {fault}", "Nothing was changed.")


def _is_defragmentation(config: pytest.Config, inventory: Inventory) -> bool:
    """Return whether --defragment is given. An abort ignores it. Raises UsageError."""
    if config.option.abort or not config.option.defragment:
        return False
    if inventory.kind not in ("hosts", "statefulset"):
        fault = "does not apply to k3s or RKE2. A check prints the commands once a database is nearly full."
    elif other := _find_excluded(config, "defragment"):
        fault = f"cannot be combined with {other}. Defragment in a run of its own."
    elif config.option.preconditions:
        fault = "cannot be combined with --preconditions. A plan checks the same conditions, and changes nothing."
    else:
        return True
    raise usage_error(f"--defragment {fault}", "Nothing was changed.")


def _refuse_exercise(config: pytest.Config, inventory: Inventory, name: str) -> None:
    """Raise UsageError if a preview or a drill does not apply to the inventory, or to the other options."""
    if inventory.kind == "statefulset":
        fault = (
            "does not apply to a StatefulSet, whose recovery depends on volumes that only an outage lets Requorum read."
        )
    elif inventory.kind != "hosts":
        fault = "does not apply to k3s or RKE2, where Requorum changes nothing and runs no recovery itself."
    elif other := _find_excluded(config, name):
        fault = f"cannot be combined with {other}. Omit one of them."
    else:
        return
    raise usage_error(f"--{name} {fault}", "Nothing was changed.")


def _is_drill(config: pytest.Config, inventory: Inventory) -> bool:
    """Return whether --drill is given. An abort ignores it. Raises UsageError."""
    if config.option.abort or not config.option.drill:
        return False
    _refuse_exercise(config, inventory, "drill")
    if not inventory.drills and not config.option.plan:
        raise usage_error(
            f"A drill stops cluster {inventory.cluster}, and its inventory does not allow that. Nothing was changed.",
            f"To allow it, add the line `drills: true` to {inventory.path}.",
        )
    return True


def _assumed_losses(config: pytest.Config, inventory: Inventory) -> tuple[str, ...]:
    """Return the hosts of --assume-lost, by their names in the inventory. Raises UsageError."""
    if not config.option.assume_lost:
        return ()
    if not config.option.plan:
        raise usage_error(f"--assume-lost applies only to {invocation.name('plan')}.", "Nothing was changed.")
    _refuse_exercise(config, inventory, "assume-lost")
    try:
        names = [resolve_host(inventory, name, "--assume-lost") for name in _host_names(config, "--assume-lost")]
    except DecisionError as error:
        raise usage_error(str(error), "Nothing was changed.") from None
    return tuple(name for name in inventory.host_names if name in names)


def _steps_to_try(config: pytest.Config) -> tuple[str, ...]:
    """Return the values of --run-step. Raises UsageError."""
    names = tuple(dict.fromkeys(config.option.run_step or ()))
    if names and (other := _find_excluded(config, "run-step")):
        fault = f"--run-step cannot be combined with {other}. It only tries site steps on a healthy cluster."
        raise usage_error(fault, "Nothing was changed.")
    return names


def _is_revision(text: str) -> bool:
    return bool(re.fullmatch("[0-9]{1,19}", text)) and 0 < int(text) < 2**63


def reports_of(config: pytest.Config) -> Path:
    """Return the directory that contains the runs' directories."""
    return (config.invocation_params.dir / (config.option.reports or "reports")).resolve()


def private_directory(config: pytest.Config) -> Path:
    """Return a new temporary directory, which is removed when pytest exits."""
    directory = tempfile.mkdtemp(prefix="requorum-")
    config.add_cleanup(lambda: shutil.rmtree(directory, ignore_errors=True))
    return Path(directory)
