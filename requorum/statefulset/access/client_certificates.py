"""Find the expired client certificates beside a member's own, such as in the same Secret."""

from __future__ import annotations

import posixpath
import shlex
from contextlib import suppress
from pathlib import Path

from requorum.etcd.tls.clients import describe_expired_clients
from requorum.etcd.tls.clocks import Clock
from requorum.etcd.tls.pem import certificates_of
from requorum.inventory import EtcdAuth
from requorum.statefulset.access.kubectl import Kubectl
from requorum.statefulset.access.shell import load_script
from requorum.statefulset.facts.certificates import PodCertificates, parse_certificates
from requorum.statefulset.facts.objects import Pod

_ENDINGS = ("crt", "pem", "cert", "cer")


def list_expired_clients(kubectl: Kubectl, pod: Pod, own: PodCertificates, auth: EtcdAuth | None) -> list[str]:
    """Return a note if there are any. Without a shell in the member's image, only a local `etcd.auth.cert` is read."""
    paths = [file.path for file in own.read.files]
    contents = {}
    if auth and auth.cert:
        paths.append(auth.cert)
        with suppress(OSError):
            contents[auth.cert] = Path(auth.cert).read_bytes()
    directories = sorted({posixpath.dirname(path) for path in paths})
    patterns = [f"{shlex.quote(directory)}/*.{ending}" for directory in directories for ending in _ENDINGS]
    script = f"set -- {' '.join(patterns)}\n{load_script('certificates.sh')}"
    words = ["exec", pod.name, "-c", pod.container["name"], "--", "sh", "-c", script]
    shown = f"kubectl exec {pod.name}: read the client certificates"
    output = kubectl.attempt(words, host=pod.name, shown=shown).stdout.splitlines()
    listed = [line.removeprefix("file ") for line in output if line.startswith("file ")]
    for file in parse_certificates(output, {path: path for path in listed}).read.files:
        contents[file.path] = file.pem

    leaves = {}
    for path, pem in contents.items():
        if chain := certificates_of(pem):
            leaves[path] = chain[0]
    return describe_expired_clients(pod.name, leaves, own.read, Clock(pod.name, own.time, own.clock_offset))
