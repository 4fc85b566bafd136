"""The course of `requorum init`: check the options, draft, probe, validate, write and report."""

import re
import socket
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from requorum.cli.init.draft import Draft, DraftHost, is_unprivileged, template
from requorum.cli.init.from_ansible import draft_from_ansible
from requorum.cli.init.from_host import draft_from_host
from requorum.cli.init.health import is_cluster_healthy
from requorum.cli.init.launching import LaunchOptions, parse_launch_options
from requorum.cli.init.probe import Probe, apply_probes, probe_all
from requorum.cli.init.render import describe, render
from requorum.cli.init.target import parse_target
from requorum.hosts.clients.ansible.inventory import GROUP
from requorum.inventory import InventoryProblem, Ssh
from requorum.inventory import new_file as output
from requorum.inventory.address import name_fault
from requorum.inventory.first_steps import FirstSteps
from requorum.inventory.init_errors import InitError
from requorum.inventory.schema import service_name
from requorum.inventory.ssh_config import current_user
from requorum.remote import SudoRefusedError, credentials

_GENERIC_NAMES = ("", "requorum", "inventory", "hosts", "host")
_ENVIRONMENT_DIRS = ("inventory", "inventories", "environments")
"""Ansible projects have a directory for each environment in one of these."""


@dataclass(frozen=True, slots=True)
class Request:
    """The options of the command, by the same names."""

    output: Path
    from_ansible: Path | None = None
    from_host: str | None = None
    cluster: str | None = None
    group: str | None = None
    unit: str | None = None
    user: str | None = None
    identity_file: Path | None = None
    known_hosts: Path | None = None
    ask_pass: bool = False
    ask_become_pass: bool = False
    no_connect: bool = False
    local: bool = False
    launch_options: Sequence[tuple[str, str]] = ()
    """`--on` and the options that it applies to, each with its value, in the order in which they were typed."""


def init(request: Request, say: Callable[[str], None]) -> None:
    """Write the inventory, and pass progress and the summary to `say`. Raises InitError if nothing was written."""
    cluster = default_cluster(request) if request.cluster is None else request.cluster
    key, known_hosts = (path and path.absolute() for path in (request.identity_file, request.known_hosts))
    ssh = Ssh(request.user, None, key, known_hosts, is_unprivileged(request.user))
    unit = service_name(request.unit or "")
    if request.unit is not None and not unit:
        raise InitError("--unit: expected the name of a systemd service, such as etcd or etcd@main.service.")
    launching = parse_launch_options(request.launch_options)
    _require_valid_launching(launching)
    output.require_creatable(request.output)
    probes: dict[str, Probe] = {}
    passwords: Collection[str] = ()
    try:
        if request.from_host is not None or request.local:
            here = DraftHost(socket.gethostname(), socket.gethostname(), ssh, is_local=True)  # `ssh` is for the others
            given = here if request.from_host is None else _given_host(request.from_host, ssh)
            _require_valid_options(given.ssh, cluster)
            credentials.collect(ask_pass=request.ask_pass, ask_become_pass=request.ask_become_pass)
            say(f"Reading the member list on {given.address} ...")
            draft, probes = draft_from_host(given, unit, launching)
        elif request.from_ansible is not None:
            _require_valid_options(ssh, cluster)
            draft, passwords = draft_from_ansible(request.from_ansible, request.group or GROUP, ssh, _key_fault)
            _valid_text(draft, cluster, ())
            if not request.no_connect:
                credentials.collect(ask_pass=request.ask_pass, ask_become_pass=request.ask_become_pass)
                say("Logging in to the hosts to detect whether sudo is needed ...")
                # Without a user, Ansible logs in as the local one, and Requorum as root.
                probes = probe_all(
                    [h for h in draft.hosts if h in draft.etcd or h.name in draft.masters], current_user()
                )
        else:
            _require_valid_options(ssh, cluster)
            draft = template(ssh)
    except credentials.CredentialsError as error:
        otherwise = ["To write the inventory without logging in, add --no-connect."] if request.from_ansible else []
        raise InitError(str(error), *otherwise) from None
    draft = launching.apply(replace(apply_probes(draft, probes), unit=unit))
    steps = FirstSteps(request.output, _password_options(request, passwords, probes))
    text = _valid_text(draft, cluster, steps.as_comments())
    next_step = steps.describe_next(
        is_healthy=is_cluster_healthy(draft, probes), needs_editing=any(host.is_guess for host in draft.hosts)
    )
    output.create(request.output, text)
    say(describe(draft, cluster, request.output, probes, next_step))


def default_cluster(request: Request) -> str:
    """Return the name of the output file or of the Ansible environment, whichever is specific; otherwise `etcd`."""
    names = [request.output.stem]
    if (source := request.from_ansible) is not None and source.is_file():
        directory = source.absolute().parent
        names += [directory.name] if directory.parent.name in _ENVIRONMENT_DIRS else [source.stem]
    plain = (re.sub(r"[^A-Za-z0-9._-]+", "-", name).strip("._-")[:63] for name in names)
    return next((name for name in plain if name.lower() not in _GENERIC_NAMES), "etcd")


def _given_host(text: str, ssh: Ssh) -> DraftHost:
    target = parse_target(text)
    if target.user and ssh.user and target.user != ssh.user:
        raise InitError("--from-host and --user give different users. Keep one of them.")
    name = target.host if name_fault(target.host) is None else "host-" + re.sub(r"\W+", "-", target.host).strip("-")
    return DraftHost(name, target.host, replace(ssh, user=target.user or ssh.user, port=target.port))


def _require_valid_options(ssh: Ssh, cluster: str) -> None:
    """Let the loader judge the options, before any host is contacted."""
    if problems := output.find_problems(render(template(ssh), cluster, ())):
        options = ("--" + problem.field.rpartition(".")[2].replace("_", "-") for problem in problems)
        raise InitError(*(f"{option}: {_fault(problem)}" for option, problem in zip(options, problems, strict=True)))


def _require_valid_launching(options: LaunchOptions) -> None:
    for launching in (options.shared, *map(options.for_host, options.by_host)):
        problems = output.find_problems(render(replace(template(Ssh()), launching=launching), "etcd", ()))
        for problem in problems:
            key = problem.field.split(".")[1]
            if not key.startswith("hosts"):
                option = "setting" if key == "settings" else key.replace("_", "-")
                raise InitError(f"--{option}: {_fault(problem)}")


def _key_fault(path: Path) -> str:
    problems = output.find_problems(render(template(Ssh(identity_file=path)), "etcd", ()))
    return problems[0].found if problems else ""


def _valid_text(draft: Draft, cluster: str, commands: Sequence[str]) -> str:
    text = render(draft, cluster, commands)
    if problems := output.find_problems(text):
        raise InitError(
            f"The inventory {draft.origin} would not be valid:",
            *(f"{problem.field}: {_fault(problem)}" for problem in problems[:10]),
            "Correct the source, or run `requorum init` alone to get a template.",
        )
    return text


def _fault(problem: InventoryProblem) -> str:
    fault = re.sub(r",? in line \d+", "", problem.found)  # of a file that the operator never sees
    return f"expected {problem.expected}, found {fault}; fix: {problem.fix}."


def _password_options(request: Request, in_source: Collection[str], probes: Mapping[str, Probe]) -> list[str]:
    """Return the options that the next command needs to ask for passwords."""
    held, attempts = credentials.current(), probes.values()
    needs_login = "--ask-pass" in in_source and not any(
        attempt.logged_in and not attempt.host.is_local for attempt in attempts
    )
    needs_sudo = "--ask-become-pass" in in_source and all(attempt.error for attempt in attempts)
    needs_sudo |= any(
        isinstance(attempt.error, SudoRefusedError) and "password" in attempt.error.found for attempt in attempts
    )
    wanted = {
        "--ask-pass": request.ask_pass or (needs_login and held.ssh_password is None),
        "--ask-become-pass": request.ask_become_pass or (needs_sudo and held.become_password is None),
    }
    return [option for option, is_wanted in wanted.items() if is_wanted]
