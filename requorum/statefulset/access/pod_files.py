"""Read what only a member's container shows: its certificates, clock and files. No Secret is requested."""

import posixpath
import time
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from requorum.common.shell import sh
from requorum.common.threads import read_each
from requorum.etcd.tls.clients import describe_expired_clients
from requorum.etcd.tls.clocks import Clock, ClockOffset
from requorum.etcd.tls.pem import certificates_of
from requorum.inventory import EtcdAuth
from requorum.remote import RemoteError, Result
from requorum.statefulset.access.kubectl import Kubectl, last_error, run_in_member
from requorum.statefulset.access.shell import PodShell, load_script
from requorum.statefulset.access.surveyor import Surveyor
from requorum.statefulset.facts.certificates import PodCertificates, list_certificate_files, parse_certificates
from requorum.statefulset.facts.objects import Pod
from requorum.statefulset.facts.obstacles import is_shell_missing
from requorum.statefulset.facts.survey import Replica, Survey

_CERTIFICATE_ENDINGS = ("crt", "pem", "cert", "cer")
_NOT_FOUND = 127
"""A shell's exit code for a missing program."""
_NEEDS_POD = (
    "etcd's image has no shell to read the certificates with; "
    "`requorum recover --preconditions` reads them through temporary pods"
)


@dataclass(frozen=True)
class MemberContainer:
    """Runs a script that only reads in a member's own container. Without a shell, it raises RemoteError."""

    kubectl: Kubectl
    pod: Pod

    @property
    def name(self) -> str:
        return self.pod.name

    def run(self, script: str, *, seconds: float, clients_data: bool) -> Result:
        # Debian's sh may lack pipefail, which BusyBox has. The journal never gets the output.
        in_best_shell = 'exec "$(command -v bash || echo sh)" -c "$1"'
        result = _run_script(self.kubectl, self.pod, "read the member's files", in_best_shell, script)
        if result.exit == 0:
            return result
        if is_shell_missing(result.stderr + result.stdout):
            raise RemoteError(
                self.name, expected="a shell", found="etcd's image has no shell", advice="Read a copy of the files."
            )
        return replace(result, stderr=last_error(result.stderr))  # kubectl may quote a URL that contains the script.


def survey_certificates(surveyor: Surveyor, survey: Survey) -> dict[str, PodCertificates]:
    """Return the certificates of each member whose settings name any."""
    paths = {}
    for name, replica in survey.replicas.items():
        settings = survey.workload.settings(name, replica.pod)
        if files := list_certificate_files(settings, has_peers=len(survey.replicas) > 1):
            paths[name] = files
    return read_each(list(paths), lambda name: _read_in_member(surveyor, survey, survey.replicas[name], paths[name]))


def read_certificates(shell: PodShell, paths: Mapping[str, str]) -> PodCertificates:
    """Return the certificates in one of Requorum's pods, which has the template's mounts. Raises RemoteError."""
    if not paths:
        return PodCertificates()
    asked_at = time.time()
    return _with_clock_offset(parse_certificates(shell.run("certificates.sh", *paths.values()), paths), asked_at)


def _with_clock_offset(certificates: PodCertificates, asked_at: float) -> PodCertificates:
    return replace(certificates, clock_offset=_compare_clock(certificates.time.timestamp(), asked_at).certain)


def _compare_clock(seconds: float, asked_at: float) -> ClockOffset:
    """Return the offset of a clock that has shown these whole seconds at some time between `asked_at` and now."""
    return ClockOffset.measure(seconds, asked_at, time.time(), resolution=1)


def has_deleted_database(kubectl: Kubectl, pod: Pod) -> bool:
    """Return whether a running etcd is known to use a database that was deleted. That takes a shell."""
    links = _run_script(kubectl, pod, "list the open files", "ls -l /proc/[0-9]*/fd; echo end").stdout
    return links.endswith("end\n") and "/member/snap/db (deleted)" in links and "/member/snap/db\n" not in links


def search_claim(kubectl: Kubectl, pod: Pod, *arguments: str) -> list[str]:
    """Return the output of `nearby.sh` in a member's container. It is empty without a shell."""
    result = _run_script(kubectl, pod, "search the claim", load_script("nearby.sh"), *arguments)
    return result.stdout.splitlines() if result.exit == 0 else []


def read_clock(kubectl: Kubectl, pod: Pod | PodShell) -> ClockOffset | None:
    """Return the clock in a member's pod or one of Requorum's; None if it is unknown. Raises RemoteError."""
    asked_at = time.time()
    if isinstance(pod, Pod):
        answer = _run_script(kubectl, pod, "read the clock", "date +%s").stdout.strip()
    else:
        answer = "".join(pod.run("date +%s"))
    if not answer.isdecimal():
        return None
    return _compare_clock(int(answer), asked_at)


def _read_in_member(surveyor: Surveyor, survey: Survey, replica: Replica, paths: Mapping[str, str]) -> PodCertificates:
    if replica.pod is None or not replica.is_running or replica.node_error:
        return PodCertificates(unread="its container does not run, or cannot be reached")
    script = load_script("certificates.sh")
    asked_at = time.time()
    result = _run_script(surveyor.kubectl, replica.pod, "read the certificates", script, *paths.values())
    if result.exit == 0:
        return _with_clock_offset(parse_certificates(result.stdout.splitlines(), paths), asked_at)
    if result.exit != _NOT_FOUND and not is_shell_missing(result.stderr):
        return PodCertificates(unread=f"the certificates could not be read: {last_error(result.stderr)}")
    if surveyor.temporary is None:
        return PodCertificates(unread=_NEEDS_POD)
    try:
        return read_certificates(surveyor.temporary.reader(survey.workload, replica), paths)
    except RemoteError as error:
        return PodCertificates(unread=f"no temporary pod could read the certificates: {error.found}")


def _run_script(kubectl: Kubectl, pod: Pod, purpose: str, script: str, *arguments: str) -> Result:
    return run_in_member(kubectl, pod, "sh", "-c", script, "requorum", *arguments, purpose=purpose)


def list_expired_clients(kubectl: Kubectl, pod: Pod, own: PodCertificates, auth: EtcdAuth | None) -> list[str]:
    """Return a note about any expired client certificates beside a member's own, such as in the same Secret.

    Without a shell in the member's image, only a local `etcd.auth.cert` is read.
    """
    paths = [file.path for file in own.read.files]
    contents = {}
    if auth and auth.cert:
        paths.append(auth.cert)
        with suppress(OSError):
            contents[auth.cert] = Path(auth.cert).read_bytes()
    directories = sorted({posixpath.dirname(path) for path in paths})
    patterns = [sh(t"{directory}/*.{ending:raw}") for directory in directories for ending in _CERTIFICATE_ENDINGS]
    script = f"set -- {' '.join(patterns)}\n{load_script('certificates.sh')}"
    output = run_in_member(kubectl, pod, "sh", "-c", script, purpose="read the client certificates").stdout.splitlines()
    listed = [line.removeprefix("file ") for line in output if line.startswith("file ")]
    for file in parse_certificates(output, {path: path for path in listed}).read.files:
        contents[file.path] = file.pem

    leaves = {}
    for path, pem in contents.items():
        if chain := certificates_of(pem):
            leaves[path] = chain[0]
    return describe_expired_clients(pod.name, leaves, own.read, Clock(pod.name, own.time, own.clock_offset))
