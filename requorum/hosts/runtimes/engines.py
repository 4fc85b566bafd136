"""The ways in which a container engine starts etcd by itself: Docker's socket activation, and a restart policy."""

from dataclasses import dataclass

from requorum.common.shell import sh
from requorum.hosts.changes.base import ScriptChange
from requorum.hosts.launchers.containers.docker import START_ALONE

IS_DORMANT = "{ systemctl is-active -q docker.socket && ! systemctl is-active -q docker.service; } 2> /dev/null"
"""Shell condition: Docker is stopped, but any `docker` command would start it, and with it every unit that it wants."""

UPDATE_POLICY = """update_policy() {
  local deadline=$((SECONDS + 8)) said
  until said=$(timeout -k 1 10 docker update --restart="$1" "${@:2}" 2>&1); do
    [[ $said == *'Cannot update container'* && $SECONDS -lt $deadline ]] || { echo "$said" >&2; return 1; }
    sleep 0.2
  done
}
"""
"""Shell: `update_policy POLICY CONTAINER...`. It retries, because Docker fails if a crashing etcd has just exited."""


@dataclass(frozen=True)
class DisableRestarts(ScriptChange):
    """Remove a container's restart policy and stop it. Otherwise Docker starts it at boot, in spite of the unit's fence.

    Nothing needs to be undone: each start of the unit creates a new container, with the policy. Podman has no daemon.
    """

    container: str

    def describe(self) -> str:
        return sh(t"docker update --restart=no {self.container} && docker stop {self.container}")

    def test(self) -> str:
        return sh(t"""[[ $(docker --version 2> /dev/null) == Docker* ]] || return 0
! {IS_DORMANT:raw} || return 1
case $(timeout -k 1 10 docker container inspect \\
  -f '{{{{.HostConfig.RestartPolicy.Name}}}} {{{{.State.Running}}}}' {self.container} 2>&1) in
  'no false' | ' false' | *'No such container'*) ;;
  *) return 1;;
esac""")

    def act(self) -> str:
        advice = f"Docker is not responding, and may restart {self.container} later. Start Docker, then rerun:"
        return sh(t"""! {IS_DORMANT:raw} && timeout -k 1 10 docker version > /dev/null || {{
  printf '%s\\n  %s\\n' {advice} {START_ALONE} >&2; return 1; }}
{UPDATE_POLICY:raw}update_policy no {self.container} && timeout -k 1 20 docker stop {self.container} || holds""")

    seconds = 58
    """The sum of the script's timeouts."""


@dataclass(frozen=True)
class DisablePodmanRestarts(ScriptChange):
    """Remove a stopped container's restart policy. Old versions of Podman cannot, so the container is removed there.

    Otherwise podman-restart.service starts a fenced etcd at boot. The volumes stay.
    Nothing needs to be undone: each start of the unit creates a new container, with the policy.
    """

    container: str

    def describe(self) -> str:
        return sh(t"podman update --restart=no {self.container} || podman rm {self.container}")

    def test(self) -> str:
        return sh(t"""case $(timeout -k 1 10 podman container inspect \\
  -f 'policy={{{{.HostConfig.RestartPolicy.Name}}}}.' {self.container} 2>&1) in
  *policy=no.* | *policy=.* | *'no such container'*) ;;
  *) return 1;;
esac""")

    def act(self) -> str:
        return self.describe()
