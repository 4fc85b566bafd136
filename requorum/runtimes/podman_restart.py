"""Keep podman-restart.service from starting a fenced etcd at boot."""

from __future__ import annotations

from dataclasses import dataclass

from requorum.changes.base import Change, quote


@dataclass(frozen=True)
class DisablePodmanRestarts(Change):
    """Remove a stopped container's restart policy. Old versions of Podman cannot, so the container is removed there.

    Its volumes stay. Nothing needs to be undone: each start of the unit creates a new container, with the policy.
    """

    container: str

    def describe(self) -> str:
        return f"podman update --restart=no {quote(self.container)} || podman rm {quote(self.container)}"

    def test(self) -> str:
        return f"""case $(timeout -k 1 10 podman container inspect \\
  -f 'policy={{{{.HostConfig.RestartPolicy.Name}}}}.' {quote(self.container)} 2>&1) in
  *policy=no.* | *policy=.* | *'no such container'*) ;;
  *) return 1;;
esac"""

    def act(self) -> str:
        return self.describe()
