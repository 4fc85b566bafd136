"""Changes of an OpenShift master's processes, and the note of how its configuration was found."""

from __future__ import annotations

from dataclasses import dataclass, replace

from requorum.changes.base import ClientChange, atomic_copy
from requorum.facts.client_host import Facts
from requorum.facts.runtime import NODE_UNITS, PODS
from requorum.facts.shell import is_begun
from requorum.platforms.openshift import config
from requorum.platforms.openshift import facts as openshift_facts
from requorum.platforms.openshift.api import CONTROLLERS_PORT, here, probe
from requorum.platforms.openshift.facts import Component

_RESTART = 120
"""Seconds for the restart itself: master-restart stops a container (30 s) and waits for its end (60 s) before it returns."""
_PATIENCE = {"api": 120, "controllers": 60}
"""Seconds for the proof, once it has returned. The API gives etcd 30 s at its start, and the next one may be put off."""


@dataclass(frozen=True)
class SaveOriginal(ClientChange):
    """Keep master-config.yaml as it was found, owner and mode too, until every member is named again."""

    def describe(self) -> str:
        return f"cp -a {config.PATH} {openshift_facts.ORIGINAL}"

    def test(self) -> str:
        return f"[ -f {openshift_facts.ORIGINAL} ]"

    def act(self) -> str:
        return atomic_copy(config.PATH, openshift_facts.ORIGINAL)

    def after(self, facts: Facts) -> Facts:
        if facts.master is None or facts.master.found:
            return facts
        return replace(facts, master=replace(facts.master, found=facts.master.config))


@dataclass(frozen=True)
class RestartMaster(ClientChange):
    """Restart the API or the controllers of one master, and prove that what answers is a new process that works.

    `command` restarts it (`Master.restart_command`). The exit code of master-restart proves nothing, and /healthz of the API
    proves no quorum: a write, a read, a watch and a delete through this very API do. Only then the note goes that says that
    the restart is owed.
    """

    component: Component
    server: str
    port: int
    command: str

    @property
    def seconds(self) -> float:
        return _RESTART + _PATIENCE[self.component]

    def describe(self) -> str:
        return self.command

    def test(self) -> str:
        return f"[ ! -e {openshift_facts.pending_path(self.component)} ]"

    def act(self) -> str:
        owed, patience = openshift_facts.pending_path(self.component), _PATIENCE[self.component]
        port = self.port if self.component == "api" else CONTROLLERS_PORT
        there = f"""{openshift_facts.MOVED_OUT}
! back=$(moved_out {self.component}) || {{  # what is stopped would not start again
  echo "expected the manifest of the {self.component} in {PODS}, found none: it was moved out; move it back: $back" >&2
  return 1; }}"""
        works = '[ "$(here get --raw /healthz/ready 2>&1)" = ok ] && probed'
        if self.component == "controllers":
            works = f'[ "$(curl -ksS --max-time 5 https://127.0.0.1:{port}/healthz 2>&1)" = ok ]'
        return f"""{"" if self.command.startswith("systemctl ") else there}
patience() {{ local left=$((end - SECONDS)); echo $((left < 1 ? 1 : left < 15 ? left : 15)); }}  # a request
{here(self.server, seconds="$(patience)")}
probed() {{
{probe(self.command)}
}}
works() {{ {works}; }}
listening() {{ ss -ltnp 'sport = :{port}' | grep -oE '(pid=|",)[0-9]+' | sort; }}  # with iproute 3.10: ("name",PID,
before=$(listening)
for name in atomic-openshift origin; do  # what failed again and again is started at once
  systemctl reset-failed "$name-master-{self.component}.service" 2>/dev/null
done
earlier=$(! {is_begun(owed)} || echo yes)
chmod u+x {owed}  # an abort has to know that it may have been restarted
said=$(timeout {_RESTART} {self.command} 2>&1); code=$?
begun=$SECONDS end=$((SECONDS + {patience})) cleared=
until now=$(listening) && [ -n "$now" ] && [ "$now" != "$before" ] && why=$(works 2>&1); do
  # A pod that failed without a quorum waits in back-off, for up to five minutes. What runs goes on meanwhile.
  if [ -z "$cleared$now" ] && [ -d {PODS} ] && [ $((SECONDS - begun)) -ge $([ -n "$before" ] && echo 30 || echo 5) ]; then
    cleared=yes
    for unit in {" ".join(NODE_UNITS)}; do
      ! systemctl is-active -q $unit || {{ echo "nothing listens on port {port}: $unit is restarted, which ends a back-off"
        systemctl restart $unit; }}
    done
  fi
  if [ $SECONDS -ge $end ]; then
    # Nothing was restarted: an abort has no need to, and would fail as this did. A stop that was cut off (124) may go on.
    [ -z "$now" ] || [ "$now" != "$before" ] || [ "$earlier" ] || [ $code -eq 124 ] || chmod u-x {owed}
    echo "expected another process of the {self.component} than before on port {port}, and that it says ok, within" \\
      "{patience} s; found: before ${{before:-none}}, now ${{now:-none}}; {self.command} said (exit $code):" \\
      "${{said:-nothing}}${{why:+; $why}}" >&2
    return 1
  fi
  sleep 0.3
done
rm -f {owed} && sync "$(dirname {owed})" """

    def after(self, facts: Facts) -> Facts:
        return replace(facts, master=facts.master.settled(self.component)) if facts.master else facts
