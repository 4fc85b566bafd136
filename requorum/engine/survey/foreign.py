"""Refuse a host whose etcd another tool has to recover. Changes nothing."""

from __future__ import annotations

from requorum.etcd.config.model import Launch, host_path
from requorum.facts.containers.docker import DOCKER, Container
from requorum.facts.deployment import foreign
from requorum.facts.deployment.discovery import Discovered
from requorum.facts.deployment.discovery_errors import DiscoveryError
from requorum.facts.deployment.offline import BITNAMI_DATA, find_data_dir
from requorum.facts.deployment.resolve import member_launches
from requorum.problems import Problem
from requorum.remote import Remote


class ForeignEtcdError(DiscoveryError):
    """It is known how a host runs etcd, and Requorum does not support that way."""


def refuse_foreign(name: str, remote: Remote, found: Discovered, unit: str) -> None:
    """Raise ForeignEtcdError if the host's etcd is not for Requorum to recover. Also raises RemoteError.

    It takes a round trip only if no member is apparent, or if the member's container starts a script.
    """
    if problem := _find_problem(name, remote, found, unit):
        raise ForeignEtcdError(problem)


def _find_problem(name: str, remote: Remote, found: Discovered, unit: str) -> Problem | None:
    launches, service = member_launches(found, unit), foreign.sole_service(found)
    if service and not launches:
        return _check_entry(name, remote, service)
    if launches:
        return next(
            filter(None, (_check_launch(name, remote, found, one) for one in launches if one and one.image)), None
        )
    if unit == DOCKER or found.has_compose_fence or found.rootless:
        return None
    return foreign.find_owner(name, found, _output(remote, foreign.COMMAND))


def _check_launch(name: str, remote: Remote, found: Discovered, launch: Launch) -> Problem | None:
    existing = (one for one in found.containers if (one.name, one.created.image) == (launch.container, launch.image))
    if not launch.executable and (container := next(existing, None)):
        return _check_entry(name, remote, container)
    mounts, data_dir = [to for _, to in launch.volumes], host_path(BITNAMI_DATA, launch.volumes)
    return foreign.check_command(name, launch.image, (launch.executable,), mounts, data_dir)


def _check_entry(name: str, remote: Remote, container: Container) -> Problem | None:
    image, data_dir = container.created.image, find_data_dir(container.created)
    if problem := foreign.check_command(name, image, container.created.words, data_dir=data_dir):
        return problem
    command = foreign.scripts_command(container)
    return foreign.check_scripts(name, image, _output(remote, command), data_dir) if command else None


def _output(remote: Remote, command: str) -> str:
    return remote.batch({"discovery": command})["discovery"].stdout
