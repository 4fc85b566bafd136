"""The change that restarts a process of an OpenShift master."""

from __future__ import annotations

from dataclasses import dataclass

from requorum.hosts.changes.base import ClientChange
from requorum.hosts.clients.openshift import facts as openshift_facts
from requorum.hosts.clients.openshift.api import CONTROLLERS_PORT, here, probe
from requorum.hosts.clients.openshift.facts import Component, Master
from requorum.hosts.facts.client_host import Facts, with_clients
from requorum.hosts.facts.shell import is_begun
from requorum.hosts.launchers.facts.runtime import NODE_UNITS, PODS

_RESTART_SECONDS = 120
"""Seconds for the restart command. master-restart stops a container (30 s) and waits for it to exit (60 s)."""
_VERIFY_SECONDS = {"api": 120, "controllers": 60}
"""Seconds for the verification. The API server waits 30 s for etcd at startup, and its next attempt may be delayed."""


@dataclass(frozen=True)
class RestartMaster(ClientChange):
    """Restart the API server or the controllers of one master, and verify that a new process is working.

    The exit code of master-restart proves nothing, and the API server's /healthz does not prove quorum. So the check
    writes, reads, watches and deletes an object through this API server. The file that records the pending restart is
    removed only after that.
    """

    component: Component
    server: str
    port: int
    command: str
    """The restart command (`Master.restart_command`)."""

    @property
    def seconds(self) -> float:
        return _RESTART_SECONDS + _VERIFY_SECONDS[self.component]

    def describe(self) -> str:
        return self.command

    def test(self) -> str:
        return f"[ ! -e {openshift_facts.pending_path(self.component)} ]"

    def act(self) -> str:
        pending, patience = openshift_facts.pending_path(self.component), _VERIFY_SECONDS[self.component]
        port = self.port if self.component == "api" else CONTROLLERS_PORT
        manifest_check = f"""{openshift_facts.MOVED_OUT}
! back=$(moved_out {self.component}) || {{  # without its manifest, the pod would not start again
  echo "The manifest of the {self.component} was moved out of {PODS}. Move it back:" >&2; echo "$back" >&2
  return 1; }}"""
        works = '[ "$(here get --raw /healthz/ready 2>&1)" = ok ] && probed'
        if self.component == "controllers":
            works = f'[ "$(curl -ksS --max-time 5 https://127.0.0.1:{port}/healthz 2>&1)" = ok ]'
        return f"""{"" if self.command.startswith("systemctl ") else manifest_check}
patience() {{ local left=$((end - SECONDS)); echo $((left < 1 ? 1 : left < 15 ? left : 15)); }}  # seconds for one request
{here(self.server, seconds="$(patience)")}
probed() {{
{probe(self.command)}
}}
works() {{ {works}; }}
listening() {{ ss -ltnp 'sport = :{port}' | grep -oE '(pid=|",)[0-9]+' | sort; }}  # iproute 3.10 prints ("name",PID,
before=$(listening)
for name in atomic-openshift origin; do  # clears systemd's start limit
  systemctl reset-failed "$name-master-{self.component}.service" 2>/dev/null
done
earlier=$(! {is_begun(pending)} || echo yes)
chmod u+x {pending}  # tells an abort that the process may have been restarted
said=$(timeout {_RESTART_SECONDS} {self.command} 2>&1); code=$?
begun=$SECONDS end=$((SECONDS + {patience})) cleared=
until now=$(listening) && [ -n "$now" ] && [ "$now" != "$before" ] && why=$(works 2>&1); do
  # A pod that failed without quorum waits in back-off for up to five minutes. Restarting the node keeps other pods running.
  if [ -z "$cleared$now" ] && [ -d {PODS} ] && [ $((SECONDS - begun)) -ge $([ -n "$before" ] && echo 30 || echo 5) ]; then
    cleared=yes
    for unit in {" ".join(NODE_UNITS)}; do
      ! systemctl is-active -q $unit || {{ echo "Nothing listens on port {port}. Restarting $unit to end the back-off."
        systemctl restart $unit; }}
    done
  fi
  if [ $SECONDS -ge $end ]; then
    # If nothing was restarted, an abort need not try and would fail too. A stop that timed out (124) may still complete.
    [ -z "$now" ] || [ "$now" != "$before" ] || [ "$earlier" ] || [ $code -eq 124 ] || chmod u-x {pending}
    echo "expected a new, healthy {self.component} process on port {port} within" \\
      "{patience} s; found: before ${{before:-none}}, now ${{now:-none}}; {self.command} printed (exit $code):" \\
      "${{said:-nothing}}${{why:+; $why}}" >&2
    return 1
  fi
  sleep 0.3
done
rm -f {pending} && sync "$(dirname {pending})" """

    def after(self, facts: Facts) -> Facts:
        master = Master.of(facts)
        return with_clients(facts, master.without_pending_restart(self.component)) if master else facts
