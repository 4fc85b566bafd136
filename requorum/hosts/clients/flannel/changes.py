"""The change that restarts flanneld."""

from __future__ import annotations

from dataclasses import dataclass, replace

from requorum.hosts.changes.base import ClientChange, quote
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

    @property
    def seconds(self) -> float:
        """The wait for flanneld, plus time for the etcd queries before and after it and for restarting Docker."""
        return self.patience + 45 + _DOCKER_SECONDS

    def describe(self) -> str:
        return RESTART

    def test(self) -> str:
        return f"[ ! -e {RESTART_PENDING} ]"

    def act(self) -> str:
        conf, patience = self.config, int(self.patience)
        tls = [word for flag, path in (("--cacert", conf.ca), ("--cert", conf.certificate), ("--key", conf.key)) if path
               for word in (flag, path)]  # fmt: skip
        tls_options = " ".join(map(quote, tls))
        urls = " ".join(quote(url.rstrip("/")) for url in conf.urls)
        return f"""v2() {{  # reads a key with quorum from the first endpoint that has it, or prints all responses
  local url answer said=
  for url in {urls}; do
    answer=$(curl -sS --max-time 5 {tls_options} "$url/v2/keys{conf.prefix}/$1?quorum=true" 2>&1)
    case $answer in '{{"action":"get"'*) return 0;; esac
    said+="$url: $answer; "
  done
  echo "$said"
  return 1
}}
state() {{ systemctl show {UNIT} -p ActiveState -p MainPID -p ExecMainStartTimestampMonotonic | tr '\\n' ' '; }}
said=$(v2 config) || {{
  echo "expected Flannel's network in etcd (v2 API, {conf.prefix}/config), found: $said flanneld was not restarted" >&2
  echo {quote(_NEXT)} >&2
  return 1
}}
before=$(state) begun=$SECONDS
systemctl reset-failed {UNIT} 2>/dev/null
chmod u+x {RESTART_PENDING}  # tells an abort that flanneld may have been restarted
[ -e {_SERVED} ] || cat {DOCKER_OPTIONS} 2>/dev/null > {_SERVED}
{RESTART} --no-block || return 1
until now=$(state) && [ "${{now#*MainPID=}}" != "${{before#*MainPID=}}" ] && [[ $now = *ActiveState=active* ]] &&
  subnet=$(sed -n 's/^FLANNEL_SUBNET=//p' {SUBNET} 2>/dev/null) && [ -n "$subnet" ]; do
  if [ $((SECONDS - begun)) -ge {patience} ]; then
    echo "expected a new flanneld process to be ready within {patience} s; found: before $before, now $now" >&2
    journalctl -u {UNIT} -n 5 --no-pager -o cat >&2
    return 1
  fi
  sleep 0.1
done
# The file has the subnet's first host address, and the key has its network address.
address=${{subnet%/*}} lease=
lease=${{address%.*}}.$((${{address##*.}} - 1))-${{subnet#*/}}
said=$(v2 "subnets/$lease") || {{
  echo "expected the lease of this host in etcd ({conf.prefix}/subnets/$lease), found: $said" >&2
  return 1
}}
if [ "$(cat {_SERVED})" != "$(cat {DOCKER_OPTIONS})" ] && systemctl is-active --quiet {DOCKER_UNIT}; then
  timeout {_DOCKER_SECONDS} systemctl restart {DOCKER_UNIT} || {{
    echo "Docker failed to restart. It needs a restart because Flannel gave this host a new subnet ($subnet)." >&2
    return 1
  }}
fi
rm -f {_SERVED} {RESTART_PENDING} && sync "$(dirname {RESTART_PENDING})" """

    def after(self, facts: Facts) -> Facts:
        flannel = Flannel.of(facts)
        if flannel is None:
            return facts
        return with_clients(facts, replace(flannel, active="active", queued=False, pending_restarts=()))
