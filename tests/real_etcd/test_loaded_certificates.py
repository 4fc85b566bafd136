"""A real etcd on loopback shows whether it uses its TLS files as they are now."""

import subprocess
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from lab import wait
from requorum.hosts.facts.pki import certificates
from requorum.hosts.facts.shell import CTL
from requorum.hosts.launchers.facts.preamble import variable_of
from tests.ports import free_ports
from tests.unit.made_certificates import KEYS, certificate


def write_files(directory: Path, prefix: str, issuer: str, days: int = 9) -> dict[str, str]:
    """Write the files of one port, and return their settings."""
    begins = datetime.now(UTC) - timedelta(days=1)
    contents = {
        "cert-file": certificate("leaf", issuer, ["127.0.0.1"], begins=begins, days=days),
        "key-file": KEYS["leaf"].private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption()),
        "trusted-ca-file": make_ca(directory, issuer),
    }
    settings = {}
    for name, content in contents.items():
        path = directory / f"{prefix}{name}"
        path.write_bytes(content)
        settings[f"{prefix}{name}"] = str(path)
    return settings


def make_ca(directory: Path, name: str) -> bytes:
    key = directory / f"{name}.key"
    key.write_bytes(KEYS[name].private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption()))
    return subprocess.check_output(["openssl", "req", "-x509", "-new", "-key", key, "-subj", f"/CN={name}"])


@pytest.mark.parametrize("release", [0, -1], ids=["oldest", "newest"])
def test_a_new_ca_needs_a_restart_and_a_new_certificate_does_not(etcds, release: int, tmp_path: Path) -> None:
    client_url, peer_url = (f"https://127.0.0.1:{port}" for port in free_ports(2))
    files = write_files(tmp_path, "", "ca") | write_files(tmp_path, "peer-", "ca")
    flags = [f"--{name}={path}" for name, path in files.items()]
    flags += [f"--data-dir={tmp_path}/data", "--client-cert-auth", "--peer-client-cert-auth"]
    flags += [f"--listen-client-urls={client_url}", f"--advertise-client-urls={client_url}"]
    flags += [f"--listen-peer-urls={peer_url}", f"--initial-advertise-peer-urls={peer_url}"]
    flags += [f"--initial-cluster=default={peer_url}"]
    variables = {variable_of(name): path for name, path in files.items()}
    variables |= {"PATH": etcds[release].path, "etcd_client_urls": client_url, "etcd_peer_url": peer_url}
    etcd = subprocess.Popen(["etcd", *flags], env={"PATH": etcds[release].path}, stderr=subprocess.DEVNULL)

    def run(script: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(["bash", "-c", script], env=variables, capture_output=True, text=True, timeout=60)

    def find_outdated() -> tuple[str, ...]:
        only_this_process = f'is_own_etcd() {{ [ "$1" = /proc/{etcd.pid} ]; }}\nfind_process() {{'
        script = certificates.LOADED.replace("find_process() {", only_this_process)
        return certificates.parse(run(script).stdout).rejected

    try:
        wait.until(lambda: run(f"{CTL}\nctl get x").returncode == 0, "etcd serves", 60)
        write_files(tmp_path, "", "ca", days=10)
        write_files(tmp_path, "peer-", "ca", days=10)
        assert find_outdated() == ()
        write_files(tmp_path, "peer-", "other")
        assert find_outdated() == ("peer",)
        write_files(tmp_path, "", "other")
        assert find_outdated() == ("server", "peer")
    finally:
        etcd.kill()
        etcd.wait()
