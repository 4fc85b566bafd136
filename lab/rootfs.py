"""Build the root file system that all hosts share. It is built once and never modified."""

import hashlib
import shutil
from pathlib import Path

from lab import copies, docker, images, mounts, state
from lab.errors import LabError
from lab.shell import run
from lab.spec import ALL_PROGRAMS, WITH_ENGINE

# The packages of an etcd host. Python is left out on purpose: the runbook must work without it.
PACKAGES = (
    "systemd",
    "systemd-sysv",
    "dbus",
    "openssh-server",
    "etcd-server",
    "etcd-client",
    "ca-certificates",
    "iproute2",
    "sudo",
    "procps",
    "openssl",
    "less",
)

# Additional packages for the fakes of OpenShift and Docker (lab/standins).
STANDIN_PACKAGES = ("python3", "python3-yaml", "curl")

# Additional packages for Kubernetes. Its own programs are in a layer above (lab.kubernetes_programs).
KUBERNETES_PACKAGES = ("containerd", "runc", "curl")

# Additional packages for the topologies with a container engine.
_DOCKER = ("docker.io", "docker-cli", "docker-compose")
ENGINE_PACKAGES = {
    "compose": _DOCKER,
    "docker-run": _DOCKER,  # the same packages, so that both share one root file system
    "podman": ("podman", "crun", "netavark", "nftables"),
}

# These units are not needed, and each slows down every boot.
MASKED = (
    "systemd-logind.service",
    "systemd-pstore.service",
    "systemd-networkd.service",
    "systemd-networkd.socket",
    "systemd-firstboot.service",
    "systemd-update-utmp.service",
    "systemd-update-utmp-runlevel.service",
    "systemd-binfmt.service",
    "systemd-hwdb-update.service",
    "systemd-udevd.service",
    "systemd-udev-trigger.service",
    "systemd-journal-catalog-update.service",
    "systemd-user-sessions.service",
    "e2scrub_reap.service",
    "e2scrub_all.timer",
    "apt-daily.timer",
    "apt-daily-upgrade.timer",
    "dpkg-db-backup.timer",
    "fstrim.timer",
    "getty@tty1.service",
    "console-getty.service",
    "getty-static.service",
    "dev-hugepages.mount",
    "dev-mqueue.mount",
    "sys-kernel-debug.mount",
    "sys-kernel-tracing.mount",
    "sys-kernel-config.mount",
    "sys-fs-fuse-connections.mount",
    "modprobe@.service",
    "kmod-static-nodes.service",
    "proc-sys-fs-binfmt_misc.automount",
)

# These generators handle things that lab hosts lack (encrypted disks, rc.local, terminals). They run on every boot and
# daemon-reload, and take half of its time.
GENERATORS = (
    "cryptsetup",
    "debug",
    "getty",
    "gpt-auto",
    "hibernate-resume",
    "integritysetup",
    "rc-local",
    "run",
    "system-update",
    "sysv",
    "veritysetup",
)

SSHD = """\
Include /etc/ssh/sshd_config.d/*.conf
HostKey /etc/ssh/ssh_host_ed25519_key
KbdInteractiveAuthentication no
PasswordAuthentication no
UsePAM yes
UseDNS no
X11Forwarding no
PrintMotd no
MaxStartups 100:30:200
AcceptEnv LANG LC_*
Subsystem sftp /usr/lib/openssh/sftp-server
"""

# RHEL 7 keeps its journal in memory by default.
JOURNALD = "[Journal]\nStorage=volatile\nRuntimeMaxUse=64M\nRateLimitIntervalSec=0\n"

SUDOERS = "ops ALL=(ALL:ALL) NOPASSWD: ALL\n"

# Increment this when the code below changes what it builds.
RECIPE = 2


def packages(topology: str, flannel: bool = False, release: str = "bookworm") -> tuple[str, ...]:
    """Return the packages to install for a topology, with or without Flannel."""
    if topology == "container":
        return (*PACKAGES, *docker.packages(release), *STANDIN_PACKAGES)
    if topology in ENGINE_PACKAGES:
        return (*PACKAGES, *ENGINE_PACKAGES[topology])
    if topology == "kubeadm":
        return (*PACKAGES, *KUBERNETES_PACKAGES)
    return PACKAGES if topology == "external" and not flannel else (*PACKAGES, *STANDIN_PACKAGES)


def path_of(
    release: str, topology: str = "external", flannel: bool = False, etcd: str = "", extra: tuple[str, ...] = ()
) -> Path:
    """Return the path of a root file system, built or not. It includes a hash of the recipe and of any custom etcd."""
    parts = (release, *packages(topology, flannel, release), *extra, *MASKED, *GENERATORS, SSHD, JOURNALD, SUDOERS)
    recipe = "\n".join([str(RECIPE), *parts])
    for program in _programs_in(etcd):
        recipe += f"\n{hashlib.sha256(program.read_bytes()).hexdigest()}"
    if topology not in ("external", "kubeadm"):
        recipe += f"\n{images.RECIPE}"
    return state.base() / f"rootfs-{release}-{hashlib.sha256(recipe.encode()).hexdigest()[:12]}"


def build(
    release: str, topology: str = "external", flannel: bool = False, etcd: str = "", extra: tuple[str, ...] = ()
) -> Path:
    """Build the root file system for a release and topology unless it exists. This takes about half a minute.

    `etcd` is a directory with the programs to install. If it is empty, Debian's are used. `extra` names further packages.

    Returns:
        Its path.

    Raises:
        LabError: mmdebstrap failed; its last lines are in the message.
    """
    path = path_of(release, topology, flannel, etcd, extra)
    if path.is_dir():
        return path
    has_images = topology not in ("external", "kubeadm")
    with state.locked(path.with_suffix(".lock"), "the root file system") as lock:
        if path.is_dir():
            return path
        part = path.with_name(path.name + ".part")
        shutil.rmtree(part, ignore_errors=True)
        if _programs_in(etcd) and (topology in WITH_ENGINE or not has_images):
            # Only those programs and their image differ from the system with Debian's etcd.
            copies.linked(build(release, topology, flannel, extra=extra), part)
        else:
            _install_debian(part, release, packages(topology, flannel, release) + extra, lock)
            _customize(part)
        if etcd:
            (part / "usr/bin/etcdutl").unlink(missing_ok=True)  # Debian's is of another version
        for program in _programs_in(etcd):
            installed = part / "usr/bin" / program.name
            installed.unlink(missing_ok=True)  # it may be a hard link into another root file system
            shutil.copyfile(program, installed)
            installed.chmod(0o755)
        if has_images:
            images.make(part, topology)
        part.rename(path)
    return path


def _install_debian(root: Path, release: str, included: tuple[str, ...], lock: int) -> None:
    options = [option for pair in _apt_options() for option in ("--aptopt", pair)]
    command = ["mmdebstrap", "--variant=minbase", "--mode=root", "--format=directory", "--quiet"]
    keyring = Path("/usr/share/keyrings/debian-archive-keyring.gpg")
    if keyring.exists():
        command += [f"--keyring={keyring}"]
    command += [*options, f"--include={','.join(included)}", release, str(root)]
    # Run in a new PID namespace, so that the whole build ends if this process is killed, and holds the lock until
    # then. mmdebstrap ignores SIGTERM while apt is running.
    enclosed = ["setpriv", "--pdeathsig", "KILL", "unshare", "--pid", "--fork", "--kill-child", "--mount-proc"]
    own_mounts = [*mounts.OWN[1:], *mounts.ENTER]
    run([*enclosed, *own_mounts, *command], timeout=900, keep_open=[lock])


def _programs_in(etcd: str) -> list[Path]:
    return [Path(etcd) / program for program in ALL_PROGRAMS if etcd and (Path(etcd) / program).is_file()]


def _apt_options() -> list[str]:
    """Return the options that this machine's apt needs to reach its mirror. mmdebstrap does not read them itself."""
    wanted = ("Acquire::http::Proxy", "Acquire::https::Proxy", "Acquire::Check-Valid-Until", "Acquire::Check-Date")
    options = []
    for line in run(["apt-config", "dump"]).stdout.splitlines():
        name, _, value = line.partition(" ")
        if name in wanted:
            options.append(f"{name} {value}")
    return options


def _customize(root: Path) -> None:
    """Apply the settings that all hosts share to a minimal Debian installation."""
    run(["chroot", str(root), "useradd", "--create-home", "--shell", "/bin/bash", "--password", "*", "ops"])
    units = root / "etc/systemd/system"
    for unit in MASKED:
        link = units / unit
        link.unlink(missing_ok=True)
        link.symlink_to("/dev/null")
    generators = root / "etc/systemd/system-generators"
    generators.mkdir(exist_ok=True)
    for name in GENERATORS:
        (generators / f"systemd-{name}-generator").symlink_to("/dev/null")
    # Each host installs and enables its own etcd unit.
    for leftover in ("multi-user.target.wants/etcd.service", "etcd2.service", "sshd.service"):
        (units / leftover).unlink(missing_ok=True)
    (units / "sshd.service").symlink_to("/lib/systemd/system/ssh.service")
    (root / "etc/default/etcd").unlink(missing_ok=True)
    for key in (root / "etc/ssh").glob("ssh_host_*"):
        key.unlink()
    (root / "etc/ssh/sshd_config").write_text(SSHD, encoding="utf-8")
    (root / "etc/systemd/journald.conf").write_text(JOURNALD, encoding="utf-8")
    sudoers = root / "etc/sudoers.d/ops"
    sudoers.write_text(SUDOERS, encoding="utf-8")
    sudoers.chmod(0o440)
    # systemd-user-sessions is masked, so nothing would remove /run/nologin.
    (root / "etc/tmpfiles.d/systemd-nologin.conf").symlink_to("/dev/null")
    (root / "etc/default/locale").write_text("LANG=C.UTF-8\n", encoding="utf-8")
    shutil.rmtree(root / "var/log/journal", ignore_errors=True)
    for name in ("etc/machine-id", "etc/hostname", "etc/resolv.conf"):
        (root / name).unlink(missing_ok=True)
    if not (root / "usr/bin/etcd").exists() or not (root / "usr/sbin/sshd").exists():
        raise LabError(f"the new root file system {root} has no etcd or no sshd; inspect it, then remove it")
