"""An OpenShift master: its configuration, what a recovery has noted down there, and what the steps need to find."""

from __future__ import annotations

import base64
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timezone
from typing import Literal

from cryptography import x509

from requorum.facts.runtime import PODS
from requorum.facts.shell import is_begun
from requorum.parsing import utf8
from requorum.parsing.urls import host_of
from requorum.platforms.openshift import config as master_config
from requorum.platforms.openshift import serving_certificate as openshift_serving_certificate
from requorum.platforms.openshift.config import MasterConfig

Component = Literal["api", "controllers"]
COMPONENTS: tuple[Component, ...] = ("api", "controllers")

ORIGINAL = "/var/lib/requorum/master-config.yaml"
"""master-config.yaml as the recovery found it, until every member is named again: each master has an order of its own."""

ENVIRONMENT = ("/etc/origin/master/master.env", "/etc/sysconfig/{origin,atomic-openshift}-master-api")
"""Where NO_PROXY of an API is; the second up to 3.9."""

KUBECONFIG = "/etc/origin/master/admin.kubeconfig"
_SCRIPT = "master-restart"
"""It came with the static pods (3.10)."""


def pending_path(component: Component) -> str:
    """The file that says that a component still runs with the configuration of before; executable once its restart began."""
    return f"/var/lib/requorum/restart-master-{component}"


RESTART_PENDING = {pending_path(one): one for one in COMPONENTS}
"""Of each such file, whose it is."""


def _part(name: str) -> str:
    return f"--- requorum: {name} ---"


MOVED_OUT = f"""
moved_out() {{  # a component that is a static pod: what to type to have its manifest back; fails where the node service has it
  local label="openshift\\.io/component[^a-z]+$1\\b" at
  [ -d {PODS} ] && ! grep -qsE "$label" {PODS}/* || return 1
  at=$(grep -lsE "$label" {PODS.rpartition("/")[0]}/*/* | head -n 1)
  echo "mv ${{at:-\\$(grep -rl 'openshift.io/component: $1' /root /home | head -n 1)}} {PODS}/"
}}
"""
"""Shell: `moved_out COMPONENT`. To stop etcd, OpenShift's documents have one move every manifest out of the folder."""

_NOTES, _SUM, _CONFIG, _WAS = map(_part, ("notes", "sum", "config", "found"))

_BEGIN = f"""#: the OpenShift master
[ -f {master_config.PATH} ] && [ -r {master_config.PATH} ] || {{
  [ $EUID -eq 0 ] && said='no such file' || said='Permission denied'  # who is not root may not even see that it is there
  echo "{master_config.PATH}: $said" >&2; exit 1; }}
echo '{_NOTES}'
{"".join(f"[ ! -e {pending_path(one)} ] || echo 'owes {one}'{chr(10)}" for one in COMPONENTS)}
{"".join(f"! {is_begun(pending_path(one))} || echo 'began {one}'{chr(10)}" for one in COMPONENTS)}
"""
_LASTING = f"""{MOVED_OUT}
# API and controllers are systemd units (up to 3.9); what is masked or gone is a static pod since, which {_SCRIPT} restarts.
units=({{atomic-openshift,origin}}-master-{{{",".join(COMPONENTS)}}}.service)
states=($(systemctl show -p LoadState "${{units[@]}}" 2>/dev/null))  # one for each, in their order
script=
for component in {" ".join(COMPONENTS)}; do
  for n in "${{!units[@]}}"; do
    one="${{units[n]}} ${{states[n]}}"
    [[ $one != *-"$component.service LoadState=loaded" ]] || {{ echo "unit ${{one% *}}"; continue 2; }}
  done
  script={_SCRIPT}
  ! back=$(moved_out "$component") || echo "moved $back"
done
for tool in $script oc curl; do
  command -v "$tool" >/dev/null || [ -x "/usr/local/bin/$tool" ] || echo "missing $tool"
done
[ -r {KUBECONFIG} ] || echo 'missing {KUBECONFIG}'
echo "clock $(date +%s)"
shows() {{ echo "$1 $(base64 -w0 < "$2") $2"; }}  # a certificate, to be judged by who reads this: openssl takes its time
sed -n 's,^[ -]*client-certificate-data: *\\([^ ]*\\),user \\1 {KUBECONFIG},p' {KUBECONFIG} 2>/dev/null | tr -d '\\042\\047\\r'
# What its API connects to etcd with: a file that is gone would be noticed at its restart, after the force.
awk '/^etcdClientInfo:/ {{on=1; next}}  /^[^ #]/ {{on=0}}
  on && $1 ~ /^(ca|certFile|keyFile):$/ {{print $1, ($2 ~ /^&/ ? $3 : $2)}}' \\
  {master_config.PATH} | tr -d '\\042\\047\\r' | while read -r key file; do
    [ -n "$file" ] || continue
    case $file in /*) ;; *) file=$(dirname {master_config.PATH})/$file;; esac
    [ -s "$file" ] || echo "missing $file"
    [ "$key" != certFile: ] || [ ! -s "$file" ] || shows client "$file"
  done
# What it serves with: its clients here have to call it by a name in that certificate.
file=$(awk '/^servingInfo:/ {{on=1; next}}  /^[^ #]/ {{on=0}}
  on && $1 == "certFile:" && (at = match($0, /[^ ]/)) && (!least || at < least) {{least = at; file = $2 ~ /^&/ ? $3 : $2}}
  END {{print file}}' {master_config.PATH} | tr -d '\\042\\047\\r')  # the least indented: namedCertificates has others
case $file in ''|/*) ;; *) file=$(dirname {master_config.PATH})/$file;; esac
[ -z "$file" ] || if [ -s "$file" ]; then shows serving "$file"; else echo "missing $file"; fi
echo "addresses $(hostname -I 2>/dev/null)"
sed -n 's/^[[:space:]]*NO_PROXY=/proxy /p' {" ".join(ENVIRONMENT)} 2>/dev/null
"""
_FILES = f"""echo '{_SUM}'; sha256sum < {master_config.PATH} || exit 1
echo '{_CONFIG}'; cat {master_config.PATH} || exit 1
printf '\\n%s\\n' '{_WAS}'; cat {ORIGINAL} 2>/dev/null || true"""
COMMAND = _BEGIN + _LASTING + _FILES
AGAIN = _BEGIN + _FILES
"""The configuration, and what a recovery has noted down: the rest costs most, and does not change while one runs."""


@dataclass(frozen=True, slots=True)
class Master:
    """What was read on one master.

    `found` is its configuration as a recovery found it, where one has edited it and not yet put every member back.
    `owes`: the components that still run with another configuration; `began`: those whose restart was cut off, or failed, and
    may run with this one. `no_proxy`: the names in NO_PROXY of its API.
    `missing`: what the steps need and the host does not have. `serving`: the names in the certificate of its API, none
    where it is not known; `addresses`: the host's own. `units`: the systemd units of its components, none for static pods.
    `moved`: what to type to have the manifests of its components back that the node service does not have.
    `ended`: which of the certificates have that its API, or `oc` there, needs, and when.
    """

    config: MasterConfig
    found: MasterConfig | None = None
    pending_restarts: tuple[Component, ...] = ()
    no_proxy: tuple[str, ...] = ()
    missing: tuple[str, ...] = ()
    serving: frozenset[str] = frozenset()
    addresses: tuple[str, ...] = ()
    began: tuple[str, ...] = ()
    units: tuple[str, ...] = ()
    moved: tuple[str, ...] = ()
    ended: tuple[str, ...] = ()

    def restart_command(self, component: Component) -> str:
        """What restarts a component there."""
        unit = next((one for one in self.units if one.endswith(f"-master-{component}.service")), "")
        return f"systemctl restart {unit}" if unit else f"{_SCRIPT} {component}"

    def with_pending_restart(self, component: Component) -> Master:
        """The same, once it is noted down that a component is to be restarted."""
        return replace(
            self, pending_restarts=tuple(one for one in COMPONENTS if one in {*self.pending_restarts, component})
        )

    def settled(self, component: Component) -> Master:
        """The same, once a component was restarted and proven."""
        return replace(self, pending_restarts=tuple(one for one in self.pending_restarts if one != component))

    @property
    def named(self) -> frozenset[str]:
        """The hosts that its configuration names as members'."""
        return frozenset(map(host_of, self.config.urls))


def parse(output: str, known: Master | None = None) -> Master:
    """The master from the output of COMMAND; of one that is known, from that of AGAIN.

    Raises ValueError, with file and line, for what cannot be read.
    """
    head, there, config = output.partition(f"{_CONFIG}\n")
    config, whole, was = config.partition(f"\n{_WAS}\n")
    if not there or not whole:
        raise ValueError(f"expected a master's configuration in {master_config.PATH}, found none")
    notes, _, digest = head.partition(f"{_SUM}\n")
    lines = [line.partition(" ") for line in notes.splitlines()]
    owed = {rest for kind, _, rest in lines if kind == "owes"}
    read = master_config.parse(utf8.verified_text(config, digest, master_config.PATH))
    return replace(
        known or _lasting(read, lines),
        config=read,
        found=master_config.parse(was) if was else None,
        pending_restarts=tuple(one for one in COMPONENTS if one in owed),
        began=tuple(rest for kind, _, rest in lines if kind == "began"),
    )


def _lasting(config: MasterConfig, lines: Sequence[tuple[str, str, str]]) -> Master:
    """What does not change while a recovery runs."""
    proxied = [name for kind, _, rest in lines if kind == "proxy" for name in rest.strip("\"'").split(",")]
    missing = [rest for kind, _, rest in lines if kind == "missing"]
    shown = [(kind, *rest.split(" ", 1)) for kind, _, rest in lines if kind in ("user", "client", "serving")]
    names = frozenset[str]()
    for pem in (pem for kind, pem, _ in shown if kind == "serving"):
        try:
            names = openshift_serving_certificate.names_of(base64.b64decode(pem, validate=True))
        except ValueError:
            missing.append(f"a certificate in the file that servingInfo.certFile of {master_config.PATH} names")
    clock = next((int(rest) for kind, _, rest in lines if kind == "clock"), 0)
    return Master(
        config,
        no_proxy=tuple(name.strip() for name in proxied if name.strip()),
        missing=tuple(missing),
        serving=names,
        addresses=tuple(one for kind, _, rest in lines if kind == "addresses" for one in rest.split()),
        units=tuple(rest for kind, _, rest in lines if kind == "unit"),
        moved=tuple(rest for kind, _, rest in lines if kind == "moved"),
        ended=_ended(((path, pem) for _, pem, path in shown), datetime.fromtimestamp(clock, timezone.utc)),
    )


def _ended(shown: Iterable[tuple[str, str]], now: datetime) -> tuple[str, ...]:
    """The files with none that is valid: of several users in a kubeconfig one will do, another may be from before a renewal."""
    ends: dict[str, list[datetime]] = {}
    for path, pem in shown:
        try:
            leaf = x509.load_pem_x509_certificate(base64.b64decode(pem, validate=True))
        except ValueError:
            continue  # what cannot be read has not ended: its API says more
        ends.setdefault(path, []).append(leaf.not_valid_after_utc)
    last = {path: max(times) for path, times in ends.items()}
    return tuple(f"{path} ended on {end:%Y-%m-%d %H:%M} UTC" for path, end in last.items() if end < now)
