"""The certificates that a member's pod has."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime

from requorum.etcd.tls.certificates import OUTGOING, PAIRS, CertificateFile, Certificates
from requorum.etcd.tls.pem import certificates_of
from requorum.statefulset.facts.settings import Settings


@dataclass(frozen=True)
class PodCertificates:
    read: Certificates = field(default_factory=lambda: Certificates(()))
    time: datetime = field(default_factory=lambda: datetime.now(UTC))
    """By the clock of the pod's node, if any file was read."""
    unread: str = ""
    """Why some or all files were not read."""
    clock_offset: float = 0.0
    """How many seconds `time` is known to be ahead of the control node's clock."""


def list_certificate_files(settings: Settings, *, has_peers: bool) -> dict[str, str]:
    """Return the path of each certificate and CA bundle that is in use, by its setting. An unknown path is empty."""
    pairs = []
    listened = settings.get("listen-client-urls")
    if "https:" in listened or not listened:
        pairs += [PAIRS["server"], OUTGOING["server"]]
    if has_peers and any(url.startswith("https:") for url in settings.peer_urls):
        pairs += [PAIRS["peer"], OUTGOING["peer"]]
    paths = {}
    for pair in pairs:
        for setting in (pair.cert, pair.ca):
            if settings.written(setting):
                paths[setting] = settings.get(setting)
    return paths


def parse_certificates(output: Sequence[str], paths: Mapping[str, str]) -> PodCertificates:
    """Parse the output of `certificates.sh` for the result of `list_certificate_files`."""
    if "end" not in output or not (clock := output[0].removeprefix("time ")).isdecimal():
        return PodCertificates(unread="the pod's answer was incomplete")
    contents = {"": b""}
    path = ""
    for line in output:
        kind, _, text = line.partition(" ")
        if kind == "file":
            path = text
            contents[path] = b""
        elif kind == "pem":
            contents[path] += f"{text}\n".encode()

    files = []
    missing = set()
    for setting, path in paths.items():
        if certificates_of(contents.get(path, b"")):
            files.append(CertificateFile(setting, path, readable=True, pem=contents[path]))
        else:
            missing.add(path or f"the unknown path of `{setting}`")
    unread = f"no certificate could be read from {', '.join(sorted(missing))}" if missing else ""
    return PodCertificates(Certificates(tuple(files)), datetime.fromtimestamp(int(clock), UTC), unread)
