"""Create a lab's secrets: etcd TLS certificates like those of the OpenShift installer, and SSH keys.

The certificates follow OpenShift 3.11, roles/etcd/tasks/certificates. The CN is the host name, and the SANs are its
address and name. Server and peer certificates have both extended key usages and last 1825 days. The CA is called
etcd-signer@<epoch> and is on the first host. In a cluster with a past, it is an intermediate CA, and the key of its
root is on no host.
"""

import base64
import json
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from lab import layouts
from lab.shell import run
from lab.spec import Host, Spec

DAYS = "1825"

_REQUEST = "[req]\ndistinguished_name = name\n[name]\n"
_CA_USAGE = (
    "basicConstraints = critical,CA:TRUE\nkeyUsage = critical,keyCertSign,cRLSign\nsubjectKeyIdentifier = hash\n"
)
_CA_EXTENSIONS = f"{_REQUEST}[v3]\n{_CA_USAGE}"


def make_ca(directory: Path, *, is_intermediate: bool = False) -> None:
    """Create `ca.key` and `ca.crt` in `directory`. An intermediate CA gets a root of its own, in `root/` below it."""
    directory.mkdir(parents=True, exist_ok=True)
    config = directory / "make-ca.cnf"
    config.write_text(_CA_EXTENSIONS, encoding="ascii")
    name = f"etcd-signer@{int(time.time())}"
    if is_intermediate:
        root = directory / "root"
        root.mkdir()
        _make_self_signed(root, "Example Root CA", config)
        _issue(root, directory / "ca", 1, f"/CN={name}", _CA_USAGE)
    else:
        _make_self_signed(directory, name, config)
    config.unlink()


def _make_self_signed(directory: Path, name: str, config: Path) -> None:
    made = ["-keyout", str(directory / "ca.key"), "-out", str(directory / "ca.crt")]
    subject = ["-subj", f"/CN={name}", "-config", str(config), "-extensions", "v3"]
    run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-sha256", "-days", DAYS, *subject, *made])


def root_of(ca: Path) -> Path:
    """Return the root certificate of the CA in this directory. It is all that a client trusts."""
    root = ca / "root/ca.crt"
    return root if root.exists() else ca / "ca.crt"


def chain_of(ca: Path) -> bytes:
    """Return what follows a certificate of this CA in its file: the intermediate CA, if there is one."""
    return (ca / "ca.crt").read_bytes() if (ca / "root").exists() else b""


def bundle_of(ca: Path) -> bytes:
    """Return the content of a member's trusted CA file: any intermediate CA, and then the root."""
    return chain_of(ca) + root_of(ca).read_bytes()


def make_certificate(ca: Path, target: Path, serial: int, common_name: str, names: str, usage: str) -> None:
    """Create `<target>.key` and `<target>.crt`, signed by the CA in `ca`. The certificate's chain follows it.

    Args:
        ca: directory of the CA.
        target: path without suffix.
        serial: unique within this CA.
        common_name: CN of the subject; empty for none.
        names: subjectAltName in openssl syntax, such as `IP:192.0.2.1,DNS:m1.example.com`; empty for none.
        usage: extendedKeyUsage in openssl syntax.
    """
    text = f"basicConstraints = CA:FALSE\nkeyUsage = digitalSignature,keyEncipherment\nextendedKeyUsage = {usage}\n"
    if names:
        text += f"subjectAltName = {names}\n"
    _issue(ca, target, serial, f"/CN={common_name}" if common_name else "/O=lab", text)
    with target.with_suffix(".crt").open("ab") as file:
        file.write(chain_of(ca))


def _issue(ca: Path, target: Path, serial: int, subject: str, text: str) -> None:
    """Create a key and its certificate. `text` has the extensions, in openssl syntax."""
    request = target.with_suffix(".csr")
    extensions = target.with_suffix(".ext")
    extensions.write_text(text, encoding="ascii")
    config = target.with_suffix(".cnf")
    config.write_text(_REQUEST, encoding="ascii")
    asked = ["-subj", subject, "-config", str(config), "-out", str(request)]
    key = ["-newkey", "rsa:2048", "-nodes", "-keyout", str(target.with_suffix(".key"))]
    run(["openssl", "req", "-new", "-sha256", *key, *asked])
    signer = ["-CA", str(ca / "ca.crt"), "-CAkey", str(ca / "ca.key"), "-set_serial", str(serial)]
    signed = ["-in", str(request), "-extfile", str(extensions), "-out", str(target.with_suffix(".crt"))]
    run(["openssl", "x509", "-req", "-sha256", "-days", DAYS, *signer, *signed])
    for path in (request, extensions, config):
        path.unlink()


def make_all(directory: Path, hosts: tuple[Host, ...], spec: Spec) -> None:
    """Create all keys and certificates of a lab in `directory` (mode 0700).

    The result is `ca/`, `<short>/server.*`, `<short>/peer.*`, `<short>/ssh_host_ed25519_key*`,
    `client.*` (for the lab's own client), `id_ed25519*` (for the operator) and `known_hosts`.
    """
    directory.mkdir(parents=True, exist_ok=True)
    directory.chmod(0o700)
    ca = directory / "ca"
    make_ca(ca, is_intermediate=spec.has_past_on_hosts)
    # With authentication, etcd's JSON gateway rejects a client certificate that has a common name.
    client_name = "" if spec.requires_login else "lab-client"
    with ThreadPoolExecutor(max_workers=2) as pool:
        waiting = []
        for host in hosts:
            own = directory / host.short
            own.mkdir(exist_ok=True)
            names, usage = f"IP:{host.address},DNS:{host.name}", "serverAuth,clientAuth"
            if host.layout_name != layouts.DEFAULT:  # the other layouts also listen on the loopback address
                names += ",IP:127.0.0.1"
            for offset, kind in enumerate(("server", "peer")):
                serial = 16 + 2 * host.index + offset
                waiting.append(pool.submit(make_certificate, ca, own / kind, serial, host.name, names, usage))
            waiting.append(pool.submit(_make_ssh_key, own / "ssh_host_ed25519_key", f"root@{host.short}"))
        waiting.append(pool.submit(make_certificate, ca, directory / "client", 8, client_name, "", "clientAuth"))
        waiting.append(pool.submit(_make_ssh_key, directory / "id_ed25519", f"{spec.user}@lab"))
        for job in waiting:
            job.result()
    lines = []
    for host in hosts:
        kind, key = (directory / host.short / "ssh_host_ed25519_key.pub").read_text(encoding="ascii").split()[:2]
        where = [host.address, host.name, host.short]
        shown = [f"[{name}]:{spec.ssh_port}" if spec.ssh_port != 22 else name for name in where]
        lines.append(f"{','.join(shown)} {kind} {key}\n")
    (directory / "known_hosts").write_text("".join(lines), encoding="ascii")


def kubeconfig(host: Host, secrets: Path) -> str:
    """Return the administrator's kubeconfig for this host's API server, as JSON (which is valid YAML)."""

    def data(path: str) -> str:
        return base64.b64encode((secrets / path).read_bytes()).decode("ascii")

    cluster = {"certificate-authority-data": data("master-ca/ca.crt"), "server": f"https://{host.name}:8443"}
    user = {"client-certificate-data": data("admin.crt"), "client-key-data": data("admin.key")}
    content = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "lab", "cluster": cluster}],
        "users": [{"name": "system:admin", "user": user}],
        "contexts": [{"name": "lab", "context": {"cluster": "lab", "user": "system:admin"}}],
        "current-context": "lab",
    }
    return json.dumps(content, indent=1) + "\n"


def _make_ssh_key(path: Path, comment: str) -> None:
    path.unlink(missing_ok=True)
    run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", comment, "-f", str(path)])
