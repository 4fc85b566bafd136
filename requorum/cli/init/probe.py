"""Log in to the hosts of a draft to detect whether sudo is needed. Nothing is changed on a host."""

from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass, replace

from requorum.cli.init.draft import Draft, DraftHost
from requorum.common.shell import sh
from requorum.hosts.launchers.facts.runtime import MASTER_CONFIG
from requorum.remote import LoginRefusedError, Remote, RemoteError
from requorum.remote.prepare import prepare_logins

PROBE_SECONDS = 5
"""The deadline for connecting. It is shorter than a run's: dead hosts are expected, and their settings can be inferred."""
_CONCURRENT = 16
_IS_MASTER = sh(t"[ -e {MASTER_CONFIG} ]")


@dataclass(frozen=True, slots=True)
class Probe:
    host: DraftHost
    """The host, with the settings that were detected."""
    logged_in: bool
    error: RemoteError | None = None
    """Why the login failed or, after a login, why sudo did."""
    is_master: bool = False


def probe(host: DraftHost, other_user: str | None = None, seconds: float = PROBE_SECONDS) -> Probe:
    """Log in to a host, and verify sudo unless the user is root.

    `other_user` is tried if the host has no user and refuses the default one.
    """
    detected: DraftHost | None = None
    try:
        if host.is_local:
            detected = host
            with closing(Remote(host)) as remote:
                return Probe(host, True, is_master=remote.run(_IS_MASTER).exit == 0)
        with closing(Remote(_with_sudo(host, False), connect_seconds=seconds)) as remote:
            detected = _with_sudo(host, remote.run('[ "$EUID" = 0 ]').exit != 0)
            if not detected.ssh.sudo:
                return Probe(detected, True, is_master=remote.run(_IS_MASTER).exit == 0)
        with closing(Remote(detected, connect_seconds=seconds)) as remote:
            return Probe(detected, True, is_master=remote.run(_IS_MASTER).exit == 0)
    except RemoteError as error:
        is_refused_by_host = isinstance(error, LoginRefusedError) and not error.jump
        if is_refused_by_host and other_user and host.ssh.user is None:
            second = probe(replace(host, ssh=replace(host.ssh, user=other_user)), seconds=seconds)
            if second.logged_in:
                return second
        return Probe(detected or host, detected is not None, error)


def probe_all(hosts: Sequence[DraftHost], other_user: str | None = None) -> dict[str, Probe]:
    """Probe the hosts concurrently, except those whose address is a guess. Return the results by name.

    Raises CredentialsError if a key's passphrase is not given, or if ssh cannot be used.
    """
    known = [host for host in hosts if not host.is_guess]
    prepare_logins(known)
    with ThreadPoolExecutor(_CONCURRENT) as pool:
        return {attempt.host.name: attempt for attempt in pool.map(lambda host: probe(host, other_user), known)}


def apply_probes(draft: Draft, probes: Mapping[str, Probe]) -> Draft:
    """Return the draft with the detected settings. Other hosts follow a detected one that had the same user."""
    by_user = {
        h.ssh.user: probes[h.name].host.ssh
        for h in draft.hosts
        if h.name in probes and probes[h.name].logged_in and not h.is_local
    }

    def apply(host: DraftHost) -> DraftHost:
        attempt = probes.get(host.name)
        if attempt and attempt.logged_in:
            return replace(host, ssh=attempt.host.ssh)
        like = by_user.get(host.ssh.user, host.ssh)
        remarks = (*host.remarks, "The login failed when this file was written.") if attempt else host.remarks
        return replace(host, ssh=replace(host.ssh, user=like.user, sudo=like.sudo), remarks=remarks)

    return replace(draft, etcd=tuple(map(apply, draft.etcd)), clients=tuple(map(apply, draft.clients)))


def _with_sudo(host: DraftHost, sudo: bool) -> DraftHost:
    return replace(host, ssh=replace(host.ssh, sudo=sudo))
