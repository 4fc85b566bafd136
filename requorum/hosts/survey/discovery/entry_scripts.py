"""Check the command and the entry scripts with which a container starts etcd. Changes nothing."""

from requorum.common.problems import Problem
from requorum.etcd.config import bitnami
from requorum.etcd.config.model import Launch, host_path
from requorum.hosts.launchers.containers.docker import Container
from requorum.hosts.launchers.facts import (
    foreign,
)
from requorum.hosts.launchers.facts.discovery import Discovered
from requorum.hosts.launchers.facts.offline import find_data_dir
from requorum.hosts.survey.discovery.reading import run_patiently
from requorum.remote import Remote


def check_launch(name: str, remote: Remote, discovered: Discovered, launch: Launch) -> Problem | None:
    for container in discovered.containers:
        if not launch.executable and (container.name, container.created.image) == (launch.container, launch.image):
            return check_entry(name, remote, container)
    mounts, data_dir = [to for _, to in launch.volumes], host_path(bitnami.DATA_DIR, launch.volumes)
    return foreign.check_command(name, launch.image, (launch.executable,), mounts, data_dir)


def check_entry(name: str, remote: Remote, container: Container) -> Problem | None:
    image, data_dir = container.created.image, find_data_dir(container.created)
    if problem := foreign.check_command(name, image, container.created.words, data_dir=data_dir, container=container):
        return problem
    command = foreign.scripts_command(container)
    return foreign.check_scripts(name, container, run_patiently(remote, command).stdout) if command else None
