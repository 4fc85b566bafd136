"""Fetch the programs that no Debian release of the lab has, and keep them in the state directory."""

import os
import shutil
import tempfile
from collections.abc import Callable, Iterable
from contextlib import closing
from functools import partial
from pathlib import Path

from lab import requirements, state
from lab.client import Client
from lab.errors import LabError
from lab.shell import run
from lab.spec import ALL_PROGRAMS, FETCHED_VERSIONS

_CERTIFICATE_VARIABLES = ("SSL_CERT_FILE", "SSL_CERT_DIR", "CURL_CA_BUNDLE", "REQUESTS_CA_BUNDLE")
_DEBIAN = "deb [signed-by={keyring}] http://deb.debian.org/debian {suite} main\n"


def directory(etcd: str) -> str:
    """Return the directory of the programs that `Spec.etcd` selects, after fetching them if necessary.

    Raises:
        LabError: the package client is missing or failed, or it delivered another version.
    """
    if etcd not in FETCHED_VERSIONS:
        return etcd
    target = state.base() / f"etcd-{etcd}"
    with state.locked(state.base() / "etcd.lock", "the fetched etcd versions"):
        if not target.is_dir():
            with tempfile.TemporaryDirectory(prefix=".etcd-", dir=state.base()) as name:
                work = Path(name)
                _keep(etcd, _FETCHERS[etcd](work), work / "programs").rename(target)
    return str(target)


def conda_program(package: str, name: str) -> Path:
    """Return a statically linked program of a conda-forge package, after fetching it if necessary. Raises LabError."""
    target = state.base() / "programs" / package.replace("=", "-") / name
    with state.locked(state.base() / "programs.lock", "the fetched programs"):
        if not target.exists():
            if shutil.which("micromamba") is None:
                raise LabError(f"{name} comes from conda-forge, and micromamba is not installed here")
            target.parent.mkdir(parents=True, exist_ok=True)
            with tempfile.TemporaryDirectory(prefix=".fetch-", dir=target.parent) as work:
                (unpack_conda_forge([package], Path(work)) / name).resolve().rename(target)
    return target


def version_in(programs: str | Path) -> str:
    """Return the version of the etcd in a directory, such as `3.2.21`."""
    return run([f"{programs}/etcd", "--version"]).stdout.split()[2]


def verify_members(etcd: str, clients: Iterable[Client]) -> None:
    """Raise LabError unless each client's member runs the version that `Spec.etcd` selects. Close the clients."""
    expected = version_in(directory(etcd))
    for client in clients:
        with closing(client):
            running = client.version()
        if running != expected:
            raise LabError(f"the member at {client.address} runs etcd {running}, not {expected}")


def _keep(wanted: str, source: Path, target: Path) -> Path:
    """Copy etcd's programs to the new directory `target`, after checking their version."""
    version = version_in(source)
    if not f"{version}.".startswith(f"{wanted}."):
        raise LabError(f"the package has etcd {version}, not {wanted}; pass a directory with etcd {wanted} to --etcd")
    target.mkdir()
    for program in ALL_PROGRAMS:
        if (source / program).exists():
            shutil.copy(source / program, target)
    return target


def _from_conda_forge(version: str, work: Path) -> Path:
    if shutil.which("micromamba") is None:
        raise LabError(
            f"etcd {version} comes from conda-forge, and micromamba is not installed here; "
            f"install it, or pass a directory with etcd {version} to --etcd"
        )
    return unpack_conda_forge([f"etcd={version}"], work)


def unpack_conda_forge(packages: list[str], work: Path) -> Path:
    """Install conda-forge packages below `work` with micromamba, and return the directory of their programs."""
    micromamba = shutil.which("micromamba") or "micromamba"
    variables = {name: os.environ[name] for name in _CERTIFICATE_VARIABLES if name in os.environ}
    places = ["--root-prefix", str(work / "cache"), "--prefix", str(work / "environment")]
    channel = ["--override-channels", "--channel", "conda-forge"]
    command = [micromamba, "create", "--yes", "--quiet", *places, *channel, *packages]
    run(command, timeout=600, extra_environment={**variables, "HOME": str(work)})
    return work / "environment/bin"


def unpack_debian(suite: str, work: Path, packages: tuple[str, ...] = ("etcd-server", "etcd-client")) -> Path:
    """Unpack packages of a Debian suite below `work`, and return the directory of their programs.

    apt gets a state of its own, so this machine's packages are untouched. Raises LabError if it fails.
    """
    for name in ("lists/partial", "cache/archives/partial"):
        (work / name).mkdir(parents=True)
    (work / "sources.list").write_text(_DEBIAN.format(keyring=requirements.KEYRING, suite=suite), encoding="utf-8")
    options = {
        "Dir::Etc::SourceList": work / "sources.list",
        "Dir::Etc::SourceParts": os.devnull,
        "Dir::State::Lists": work / "lists",
        "Dir::State::Status": os.devnull,
        "Dir::Cache": work / "cache",
        "APT::Sandbox::User": "root",  # apt's own user cannot write to `work`
    }
    apt = ["env", f"--chdir={work}", "apt-get", "-q", *(f"-o{name}={value}" for name, value in options.items())]
    run([*apt, "update", "--error-on=any"], timeout=600)
    run([*apt, "download", *packages], timeout=600)
    for package in work.glob("*.deb"):
        run(["dpkg-deb", "--extract", str(package), str(work / "unpacked")])
    return work / "unpacked/usr/bin"


_FETCHERS: dict[str, Callable[[Path], Path]] = {
    "3.2": partial(_from_conda_forge, "3.2"),
    "3.5.30": partial(unpack_debian, "forky"),
}
