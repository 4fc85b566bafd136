"""Read the state of a Compose service, in the terms of a systemd unit."""

from dataclasses import dataclass

from requorum.common.shell import assign, shell_script
from requorum.hosts.launchers.containers.docker import ENGINE, FENCE, FORCE

FUNCTION = (
    ENGINE
    + shell_script("hosts/launchers/containers/compose_state.sh")
    + assign(compose_fence=FENCE, compose_force=FORCE)
)
"""Shell: `compose_service` prints the state like `systemctl show`. Needs `etcd_lives` and `find_runtime`.

The fence and the forced start are listed as drop-ins while they are in effect. The unit file state is Docker's.
"""

KEYS = ("Engine", "Policy", "PolicyFile", "Launcher", "Attached")
"""The lines that `FUNCTION` prints besides those of a unit."""


@dataclass(frozen=True, slots=True)
class ComposeState:
    """What may start a Compose service's container."""

    is_engine_up: bool = True
    restart: str = "no"
    """The restart policy of the existing container, which may differ from that of the Compose file."""
    policy_files: tuple[str, ...] = ()
    """The files in which Docker keeps that policy. They are known only if Docker is not up."""
    launchers: tuple[str, ...] = ()
    """The enabled units that run `docker compose up` on the project."""
    attached: tuple[str, ...] = ()
    """The units in which that command is still running."""


def parse(output: str) -> ComposeState:
    lines = [line.partition("=") for line in output.splitlines()]
    engine, policy, *rest = (tuple(value for name, _, value in lines if name == key) for key in KEYS)
    return ComposeState(bool(engine), "".join(policy) or "no", *rest)
