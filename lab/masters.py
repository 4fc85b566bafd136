"""OpenShift masters in a lab: their files as an installation leaves them, and helpers to query them.

Source: OpenShift 3.11, roles/openshift_control_plane/templates/master.yaml.v1.j2. The API server, the controllers and
the tools are fakes: see lab/standins.
"""

from collections.abc import Iterable
from pathlib import Path

from lab import machine, pki, standins, wait
from lab.docker import File, Link
from lab.hosts import LabHosts
from lab.parallel import in_parallel
from lab.spec import Host
from lab.state import Record

FOLDER = "etc/origin/master"
CONFIG = f"/{FOLDER}/master-config.yaml"
API, CONTROLLERS = "origin-master-api.service", "origin-master-controllers.service"

_UNIT = """\
[Unit]
Description=Stand-in for the master {what} of OpenShift
After=network.target etcd.service

[Service]
EnvironmentFile=-/etc/origin/master/master.env
ExecStart=/usr/bin/python3 /{place}/{script} --config={config}
Restart=always
RestartSec=5s

[Install]
WantedBy=multi-user.target
"""

_CONFIG = """\
admissionConfig:
  pluginConfig:
    BuildDefaults:
      configuration:
        apiVersion: v1
        env: []
        kind: BuildDefaultsConfig
aggregatorConfig:
  proxyClientInfo:
    certFile: aggregator-front-proxy.crt
    keyFile: aggregator-front-proxy.key
apiLevels:
- v1
apiVersion: v1
authConfig:
  requestHeader:
    clientCA: front-proxy-ca.crt
controllerConfig:
  election:
    lockName: openshift-master-controllers
  serviceServingCert:
    signer:
      certFile: service-signer.crt
      keyFile: service-signer.key
controllers: '*'
corsAllowedOrigins:
- (?i)//127\\.0\\.0\\.1(:|\\z)
- (?i)//localhost(:|\\z)
dnsConfig:
  bindAddress: 0.0.0.0:8053
  bindNetwork: tcp4
etcdClientInfo:
  ca: master.etcd-ca.crt
  certFile: master.etcd-client.crt
  keyFile: master.etcd-client.key
  urls:
{urls}
etcdStorageConfig:
  kubernetesStoragePrefix: kubernetes.io
  kubernetesStorageVersion: v1
  openShiftStoragePrefix: openshift.io
  openShiftStorageVersion: v1
kind: MasterConfig
kubeletClientInfo:
  ca: ca.crt
  certFile: master.kubelet-client.crt
  keyFile: master.kubelet-client.key
  port: 10250
kubernetesMasterConfig:
  apiServerArguments:
    storage-backend:
    - etcd3
    storage-media-type:
    - application/vnd.kubernetes.protobuf
  controllerArguments:
    cluster-signing-cert-file:
    - /etc/origin/master/ca.crt
  masterCount: {count}
  podEvictionTimeout: null
masterClients:
  openshiftLoopbackKubeConfig: openshift-master.kubeconfig
masterPublicURL: https://{name}:8443
oauthConfig:
  grantConfig:
    method: auto
  identityProviders:
  - challenge: true
    login: true
    mappingMethod: claim
    name: ldap
    provider:
      apiVersion: v1
      bindPassword: not-a-real-password
      kind: LDAPPasswordIdentityProvider
servingInfo:
  bindAddress: 0.0.0.0:8443
  bindNetwork: tcp4
  certFile: master.server.crt
  clientCA: ca.crt
  keyFile: master.server.key
  maxRequestsInFlight: 500
  requestTimeoutSeconds: 3600
"""


def config(record: Record, host: Host) -> str:
    """Return master-config.yaml. A master lists its own member first; masters without one each use a different order.

    The first master has the indentation of the installer's template, plus an administrator's comments. The others have
    the indentation that the installer's later edits leave, with the dash directly under `urls`.
    """
    hosts, masters = record.hosts, record.masters
    at = masters.index(host)
    order = [host, *(peer for peer in hosts if peer != host)] if host in hosts else [*hosts[at:], *hosts[:at]]
    lead = "    - " if at == 0 else "  - "
    lines = [f"{lead}https://{member.name}:2379" for member in order]
    if at == 0 and len(lines) > 1:
        lines[1] += "   # rack 2"
        lines.insert(1, "    # the others")
    return _CONFIG.format(urls="\n".join(lines), count=len(masters), name=host.name)


def make_certificates(secrets: Path, hosts: tuple[Host, ...]) -> None:
    """Create the masters' CA, their server and administrator certificates, and their etcd client certificates."""
    ca = secrets / "master-ca"
    pki.make_ca(ca)
    pki.make_certificate(ca, secrets / "admin", 2, "system:admin", "", "clientAuth")
    pki.make_certificate(ca, secrets / "kubelet-client", 3, "system:openshift-node-admin", "", "clientAuth")
    for host in hosts:
        own, names = secrets / host.short, f"IP:{host.address},DNS:{host.name}"
        pki.make_certificate(ca, own / "master", 16 + host.index, host.name, names, "serverAuth")
        pki.make_certificate(secrets / "ca", own / "etcd-client", 100 + host.index, host.name, names, "clientAuth")


def files(record: Record, host: Host, secrets: Path) -> Iterable[File]:
    """Yield the files of a master, whether its components run as units or as static pods."""
    own = secrets / host.short
    yield File(CONFIG.lstrip("/"), config(record, host), 0o600)
    yield File(f"{FOLDER}/master.env", "DEBUG_LOGLEVEL=2\nNO_PROXY=.svc,.cluster.local,172.30.0.1\n", 0o600)
    for place in (f"{FOLDER}/admin.kubeconfig", "root/.kube/config"):
        yield File(place, pki.kubeconfig(host, secrets), 0o600)
    for name, source in (
        ("master.etcd-ca.crt", pki.root_of(secrets / "ca")),
        ("master.etcd-client.crt", own / "etcd-client.crt"),
        ("master.etcd-client.key", own / "etcd-client.key"),
        ("ca.crt", secrets / "master-ca/ca.crt"),
        ("master.kubelet-client.crt", secrets / "kubelet-client.crt"),
        ("master.kubelet-client.key", secrets / "kubelet-client.key"),
        ("master.server.crt", own / "master.crt"),
        ("master.server.key", own / "master.key"),
    ):
        yield File(f"{FOLDER}/{name}", source.read_bytes(), 0o600)
    yield File("usr/local/bin/oc", standins.text("oc.py"), 0o755)


def scripts() -> Iterable[File]:
    """Yield the master-* scripts that came with static pods in 3.10. They also handle systemd units."""
    for name in ("master-restart", "master-exec", "master-logs"):
        yield File(f"usr/local/bin/{name}", standins.text(name), 0o500)


def unit_files() -> Iterable[File | Link]:
    """Yield the API server and the controllers as systemd units, as in OpenShift up to 3.9."""
    for name in standins.MASTER_PROCESSES:
        yield File(f"{standins.PLACE}/{name}", standins.text(name), 0o644)
    for unit, what, script in ((API, "API", "master_api.py"), (CONTROLLERS, "controllers", "master_controllers.py")):
        text = _UNIT.format(what=what, script=script, place=standins.PLACE, config=CONFIG)
        yield File(f"etc/systemd/system/{unit}", text, 0o644)
        yield Link(f"etc/systemd/system/multi-user.target.wants/{unit}", f"/etc/systemd/system/{unit}")


def oc(host: Host, words: str) -> str:
    """Return an `oc` command line that targets the host's own API server."""
    return f"oc --config=/{FOLDER}/admin.kubeconfig --server=https://{host.name}:8443 --request-timeout=15s {words}"


def edit_config(lab: LabHosts, host: Host, lines: str) -> None:
    """Edit master-config.yaml with Python `lines` that modify the parsed dict `c`. Keys get sorted, as by the installer."""
    script = (
        f"import yaml\np = '{CONFIG}'\nc = yaml.safe_load(open(p))\n{lines}\n"
        "t = yaml.safe_dump(c, default_flow_style=False)\nopen(p, 'w').write(t)\n"
    )
    lab.run(host, "python3 -", stdin=script)


def ready(lab: LabHosts, host: Host) -> bool:
    """Return whether the host's API server is ready and its controllers are healthy."""
    if not all(machine.listens(lab.record, host, port) for port in (8443, 8444)):
        return False  # polling with `oc` would take CPU time from the processes that are starting
    api = lab.run(host, oc(host, "get --raw /healthz/ready"), check=False)
    controllers = lab.run(host, "curl -ksS --max-time 5 https://127.0.0.1:8444/healthz", check=False)
    return (api.stdout, controllers.stdout) == ("ok", "ok")


def wait_ready(lab: LabHosts, hosts: Iterable[Host] | None = None, within: float = 90) -> None:
    """Wait up to `within` seconds until API server and controllers are ready on every master, or on `hosts`."""

    def wait_for_host(host: Host) -> None:
        wait.until(lambda: ready(lab, host), f"API and controllers on {host.name} are ready", within)

    in_parallel(wait_for_host, list(lab.record.masters if hosts is None else hosts))
