"""Observe etcd's static pod, and set the timers of the fake node service."""

from lab import Lab, pods
from lab.spec import Host


def is_etcd_running(lab: Lab, host: Host) -> bool:
    return lab.run(host, "pidof etcd", check=False).returncode == 0


def set_times(lab: Lab, *hosts: Host, **seconds: float) -> None:
    """Shorten the node service's timings and restart it. The restart leaves containers running."""
    text = str(pods.timing(**seconds).content)
    for host in hosts:
        lab.run(host, f"mkdir -p $(dirname /{pods.TIMING}) && cat > /{pods.TIMING}", stdin=text)
        lab.run(host, f"systemctl restart {pods.UNIT}")
