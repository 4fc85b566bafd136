"""Turn the outputs of a survey's batch into the facts of one host. No I/O."""

import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, TypeVar

from requorum.etcd.api.responses import Api, parse_list
from requorum.etcd.config.model import ConfigSource, EtcdConfig, MissingFileError
from requorum.etcd.tls.certificates import UNREAD
from requorum.hosts.facts import marker
from requorum.hosts.facts.host import FactName, HostFacts
from requorum.hosts.facts.machine import system as machine
from requorum.hosts.facts.pki import ca, certificate_requests, certificates
from requorum.hosts.facts.pki.certificate_requests import NO_REQUESTS
from requorum.hosts.facts.state import api as members
from requorum.hosts.facts.state import v2_api
from requorum.hosts.launchers.facts import compose_settings, config_files, process
from requorum.hosts.launchers.facts.discovery_errors import unreadable_file
from requorum.hosts.launchers.facts.service import Unit
from requorum.hosts.platform import Platform
from requorum.hosts.runtimes.registry import parse_unit
from requorum.hosts.survey.answers import RERUN, Answers
from requorum.hosts.survey.clients import parse_clients
from requorum.hosts.survey.errors import ConfigMovedError, as_remote_error
from requorum.remote import (
    Output,
)
from requorum.remote import lock as hostlock
from requorum.remote.probes.files import parse_files
from requorum.run.unknown import Needed

Found = TypeVar("Found")

_UNASKED = Api(None, None, linear=False, error="etcd is not running")


def parse_host(
    name: str,
    outputs: Mapping[str, Output],
    platforms: Sequence[Platform[Any]],
    source: ConfigSource,
    known: HostFacts | None = None,
) -> HostFacts:
    """Parse the outputs of a batch. Facts that the batch did not include are taken from `known`."""
    answers = Answers(name, outputs, known.unknown if known else None)

    def require(
        fact: FactName, needed: Needed, parse: Callable[[str], Found], before: Callable[[HostFacts], Found]
    ) -> Found:
        if known is not None and fact not in outputs:
            return before(known)
        return answers.require(fact, needed, parse)

    def attempt(
        fact: FactName, parse: Callable[[str], Found], placeholder: Found, before: Callable[[HostFacts], Found]
    ) -> Found:
        if fact not in outputs:
            return placeholder if known is None else before(known)
        return answers.attempt(fact, parse, placeholder)

    clients = parse_clients(answers, platforms, known.clients if known else {})
    api = attempt("api", lambda text: members.parse_api(text, outputs["api"].stderr), _UNASKED, lambda f: f.api)
    if "members" in outputs:
        api = replace(api, members=answers.require("members", Needed.QUORUM, parse_list))
    parse_machine = partial(machine.parse, known=known.machine if known else None, now=time.time())
    host = require("machine", Needed.DISK, parse_machine, lambda facts: facts.machine)
    if "versions" in outputs:
        host = answers.require("versions", Needed.SERVICE, partial(machine.parse_versions, known=host))
    if "conf" in outputs:  # without a pod's manifest, the unit cannot be read either
        answers.require("conf", Needed.SETTINGS, lambda text: _require_files(name, text, source))
    unit = require("unit", Needed.SERVICE, parse_unit, lambda facts: facts.unit)
    parse_config = partial(_parse_config, name, source=source, unit=unit, version=host.etcd_version)
    recovery_marker, forced_by, restored_by = require(
        "mark", Needed.MARKER, marker.parse_all, lambda facts: (facts.marker, facts.forced_by, facts.restored_by)
    )
    facts = HostFacts(
        name=name,
        machine=host,
        conf=require("conf", Needed.SETTINGS, parse_config, lambda facts: facts.conf),
        unit=unit,
        processes=require("process", Needed.PROCESSES, process.parse, lambda facts: facts.processes),
        api=api,
        certificates=attempt("certificates", certificates.parse, UNREAD, lambda facts: facts.certificates),
        marker=recovery_marker,
        forced_by=forced_by,
        restored_by=restored_by,
        lock=require("lock", Needed.LOCK, hostlock.parse, lambda facts: facts.lock),
        ca=attempt("ca", ca.parse, ca.NO_CA, lambda facts: facts.ca),
        issuing=attempt("issuing", certificate_requests.parse, NO_REQUESTS, lambda facts: facts.issuing),
        clients=clients,
        move=known.move if known else None,
        bin_dir=known.bin_dir if known else "",
        neighbours=known.neighbours if known else (),
        companions=known.companions if known else (),
        v2=attempt("v2", v2_api.parse, v2_api.NOT_QUERIED, lambda facts: facts.v2),
    )
    # Without a process, there is no member whose answers could have been missed.
    if facts.processes:
        answers.refuse_if_unknown("api", Needed.QUORUM)
        if facts.enables_v2:
            answers.refuse_if_unknown("v2", Needed.V2_KEYS)
    still_unknown = {fact: why for fact, why in known.unknown.items() if fact not in outputs} if known else {}
    unknown = still_unknown | answers.unknown
    if host.is_clock_unknown:
        unknown["clock"] = "`date` printed no time"
    return replace(facts, unknown=unknown)


def _require_files(name: str, output: str, source: ConfigSource) -> None:
    files = parse_files(output)
    paths = config_files.paths_of(source)
    if paths and not any(path in files for path in paths):  # The command also names each file that is missing.
        raise ValueError(f"no answer about {paths[0]}")
    for path in source.required:
        if path not in files.texts and path not in files.unreadable:
            raise ConfigMovedError(name, expected="etcd's settings", found=f"no {path}", advice=RERUN)


def _parse_config(name: str, output: str, source: ConfigSource, unit: Unit, version: str) -> EtcdConfig:
    """Return the settings in the output of the `conf` command. Raises ValueError or UnexpectedOutputError."""
    files = parse_files(output)
    for path, reason in files.unreadable.items():
        raise as_remote_error(unreadable_file(name, path, reason))
    try:
        if (current := compose_settings.updated(source, files)) is None:
            raise ConfigMovedError(name, expected="etcd's settings", found="a changed service", advice=RERUN)
        return current.as_read_by(version, unit.advisor.env_dialect).parse(files.texts)
    except MissingFileError as error:
        raise ConfigMovedError(name, expected="etcd's settings", found=str(error), advice=RERUN) from None
