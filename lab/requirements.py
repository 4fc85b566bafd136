"""Check and install what this machine needs to run a lab."""

import os
import platform
import shutil
import sys
import tempfile
from pathlib import Path

from lab import cgroups, mounts, state
from lab.errors import LabError
from lab.shell import Completed, run

# Program → Debian package.
PROGRAMS = {
    "mmdebstrap": "mmdebstrap",
    "systemd-nspawn": "systemd-container",
    "ip": "iproute2",
    "nft": "nftables",  # rehearsals cut hosts off from each other
    "mount": "mount",
    "nsenter": "util-linux",
    "unshare": "util-linux",
    "setpriv": "util-linux",
    "setsid": "util-linux",
    "mkfs.ext4": "e2fsprogs",
    "ssh": "openssh-client",
    "ssh-keygen": "openssh-client",
    "openssl": "openssl",
    "apt-config": "apt",
    "cp": "coreutils",
}
KEYRING = Path("/usr/share/keyrings/debian-archive-keyring.gpg")
SEE_EXAMPLE = "To see a recorded recovery, which needs neither root nor a lab, follow examples/README.md."


def missing_packages() -> list[str]:
    """Return the Debian packages that must be installed before a lab can run."""
    packages = {package for program, package in PROGRAMS.items() if shutil.which(program) is None}
    if not KEYRING.exists():
        packages.add("debian-archive-keyring")
    return sorted(packages)


def forbidden() -> str | None:
    """Return why this user or operating system cannot use or even inspect a lab, or None."""
    if platform.system() != "Linux":
        return f"The lab needs Linux; this is {platform.system()}."
    if os.geteuid() != 0:
        return "The lab must be run as root: it boots hosts, mounts file systems and creates a bridge."
    return None


def impossible() -> str | None:
    """Return why no lab can run here regardless of installed packages, or None. The probes change nothing."""
    if reason := forbidden():
        return reason
    try:
        cgroups.trees()
    except LabError as error:
        return f"The lab cannot run here: {error}."
    if shutil.which("unshare") is None or shutil.which("mount") is None:
        return None  # the probes need both, and `missing_packages` reports them
    return _probe_overlay() or _probe_namespaces() or _probe_bridge()


def missing() -> str | None:
    """Return why a lab cannot run here, or None if it can."""
    return impossible() or _describe_missing(missing_packages())


def find_obstacle() -> str | None:
    """Return why a lab could not run here even after `install`, or None."""
    return impossible() if _can_install() else missing()


def require_possible() -> None:
    """Raise LabError, and point to the example, if a lab could not run here even after `install`."""
    if obstacle := find_obstacle():
        raise LabError(f"{obstacle}\n{SEE_EXAMPLE}")


def require() -> None:
    """Raise LabError with the reason if a lab cannot run here."""
    reason = missing()
    if reason:
        raise LabError(reason)


def _describe_missing(packages: list[str]) -> str | None:
    if not packages:
        return None
    how = "run: python -m lab install" if _can_install() else "apt-get is not available, so install it manually"
    return f"Not installed here: {', '.join(packages)}; {how}"


def _can_install() -> bool:
    return shutil.which("apt-get") is not None


def install() -> list[str]:
    """Install the missing packages with apt-get and return their names. Install nothing if no lab can run here.

    Raises:
        LabError: no lab can run here, there is no apt-get, or it failed.
    """
    packages = missing_packages()
    reason = find_obstacle()
    if reason:
        raise LabError(reason)
    if packages:
        _apt_install(packages)
    return packages


def install_micromamba() -> None:
    """Install micromamba if it is missing and this machine's apt sources have it. Debian 12's do not."""
    if shutil.which("micromamba") or not _can_install():
        return
    if run(["apt-cache", "show", "micromamba"], check=False).stdout:
        _apt_install(["micromamba"])


def require_for_kubernetes(version: str) -> None:
    """Raise LabError unless this machine can fetch Kubernetes and build its images."""
    if platform.machine() != "x86_64":
        raise LabError(f"the lab builds Kubernetes' images only for x86_64; this machine is {platform.machine()}")
    if shutil.which("micromamba") is None:
        raise LabError(
            f"Kubernetes {version} comes from conda-forge, and micromamba is not installed here; nothing was built.\n"
            "Put micromamba in PATH (https://mamba.readthedocs.io has the instructions), then repeat the command."
        )


def _apt_install(packages: list[str]) -> None:
    quiet = {"DEBIAN_FRONTEND": "noninteractive"}
    run(["apt-get", "update", "-q"], timeout=600, extra_environment=quiet)
    run(["apt-get", "install", "-q", "-y", "--no-install-recommends", *packages], timeout=900, extra_environment=quiet)


_OVERLAY = """\
cd "$1" && mkdir lower upper work root || exit 1
mount -t overlay overlay -o lowerdir=lower,upperdir=upper,workdir=work root
"""


def _probe_overlay() -> str | None:
    """Return why no overlay can be mounted in the state directory, or None. Not every file system supports one."""
    place = next(path for path in (state.base(), *state.base().parents) if path.is_dir())
    try:
        with tempfile.TemporaryDirectory(prefix=".requorum-lab-", dir=place) as folder:
            done = run([*mounts.OWN, *mounts.ENTER, "sh", "-c", _OVERLAY, "sh", folder], check=False)
    except OSError as error:
        return f"The lab cannot run here: nothing can be written in {place} ({error.strerror})."
    if done.returncode != 0:
        return f"The lab cannot run here: no overlay can be mounted in {place} ({_stderr(done)})."
    return None


def _probe_namespaces() -> str | None:
    done = run(["unshare", "--net", "--pid", "--ipc", "--uts", "--cgroup", "--fork", "true"], check=False)
    if done.returncode != 0:
        return f"The lab cannot run here: no namespaces for its hosts ({_stderr(done)})."
    return None


# SIOCBRADDBR creates a bridge like `ip link add NAME type bridge`, and works before `ip` is installed.
_BRIDGE = """\
import fcntl, socket, sys
try:
    fcntl.ioctl(socket.socket(), 0x89A0, b"rqlabtest\\0")
except OSError as error:
    sys.exit(str(error))
"""


def _probe_bridge() -> str | None:
    # Probe in a new network namespace, so that this machine's network is untouched.
    done = run(["unshare", "--net", sys.executable, "-c", _BRIDGE], check=False)
    if done.returncode != 0:
        return f"The lab cannot run here: no bridge can be created ({_stderr(done)})."
    return None


def _stderr(done: Completed) -> str:
    return " ".join(done.stderr.split())
