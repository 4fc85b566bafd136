"""The change that restarts flanneld."""

from dataclasses import dataclass, replace

from requorum.common.shell import assign, call, shell_script
from requorum.hosts.changes.base import ClientChange
from requorum.hosts.clients.flannel.config import FlanneldConf
from requorum.hosts.clients.flannel.facts import (
    DOCKER_OPTIONS,
    DOCKER_UNIT,
    RESTART,
    RESTART_PENDING,
    SUBNET,
    UNIT,
    Flannel,
)
from requorum.hosts.facts.client_host import Facts, with_clients

_NEXT = (
    "Check that etcd serves the v2 API: from 3.4 on, it needs ETCD_ENABLE_V2=true. "
    "Then check that Flannel's data is in the v2 store. The backup has a copy."
)
_DOCKER_SECONDS = 120
_SERVED = "/run/flannel/docker.requorum"
"""The options that Docker was started with. Kept until Docker uses this host's subnet, so that a rerun can finish the change.
"""


@dataclass(frozen=True)
class RestartFlannel(ClientChange):
    """Restart flanneld, and verify that a new process is ready and that this host's lease is in etcd.

    It first checks that flanneld's network configuration can be read with flanneld's own endpoints and certificates.

    In RHEL's package, docker.service requires flanneld.service, so systemd would also restart Docker and any etcd
    container. If that is the only member, flanneld, Docker and etcd then wait for each other forever. So flanneld is
    restarted on its own, which Flannel supports. Docker is restarted afterwards only if the subnet has changed.

    The file that records the pending restart is removed only after the verification.
    """

    config: FlanneldConf
    patience: float = 60
    """The seconds to wait for the new process."""
    not_planned = ("config", "patience")

    @property
    def seconds(self) -> float:
        """The wait for flanneld, plus time for the etcd queries before and after it and for restarting Docker."""
        return self.patience + 45 + _DOCKER_SECONDS

    def describe(self) -> str:
        return RESTART

    def test(self) -> str:
        return f"[ ! -e {RESTART_PENDING} ]"

    def act(self) -> str:
        config = self.config
        endpoints = [url.rstrip("/") for url in config.urls]
        return (
            shell_script("hosts/clients/flannel/restart.sh")
            + assign(flannel_unit=UNIT, flannel_note=RESTART_PENDING, flannel_subnet_file=SUBNET)
            + assign(flannel_ca=config.ca, flannel_cert=config.certificate, flannel_key=config.key)
            + assign(flannel_prefix=config.prefix, flannel_seconds=int(self.patience), flannel_advice=_NEXT)
            + assign(flannel_docker_unit=DOCKER_UNIT, docker_restart_seconds=_DOCKER_SECONDS)
            + assign(docker_options=DOCKER_OPTIONS, docker_served=_SERVED)
            + f"queue_flannel_restart() {{ {RESTART} --no-block; }}\n"
            + call("restart_flannel", *endpoints)
        )

    def after(self, facts: Facts) -> Facts:
        flannel = Flannel.of(facts)
        if flannel is None:
            return facts
        return with_clients(facts, replace(flannel, active="active", queued=False, pending_restarts=()))
