"""Ask a member with the etcdctl of its own image."""

import json
import posixpath
import shlex
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import TypeVar

from requorum.common import progress
from requorum.common.wording import lines
from requorum.etcd.api.client import PROBE
from requorum.etcd.api.responses import Hash, MemberList, Status, denial_in, parse_hash, parse_list, parse_status
from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.errors import DataError
from requorum.inventory import EtcdAuth
from requorum.offline.backups.snapshot_file import read_saved_snapshot
from requorum.remote import RemoteError
from requorum.remote.recording import harmless
from requorum.statefulset.access.credentials import Credentials, choose_credentials
from requorum.statefulset.access.kubectl import Kubectl, last_error
from requorum.statefulset.access.shell import Exchange, PodShell, load_script
from requorum.statefulset.access.transfer import fetch_directories
from requorum.statefulset.facts.objects import OWNER_LABEL, Pod
from requorum.statefulset.facts.obstacles import Obstacle, find_obstacle
from requorum.statefulset.facts.settings import Settings

_Answer = TypeVar("_Answer")
_ACCESS_VARIABLES = ("ETCDCTL_ENDPOINTS", "ETCDCTL_USER", "ETCDCTL_CACERT", "ETCDCTL_CERT")


class EtcdctlError(RemoteError):
    """etcdctl has failed, or could not be run."""

    obstacle: Obstacle | None = None
    """Set if the failure says nothing about the member."""


@dataclass(frozen=True)
class Etcdctl:
    """The methods raise EtcdctlError."""

    kubectl: Kubectl
    pod: Pod
    settings: Settings
    auth: EtcdAuth | None
    relay: Callable[[], PodShell] | None = None
    """Returns a pod from which to log in, if the member's image has no shell to pass the credentials on."""

    def run(self, *words: str, seconds: int = 5, host: str = "") -> str:
        """Return the output of a command that is sent to this member, or from its pod to `host`."""
        # Older releases reject the pod's own variables in `move-leader`, so etcdctl.sh has to remove them.
        may_reject_variables = words[0] == "move-leader" and not self.settings.variables.isdisjoint(_ACCESS_VARIABLES)
        if not self._needs_shell and not may_reject_variables:
            return self._run_in_member(words, seconds, host, has_shell=False)
        try:
            return self._run_in_member(words, seconds, host, has_shell=True)
        except EtcdctlError as error:
            if error.obstacle is not Obstacle.NO_SHELL or (self.relay is None and self._has_other_endpoints):
                raise
        if self.relay:
            return self._run_in(self.relay(), words, seconds, host)
        try:
            return self._run_in_member(words, seconds, host, has_shell=False)
        except EtcdctlError as refusal:
            if refusal.obstacle is Obstacle.LOGIN or (refusal.obstacle is Obstacle.TLS and self._credentials.pem):
                refusal.obstacle = Obstacle.NO_SHELL
            raise

    def review(self, failure: EtcdctlError) -> Obstacle | None:
        """Return the obstacle behind an unanswered request, after asking in the member's pod without a login.

        A login also times out if etcd is only slow, or if the relay is cut off from it.
        """
        is_unanswered = failure.obstacle in (None, Obstacle.NO_ANSWER) and "etcdserver: " not in failure.found
        if not is_unanswered or not self._needs_shell or self._has_other_endpoints:
            return failure.obstacle
        try:
            self._run_in_member(["get", PROBE, "--keys-only"], 2, "", has_shell=False)
        except EtcdctlError as error:
            if error.obstacle is Obstacle.TLS and self._credentials.pem:  # This request had another certificate.
                return failure.obstacle
            if error.obstacle is not Obstacle.LOGIN:
                return error.obstacle
        return Obstacle.NO_ANSWER

    def run_without_login(self, *words: str, seconds: int = 5) -> str:
        """As `run`, but without a login if the pod allows that. Checking a password takes longer than most requests."""
        if self._has_other_endpoints or self._credentials.pem:
            return self.run(*words, seconds=seconds)
        return self._run_in_member(words, seconds, "", has_shell=False)

    def advise(self, *words: str, seconds: int) -> str:
        """Return a command for this member as a line of advice. If etcdctl needs a password, it asks for it."""
        start = ["exec", self.pod.name, "-c", self.pod.container["name"]]
        etcdctl = [*self._command("", seconds, has_shell=self._has_other_endpoints), *words]
        if self._has_other_endpoints:  # The command must reach only this member.
            etcdctl = ["env", "-u", "ETCDCTL_ENDPOINTS", *etcdctl]
        has_password = self._credentials.login or self.settings.has_root_password
        if has_password and "ETCDCTL_USER" not in self.settings.variables:
            start.append("-it")
            etcdctl.append(f"--user={self.auth.user if self.auth else 'root'}")
        return self.kubectl.target.command(*start, "--", *etcdctl)

    def status(self) -> Status:
        return self._query(parse_status, "endpoint", "status", seconds=2)

    def members(self) -> MemberList:
        return self._query(parse_list, "member", "list")

    def revision(self) -> int:
        """Return the revision of a linearizable read, which only a member with quorum serves."""
        try:
            return self._query(
                lambda output: int(json.loads(output)["header"]["revision"]), "get", PROBE, "--keys-only"
            )
        except EtcdctlError as error:
            if error.obstacle is not Obstacle.NO_SHELL or not denial_in(error.found):
                raise
        return self.status().revision  # etcd denies such a read only after the quorum has confirmed it.

    def count_keys(self) -> int:
        words = ["get", "", "--from-key", "--keys-only", "--limit=1"]
        return self._query(lambda output: int(json.loads(output).get("count", 0)), *words, seconds=30)

    def hash(self, revision: int, database_size: int) -> Hash:
        """Return the hash of the keys up to a revision. etcd refuses one that it has not reached."""
        seconds = int(progress.seconds_for(database_size))
        try:
            return self._query(parse_hash, "endpoint", "hashkv", f"--rev={revision}", seconds=seconds)
        except EtcdctlError as error:
            if "compacted" not in error.found:
                raise
        # Some versions refuse the revision of the last compaction, even if it is the present one.
        return self._query(parse_hash, "endpoint", "hashkv", seconds=seconds)

    def fetch_snapshot(self, shell: PodShell, into: Path) -> Snapshot:
        """Have one of Requorum's pods save a snapshot of this member, and verify its copy. Raises RemoteError."""
        revision = self.revision()
        seconds = int(progress.seconds_for(self.status().db_bytes, base=60))
        directory = f"{shell.work_dir}/{self.pod.name}"
        words = ["snapshot", "save", f"{directory}/db"]
        shell.run('mkdir -p "$1"', directory)
        try:
            self._run_in(shell, words, seconds)
        except EtcdctlError as error:
            error.advice = (
                f"The snapshot is saved by a pod with the label {OWNER_LABEL}. Check that DNS works, and that no "
                "NetworkPolicy keeps such a pod from etcd's client port. Then rerun."
            )
            raise
        fetch_directories(shell, {"snapshot": directory}, into, "Fetch the snapshot")
        try:
            snapshot = read_saved_snapshot(into / "snapshot/db")
        except DataError as error:
            raise self._failure(words, f"Its snapshot is damaged: {error}") from None
        if snapshot.revision < revision:
            raise self._failure(words, f"Its snapshot has revision {snapshot.revision}, but it had served {revision}.")
        return snapshot

    @contextmanager
    def exchange(self, shell: PodShell, script: str, *words: str, seconds: int) -> Iterator[Exchange]:
        """Run a script in one of Requorum's pods, with a command for this member as its arguments. Raises RemoteError."""
        etcdctl = self._command(self.settings.peer_host or self.pod.address, seconds, has_shell=True)
        arguments = ["sh", "-c", load_script(script), script, *etcdctl, *words]
        with shell.exchange("etcdctl.sh", arguments, seconds + 60) as exchange:
            exchange.write(self._credentials.stdin)
            yield exchange

    def _run_in_member(self, words: Sequence[str], seconds: int, host: str, *, has_shell: bool) -> str:
        etcdctl = [*self._command(host, seconds, has_shell=has_shell), *words]
        start = ["exec", self.pod.name, "-c", self.pod.container["name"]]
        shown = shlex.join(["kubectl", *start, "--", *etcdctl])
        if words[0] != "get":  # The output of any other command has no keys.
            shown = harmless(shown)
        stdin = b""
        if has_shell:
            start += ["-i", "--", "sh", "-c", load_script("etcdctl.sh"), "etcdctl"]
            stdin = self._credentials.stdin
        else:
            start += ["--"]
        limit = 2 * seconds + 10
        result = self.kubectl.attempt([*start, *etcdctl], stdin, seconds=limit, host=self.pod.name, shown=shown)
        if result.exit != 0:
            errors = result.stderr
            if result.stdout.startswith("OCI runtime"):  # Docker reports this on standard output.
                errors = result.stdout
            raise self._failure(words, last_error(denial_in(errors) or errors), errors)
        return result.stdout

    def _run_in(self, shell: PodShell, words: Sequence[str], seconds: int, host: str = "") -> str:
        etcdctl = self._command(host or self.settings.peer_host or self.pod.address, seconds, has_shell=True)
        try:
            return "\n".join(
                shell.run("etcdctl.sh", *etcdctl, *words, stdin=self._credentials.stdin, seconds=seconds + 60)
            )
        except RemoteError as error:
            raise self._failure(words, error.found, error.found) from None

    @property
    def _needs_shell(self) -> bool:
        """A shell has to pass credentials on, or to remove endpoints that may lead to another member."""
        if self._has_other_endpoints or self._credentials.pem or self._credentials.login:
            return True
        return self.settings.has_root_password and "ETCDCTL_USER" not in self.settings.variables

    @property
    def _has_other_endpoints(self) -> bool:
        endpoints = self.settings.values.get("etcdctl-endpoints", "localhost")
        return "," in endpoints or not any(own in endpoints for own in (self.pod.name, "localhost", "127.0.0.1"))

    @cached_property
    def _credentials(self) -> Credentials:
        return choose_credentials(self.auth, self.settings, self.pod.manifest["spec"])

    def _command(self, host: str, seconds: int, *, has_shell: bool) -> list[str]:
        url = self.settings.client_url(host)
        flags = {"endpoints": url, "dial-timeout": f"{min(seconds, 5)}s", "command-timeout": f"{seconds}s"}
        if url.startswith("https:"):
            flags |= self._tls_flags(is_by_name=bool(host) and host != self.pod.address, has_shell=has_shell)
        # etcdctl refuses a flag whose variable is set. Only a shell can remove that variable.
        taken = self.settings.variables - {"ETCDCTL_ENDPOINTS"} if has_shell else self.settings.variables
        words = [posixpath.join(self.settings.bin_dir, "etcdctl")]
        for flag, value in flags.items():
            if f"ETCDCTL_{flag.upper().replace('-', '_')}" not in taken:
                words.append(f"--{flag}={value}")
        return words

    def _tls_flags(self, *, is_by_name: bool, has_shell: bool) -> dict[str, str]:
        """A certificate rarely lists the pod's own addresses, so only a connection by name is verified."""
        authority = self.settings.get("trusted-ca-file")
        flags = {"insecure-transport": "false"}
        if is_by_name and authority:
            flags["cacert"] = authority
        else:
            flags["insecure-skip-tls-verify"] = "true"
        credentials = self._credentials
        if credentials.pem and not has_shell:
            credentials = choose_credentials(None, self.settings, self.pod.manifest["spec"])
        if credentials.cert:
            flags |= {"cert": credentials.cert, "key": credentials.key}
        return flags

    def _query(self, parse: Callable[[str], _Answer], *words: str, seconds: int = 5) -> _Answer:
        try:
            return parse(self.run(*words, "--write-out=json", seconds=seconds))
        except (ValueError, KeyError) as error:
            raise self._failure(words, f"Its output cannot be read: {error}", errors="") from None

    def _failure(self, words: Sequence[str], reason: str, errors: str | None = None) -> EtcdctlError:
        """Return the error to raise. With the error output of the request, it has the obstacle."""
        logs = self.kubectl.target.command("logs", self.pod.name, "-c", self.pod.container["name"])
        advice = lines("Read the member's log:", logs)
        failure = EtcdctlError(
            self.pod.name, expected=f"`etcdctl {' '.join(words[:2])}` succeeds", found=reason, advice=advice
        )
        if errors is not None:
            failure.obstacle = find_obstacle(errors, is_url_known=self.settings.is_known("listen-client-urls"))
        return failure
