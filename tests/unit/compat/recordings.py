"""What each release has stored in a lab. tests/rehearsal/releases/record.py adds a release to the archive.

The archive has one directory for each commit:

    runs/           a recovery that was killed just before its forced start, and the signed run that finished it
    killed.json     what the release's own reader makes of the killed run
    hosts.json      what the killed run has left on each host
    fetched/        the copies of data that the finished run has fetched
    plan.json       the plan for that recovery
    backups/        a backup of the recovered cluster, encrypted if the release could do that
    identity        the key of that backup, which protects nothing else
    signers         the public key of the signature

The preview had neither plans nor seals nor backups. Three things are left out: the rendered reports, the archives of the
hosts' configuration, which have private keys, and the journals' hash chains, which `unpack` computes again.
"""

import hashlib
import io
import json
import lzma
import re
import tarfile
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cache
from pathlib import Path

ARCHIVE = Path(__file__).with_name("recorded.tar.xz")
CONF = "/etc/etcd/etcd.conf"
KEYS = 20
"""How many keys the recorded cluster has."""

_JOURNAL = "journal.jsonl"
_CHAIN = re.compile(rb',"previous":"[0-9a-f]{64}","hash":"[0-9a-f]{64}"\}$', re.MULTILINE)
_COMPRESSION = [{"id": lzma.FILTER_LZMA2, "dict_size": 32 << 20}]
"""The releases share most of their scripts, so the dictionary spans several of them."""


@dataclass(frozen=True)
class Place:
    """A host of another cluster, on which the files of a recorded host are to be put."""

    name: str
    peer_url: str
    member_id: int
    conf: str
    """The content of its etcd.conf."""


@dataclass(frozen=True)
class Recording:
    directory: Path

    @property
    def commit(self) -> str:
        return self.directory.name

    @property
    def killed(self) -> Path:
        """The directory of the killed run. Its name is the recovery's ID."""
        return min(self.directory.glob("runs/*"))

    @property
    def finished(self) -> Path:
        """The directory of the run that resumed it."""
        return max(self.directory.glob("runs/*"))

    @property
    def cluster(self) -> str:
        """The name of the recorded cluster."""
        return self.read_json("killed.json")["cluster"]

    def read_json(self, name: str) -> dict:
        return json.loads((self.directory / name).read_bytes())

    def transplant(self, places: list[Place]) -> dict[str, dict[str, str]]:
        """Return the files that the killed run would have left on these hosts, by host and path.

        Only names, addresses, IDs and the checksum of etcd.conf are replaced. The first host is the survivor.
        """
        hosts = self.read_json("hosts.json")
        marker = json.loads(hosts[0]["files"]["/var/lib/requorum/recovery.json"])
        id_by_url = {url: member_id for member_id, url in map(str.split, marker["members"])}
        replacements = {}
        for host, place in zip(hosts, places, strict=True):
            replacements[host["name"]] = place.name
            replacements[host["peer_url"]] = place.peer_url
            replacements[id_by_url[host["peer_url"]]] = f"{place.member_id:x}"
            replacements[_sha256(host["original_conf"])] = _sha256(place.conf)

        files_by_host = {}
        for host, place in zip(hosts, places, strict=True):
            files = host["files"] | {CONF: _repeat_edits(host["original_conf"], host["files"][CONF], place.conf)}
            files_by_host[place.name] = {path: _replace(text, replacements) for path, text in files.items()}
        return files_by_host


def _sha256(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()


def _replace(text: str, replacements: Mapping[str, str]) -> str:
    return re.sub("|".join(map(re.escape, replacements)), lambda match: replacements[match[0]], text)


def _repeat_edits(original: str, edited: str, conf: str) -> str:
    """Return `conf` with the variables that were changed between the other two."""
    for line in edited.splitlines():
        if line not in original.splitlines():
            variable = line.partition("=")[0]
            conf, count = re.subn(rf"(?m)^{variable}=.*", line, conf)
            if not count:
                conf += f"{line}\n"
    return conf


@cache
def _read_archive() -> dict[str, bytes]:
    plain = io.BytesIO(lzma.decompress(ARCHIVE.read_bytes()))  # tarfile would decompress it again at every step back.
    with tarfile.open(fileobj=plain) as archive:
        return {entry.name: archive.extractfile(entry).read() for entry in archive}


def list_recorded() -> set[str]:
    """Return the commits that the archive has."""
    return {name.partition("/")[0] for name in _read_archive()}


def unpack(commit: str, directory: Path) -> Recording:
    """Write a release's recording into a new subdirectory of `directory`."""
    assert commit in list_recorded(), f"{commit} is not recorded. Run: pytest tests/rehearsal/releases/record.py"
    for name, content in _read_archive().items():
        if name.startswith(f"{commit}/"):
            path = directory / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(_add_chain(content) if path.name == _JOURNAL else content)
    return Recording(directory / commit)


def add(*recordings: Recording) -> None:
    """Add releases to the archive."""
    files = dict(_read_archive())
    for recording in recordings:
        for path in sorted(filter(Path.is_file, recording.directory.rglob("*"))):
            content = path.read_bytes()
            assert b"PRIVATE KEY-----\n" not in content, path
            if path.name == _JOURNAL:  # Hashes cannot be compressed, and would be a third of the archive.
                content = _CHAIN.sub(b"}", content)
                assert _add_chain(content) == path.read_bytes(), f"{path} has another kind of hash chain"
            files[str(path.relative_to(recording.directory.parent))] = content

    plain = io.BytesIO()
    with tarfile.open(fileobj=plain, mode="w") as archive:
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            archive.addfile(entry, io.BytesIO(content))
    ARCHIVE.write_bytes(lzma.compress(plain.getvalue(), filters=_COMPRESSION))
    _read_archive.cache_clear()


def _add_chain(journal: bytes) -> bytes:
    """Return a journal as it was written. This must not use today's code, whose reading of the chain is under test."""
    lines = []
    previous = b"0" * 64
    for body in journal.splitlines():
        digest = hashlib.sha256(previous + b"\n" + body).hexdigest().encode()
        lines.append(b'%s,"previous":"%s","hash":"%s"}\n' % (body.removesuffix(b"}"), previous, digest))
        previous = digest
    return b"".join(lines)
