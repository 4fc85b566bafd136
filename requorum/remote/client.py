"""The client for one host. Every command of a run goes through `Remote`, over SSH or a local connection."""

import os
import re
import threading
import time
from collections.abc import Callable, Collection, Mapping
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field, replace
from hashlib import sha256
from pathlib import Path
from typing import BinaryIO

from requorum.common import progress
from requorum.common.files import Digest, atomic_file
from requorum.common.trial import forbid_in_trial
from requorum.remote import lock as hostlock
from requorum.remote import openssh, sudo_log
from requorum.remote import script as wire
from requorum.remote.batch import Key, batch_script, sequence_script, split_batch, split_sequence
from requorum.remote.channel import (
    NOISE_BYTES,
    CappedBuffer,
    Connection,
    Marked,
    Session,
    SessionLimitError,
    SessionLostError,
    SessionRefusedError,
    Sink,
    execute,
)
from requorum.remote.connection import SshConnection, connect
from requorum.remote.credentials import BECOME_PASSWORD_VARIABLE
from requorum.remote.dialler import TIMEOUT_SECONDS, Dialler
from requorum.remote.endpoint import Host, resolve
from requorum.remote.errors import (
    ConnectionLostError,
    DeadlineError,
    LoginShellError,
    NoSessionError,
    RemoteError,
    SudoLogError,
    SudoRefusedError,
    UnreachableError,
)
from requorum.remote.etcd_login import VARIABLE, EtcdLogin
from requorum.remote.local_connection import LocalConnection
from requorum.remote.recording import (
    harmless,
    is_harmless,
    name_command,
    recorded_command,
    recorded_errors,
    recorded_output,
)
from requorum.remote.result import CommandEnded, OnCommand, Output, Result, as_text
from requorum.remote.session_pool import COMMANDS, SessionPool
from requorum.remote.sudo import Sudo, uses_sudo
from requorum.remote.temp_dir import is_temporary
from requorum.remote.watch import Reports, is_watched

OUTPUT_BYTES = 64 * 1024 * 1024  # the cap on each stream
SHOWN_BYTES = 1024 * 1024  # the cap on each stream as passed to `on_command`
BULK_BYTES = 32 * 1024 * 1024  # from this size on, OpenSSH's speed is worth a second login
FAR_ROUND_TRIP = 0.03  # in seconds; from here on, gzip is about as fast as SSH's window allows
GRACE_SECONDS = 10  # for the round trip, added to the deadline that the host enforces
# These must not match a command that sudo itself cannot find: `sudo: flock: command not found`.
_NO_SUDO = re.compile(r"\bsudo: (command )?not found")  # the wording of bash and of dash
_SUDO_REFUSED = re.compile(r"^(?!.*command not found).*(sudo|sorry|password)", re.IGNORECASE)
_OTHER_SHELL = re.compile(r"^requorum-shell=\S*/(fish|t?csh|bsd-csh)$", re.MULTILINE)
_PASSWORD_NEEDED = re.compile(r"(password|authentication) is required")  # the wording of sudo and of sudo-rs
_REFUSED_COMMAND = re.compile(r"(is not allowed to execute '[^\s']+) (?:.*'(?= as \S+ on )|.*)")
"""The command line in sudo's refusal, whose arguments include the script. Its end may have been cut off."""
_ERROR_CHARACTERS = 600


@dataclass(frozen=True, slots=True)
class _Call:
    """One command to run. `script` is sent to the host, and `shown` is what the journal records."""

    shown: str
    script: str
    seconds: float
    stdin: bytes | None = None
    change: bool = False
    file: BinaryIO | None = None
    size: int = 0
    """How many bytes it is expected to send or receive."""
    mark: str = field(default_factory=wire.new_mark)
    has_private_output: bool = True
    route: sudo_log.Route | None = None
    parts: tuple[str, ...] = ()
    """The commands of a batch, which the journal records one by one."""

    @property
    def name(self) -> str:
        """What an error calls it. The step that fails describes its change."""
        if self.change and "\n" in self.shown.strip():
            return "the change"
        if self.parts:
            return f"a batch of {len(self.parts)} reads"
        return name_command(self.shown)

    def redact_ahead(self) -> None:
        """Fill the cache of `recorded_command` while the host works, so that the next command need not wait for it."""
        for command in self.parts or (self.shown,):
            recorded_command(command)


@dataclass(frozen=True, slots=True)
class _Exit:
    exit: int
    seconds: float


def _capped(text: str) -> str:
    if len(text) <= SHOWN_BYTES:
        return text
    half = SHOWN_BYTES // 2
    return f"{text[:half]}\n[… {len(text) - 2 * half} characters omitted …]\n{text[-half:]}"


class Remote:
    """One host. It is thread-safe and connects on first use. One connection is enough unless sshd limits its sessions."""

    def __init__(
        self,
        host: Host,
        *,
        connect_seconds: float = TIMEOUT_SECONDS,
        on_command: OnCommand | None = None,
        owner: str = "",
        dialler: Dialler | None = None,
        repeats_commands: bool = True,
        locks_changes: bool = True,
    ) -> None:
        """Create the client without connecting.

        `connect_seconds` limits each stage of connecting. `on_command` is called after every command, from any thread.
        `owner` is this run's token in the host lock: changes are refused while another run has the lock.
        With a `dialler`, a command does not wait out the timeout of a host that has never responded.
        Without `repeats_commands`, no command is sent again after its connection has dropped.
        Without `locks_changes`, a change ignores the host lock, which only root can take.
        """
        self.host = host
        self.name = host.name
        self.variables: Mapping[str, str] = {}
        """Exported to every script. They are visible in the host's process list, so they must contain no secret."""
        self.cluster_variables: Callable[[], Mapping[str, str]] = dict
        """Returns further variables, which depend on the other hosts and change during a run."""
        self.etcd_login = EtcdLogin()
        """The credentials for etcd, which scripts get without showing the password."""
        self.etcd_seconds = 0
        """If set, this replaces etcdctl's default timeout in scripts, and each script has time for two such requests."""
        self._connect_seconds = connect_seconds
        self._dialler = dialler
        self._repeats_commands = repeats_commands
        self._locks_changes = locks_changes
        self._on_command = on_command
        self._lock = threading.Lock()
        self._sessions = threading.BoundedSemaphore(COMMANDS)
        self._pool: SessionPool | None = None
        self._sudo_log: sudo_log.SudoLog | None = None
        self._owner = owner
        self._holder: Session | None = None
        self._reclaim_script: Callable[[], str] | None = None
        self._was_disconnected = False
        self._has_openssh_failed = False
        self._has_other_shell = False

    @property
    def is_far(self) -> bool:
        """Whether the link is known to be so long that bulk data should be compressed."""
        pool = self._pool
        return pool is not None and pool.round_trip >= FAR_ROUND_TRIP

    def connect_patiently(self) -> None:
        """Like `connect`, but give a slow host its full timeout. Work that begins before the survey's end needs this."""
        try:
            self.connect()
        except UnreachableError:
            if self._dialler is None:
                raise
            self._dialler.await_first_dial()
            if not (self._dialler.silence or self._dialler.has_returned):
                raise
            self.connect()

    def connect(self) -> None:
        """Connect, unless already connected.

        Raises UnreachableError, LoginRefusedError, UnknownHostKeyError or ChangedHostKeyError.
        """
        self._connected()

    def close(self) -> None:
        """Close the connection, which also releases the host lock. The next command opens a new connection."""
        with self._lock:
            pool = self._pool
            self._pool = self._holder = self._reclaim_script = None
        if pool is not None:
            pool.close()

    def hold(self, script: str) -> str:
        """Start a script that runs as long as this connection is open, and return its first line of output.

        Raises the errors of `connect`, or RemoteError if the script prints no line.
        """
        pool = self._connected()
        try:
            session = self._open_session(pool, is_held=True)
        except SessionLostError:  # the connection may have died during the wait for the operator's confirmation
            self._drop(pool)
            pool = self._connected()
            session = self._open_held_session(pool)
        return self._hold(script, pool, session)

    def _open_session(self, pool: SessionPool, *, is_held: bool = False) -> Session:
        try:
            return pool.open_session(self._connect_seconds, is_held=is_held)
        except SessionLimitError as error:
            reason = "sshd accepts the login, but refuses a session for the command"
            if str(error):
                reason += f"; a further login failed: {error}"
            advice = (
                "Set MaxSessions to 2 or more in the host's sshd_config, reload sshd, and run the same command again."
            )
            raise NoSessionError(self.name, expected="an SSH session", found=reason, advice=advice) from None

    def _open_held_session(self, pool: SessionPool) -> Session:
        try:
            return self._open_session(pool, is_held=True)
        except SessionLostError as error:
            raise not_started(self.name, str(error), "Run the same command again.") from None

    def _hold(self, script: str, pool: SessionPool, session: Session) -> str:
        """Start the script in this session, which replaces that of the previous holder."""
        try:
            line = self._read_first_line(script, session)
        except BaseException:
            pool.release(session)
            raise
        previous = self._holder
        self._holder = session
        if previous is not None:
            pool.release(previous)
        return line

    def _read_first_line(self, script: str, channel: Session) -> str:
        began = time.monotonic()
        mark = wire.new_mark()
        stdout = CappedBuffer(NOISE_BYTES)
        stderr = CappedBuffer(NOISE_BYTES)
        out = Marked(mark, stdout)
        err = Marked(mark, stderr)
        try:
            with Sudo(self.host) as sudo:
                command = self._for_login_shell(wire.hold(script, mark=mark, sudo=sudo.is_used, ask=sudo.may_ask))
                dialog = sudo.dialog(mark, out, err)
                for _ in channel.relay(command, out, err, wire.LOCK_SECONDS + GRACE_SECONDS):
                    if dialog is not None:
                        dialog(channel)
                    if b"\n" in stdout.data:
                        break
        except (SessionLostError, SessionRefusedError) as error:
            raise not_started(self.name, str(error), "Run the same command again.") from None
        line, has_line, _rest = as_text(stdout.data).partition("\n")
        # What precedes the mark comes from a profile or from sudo, and matters only if the script has failed.
        noise = b"" if has_line else err.noise.replace(wire.sudo_prompt(mark), b"")
        errors = as_text(noise + stderr.data)
        self._report(harmless(script), 0 if has_line else None, time.monotonic() - began, has_line and line, errors)
        if not has_line:
            reason = errors.strip()
            check = f"Check that root can create and write to {wire.LOCK}, then run the same command again."
            advice = check if reason else "Run the same command again."
            raise RemoteError(self.name, expected="to take the host lock", found=reason or "no reply", advice=advice)
        return line

    def keep_lock(self, claim: Callable[[], str]) -> None:
        """From now on, reclaim the host lock first whenever a lost connection is replaced.

        `claim` returns the script that reclaims it. If that fails, every command raises RemoteError without running.
        """
        self._reclaim_script = claim

    def _reclaim_lock(self, pool: SessionPool, claim: str) -> None:
        """Take the host lock again after its holder ended with the previous connection. Raises RemoteError."""
        reply = self._hold(claim, pool, self._open_held_session(pool))
        status, _, rest = reply.partition(" ")
        if status == hostlock.BUSY:
            raise busy_error(self.name)
        if status != hostlock.TAKEN:
            lock = hostlock.parse(rest)
            raise lock_lost_error(self.name, lock.run and lock.description)

    def run(
        self,
        script: str,
        *,
        seconds: float = 30,
        stdin: bytes | None = None,
        change: bool = False,
        clients_data: bool = False,
        file: BinaryIO | None = None,
    ) -> Result:
        """Run a bash script, as root if `sudo: true` is set, and return its result.

        A non-zero exit code is returned, not raised. After `seconds` the host kills the script and its children. A read
        is retried once if its connection drops. A change (`change=True`) is never retried, and no two changes run on a
        host at the same time, even from different runs.

        The script is visible in the host's process list, so pass secrets through `stdin`. Background processes must not
        keep its output open. `on_command` gets only the size of the output, unless the script is declared `harmless` or
        `filtered`. With `clients_data=True`, which is for parts of etcd's files, it gets the size and SHA-256.

        A `file` is streamed to the script's standard input after `stdin`. The script must verify that all of it arrived.

        Raises DeadlineError, or ConnectionLostError if the outcome is unknown. If the script did not start, raises
        SudoRefusedError, RemoteError or an error of `connect`.
        """
        seconds = max(seconds, 2 * self.etcd_seconds)
        recorded = harmless(script) if clients_data else script
        size = os.fstat(file.fileno()).st_size if file else 0
        is_private = clients_data or not is_harmless(script)
        call = _Call(recorded, script, seconds, stdin, change, file, size, has_private_output=is_private)
        stdout = CappedBuffer(OUTPUT_BYTES)
        stderr = CappedBuffer(OUTPUT_BYTES)

        def shown() -> tuple[str, str]:
            out = stdout.data
            text = f"[{len(out)} bytes, SHA-256 {sha256(out).hexdigest()}]" if clients_data else as_text(out)
            return text, as_text(stderr.data)

        ended = self._execute_and_report(call, lambda: (stdout.emptied(), stderr.emptied()), shown)
        out = stdout.data
        err = stderr.data
        truncated = stdout.truncated or stderr.truncated
        return Result(script, ended.exit, as_text(out), as_text(err), round(ended.seconds * 1000), truncated, out, err)

    def batch(
        self, commands: Mapping[Key, str], *, seconds: float = 15, together: Collection[Key] = ()
    ) -> dict[Key, Output]:
        """Run read-only bash commands concurrently in one round trip. Nothing is written on the host.

        Each command has its own deadline of `seconds`, output and exit code. One that hangs gets exit code 124 and does
        not affect the others. The commands in `together` instead run in sequence and share one deadline and one output
        cap, which saves six processes each. Each stream is truncated at 8 MiB, and its `Output` says so. A single
        command is run directly.

        Raises the errors of `run` except DeadlineError, or ValueError for a command of more than 96 KiB.
        """
        if len(commands) == 1:
            return {key: self._run_single(command, seconds) for key, command in commands.items()}
        seconds = max(seconds, 2 * self.etcd_seconds)
        mark = wire.new_mark()
        sequential = [key for key in commands if key in together]
        jobs: dict[str, str] = {key: text for key, text in commands.items() if key not in sequential}
        if sequential:
            jobs[""] = sequence_script([commands[key] for key in sequential], mark=mark)
        private = VARIABLE if self.etcd_login.password else ""
        script = batch_script(tuple(jobs.values()), mark=mark, seconds=seconds, private=private)
        # The batch outlives each of its commands, which may take two seconds to be killed.
        call = _Call(next(iter(commands.values()), ""), script, seconds + 4, mark=mark, parts=tuple(commands.values()))
        stdout = CappedBuffer(2 * OUTPUT_BYTES)
        began = time.monotonic()
        try:
            ended = self._execute(call, lambda: (stdout.emptied(), CappedBuffer(SHOWN_BYTES)))
        except BaseException as error:
            for command in commands.values():
                self._report(command, None, time.monotonic() - began, "", str(error) or type(error).__name__)
            raise
        results = split_batch(stdout.data, tuple(jobs), mark=mark, seconds=seconds)
        if sequential:
            results |= split_sequence(results[""], sequential, mark=mark)
        outputs = {key: replace(results[key], command=command) for key, command in commands.items()}
        for key, output in outputs.items():
            self._report(commands[key], output.exit, ended.seconds, output.stdout, output.stderr)
        return outputs

    def _run_single(self, command: str, seconds: float) -> Output:
        try:
            ran = self.run(command, seconds=seconds)
        except DeadlineError as error:
            return Output(124, "", error.found, command=command)
        return Output(ran.exit, ran.stdout, ran.stderr, ran.truncated, ran.stdout_bytes, command)

    def fetch(self, script: str, to: Path, *, seconds: float, size: int = 0, stdin: bytes | None = None) -> str:
        """Write the script's output to a local file, and return its SHA-256. Give its expected `size` if it may be large.

        The file is written atomically with mode 0600. Raises as `stream` does, or OSError if the file cannot be written.
        """
        with atomic_file(to, sync=not is_temporary(to)) as file:
            digest = Digest(file.write)

            def open_sink() -> Sink:
                nonlocal digest
                file.seek(0)
                file.truncate()
                digest = Digest(file.write)
                return digest

            def summary() -> str:
                return f"{digest.size} bytes, SHA-256 {digest.sha256}, to {to}"

            self._stream(_Call(harmless(script), script, seconds, stdin, size=size), open_sink, summary)
        return digest.sha256

    def stream(self, script: str, open_sink: Callable[[], Sink], *, seconds: float, size: int, to: Path) -> None:
        """Pass the script's output, of about `size` bytes, to a sink. `to` is the file that the journal names for it.

        `open_sink` is called for each attempt. Raises the errors of `run` and of the sink, or RemoteError for a non-zero
        exit code.
        """
        self._stream(_Call(harmless(script), script, seconds, size=size), open_sink, lambda: f"to {to}")

    def _stream(self, call: _Call, open_sink: Callable[[], Sink], summary: Callable[[], str]) -> None:
        """Run the call. The journal gets the summary instead of the content."""
        stderr = CappedBuffer(OUTPUT_BYTES)
        ended = self._execute_and_report(
            call, lambda: (open_sink(), stderr.emptied()), lambda: (f"[{summary()}]", as_text(stderr.data))
        )
        if ended.exit != 0:
            errors = recorded_errors(as_text(stderr.data)).strip()[-_ERROR_CHARACTERS:]
            raise RemoteError(
                self.name,
                expected=f"exit code 0 from {call.name}",
                found=f"exit code {ended.exit}: {errors or 'no error output'}",
                advice="No local copy was saved. The report has the command.",
            )

    def _report(
        self, command: str, exit_code: int | None, seconds: float, out: str, err: str, change: bool = False
    ) -> None:
        if self._on_command is not None:
            event = CommandEnded(
                self.name,
                recorded_command(command),
                exit_code,
                round(seconds * 1000),
                _capped(recorded_output(command, out)),
                _capped(recorded_errors(err)),
                change,
            )
            self._on_command(event)

    def _execute_and_report(
        self, call: _Call, sinks: Callable[[], tuple[Sink, Sink]], shown: Callable[[], tuple[str, str]]
    ) -> _Exit:
        """Execute the call and report it to `on_command` whatever happens. Raises DeadlineError on a timeout."""
        forbid_in_trial()
        began = time.monotonic()
        try:
            ended = self._execute(call, sinks)
        except BaseException as error:  # including an interrupt, since the command may still be running
            out, err = shown()
            reason = str(error) or type(error).__name__
            self._report(call.shown, None, time.monotonic() - began, out, f"{err}\n{reason}".lstrip(), call.change)
            raise
        self._report(call.shown, ended.exit, ended.seconds, *shown(), call.change)
        if ended.exit in (124, 137) and ended.seconds >= call.seconds:
            goal = "to end or make progress" if is_watched(call.script) else "to end"
            raise DeadlineError(
                self.name,
                expected=f"{call.name} {goal} within {call.seconds:g} s",
                found="it timed out, and the host killed it and its children",
                advice="It may be partly applied. Check what it changed."
                if call.change
                else "Check whether the host is overloaded.",
            )
        return ended

    def _open(self) -> Connection:
        if self.host.is_local:
            return LocalConnection(self.host)
        return self._dialler.open() if self._dialler else connect(resolve(self.host), self._connect_seconds)

    def _connected(self) -> SessionPool:
        with self._lock:
            if self._pool is not None and not self._pool.is_alive:
                self._pool.close()
                self._pool = None
                self._was_disconnected = True
            if self._pool is None:
                pool = SessionPool(self._open)
                if self._reclaim_script is not None and self._was_disconnected:
                    try:
                        self._reclaim_lock(pool, self._reclaim_script())
                    except BaseException:
                        pool.close()
                        raise
                self._pool = pool
            return self._pool

    def _drop(self, pool: SessionPool) -> None:
        with self._lock:
            if self._pool is pool:
                self._pool = None
                self._was_disconnected = True
        pool.close()

    def _read_sudo_log(self) -> sudo_log.SudoLog:
        """Return what sudo can record. The first call asks the host.

        Raises SudoLogError if data cannot be kept out of the log, unless the operator has accepted that.
        """
        if self._sudo_log is None:
            call = _Call("#: find out what sudo records", sudo_log.PROBE, 30, b"\n", route=sudo_log.Route())
            stdout = CappedBuffer(NOISE_BYTES)
            self._execute_with_retry(call, lambda: (stdout.emptied(), CappedBuffer(0)))
            log = sudo_log.parse(as_text(stdout.data))
            if exposure := log.describe_exposure():
                if os.environ.get(sudo_log.ACCEPT_VARIABLE) != "accept":
                    expected = "a way to transfer data that sudo does not record"
                    raise SudoLogError(self.name, expected=expected, found=exposure, advice=sudo_log.ADVICE)
                progress.warn(f"{self.name}: {exposure}.")
            self._sudo_log = log
        return self._sudo_log

    def _execute(self, call: _Call, sinks: Callable[[], tuple[Sink, Sink]]) -> _Exit:
        """Run the call, and keep its data out of sudo's I/O log."""
        if uses_sudo(self.host):
            _, stdin = self.etcd_login.attach(call.script, call.stdin)
            log = self._read_sudo_log()
            has_input = bool(stdin or call.file) or wire.UNLISTED in call.script
            route = log.route(has_input=has_input, has_private_output=call.has_private_output)
            call = replace(call, route=route)
        return self._execute_with_retry(call, sinks)

    def _execute_with_retry(self, call: _Call, sinks: Callable[[], tuple[Sink, Sink]]) -> _Exit:
        """Run the call. Retry once on a new connection if the first attempt cannot have changed anything."""
        is_bulk = call.size >= BULK_BYTES and not self.is_far
        if is_bulk and not call.change and (ended := self._attempt_with_openssh(call, sinks)):
            return ended
        may_retry = True
        while True:
            try:
                return self._attempt(call, *sinks())
            except SessionLostError as error:
                if not error.sent and not may_retry:
                    raise UnreachableError(
                        self.name,
                        expected="a session on a new connection",
                        found=str(error),
                        advice="The command was not sent. Check the host's console.",
                    ) from None
                is_repeatable = self._repeats_commands and not call.change
                # Do not retry after a timeout: an unresponsive host would take just as long again.
                may_send_again = may_retry and is_repeatable and not error.timed_out
                if error.sent and not may_send_again:
                    raise ConnectionLostError(
                        self.name,
                        expected=f"the result of {call.name}",
                        found=f"{error}: the command may or may not have run",
                        advice="Run the same command again. Every step inspects the host before it acts.",
                    ) from None
            may_retry = False

    def _attempt_with_openssh(self, call: _Call, sinks: Callable[[], tuple[Sink, Sink]]) -> _Exit | None:
        """Run a read with the OpenSSH client. Return None if the connection has to do it, and to explain any failure."""
        sudo = Sudo(self.host)
        connection = self._connected().first
        if not isinstance(connection, SshConnection):
            return None
        if self._has_openssh_failed or sudo.may_ask or not openssh.is_usable(connection):
            return None
        stdout, stderr = sinks()
        reports = Reports(self.name, stderr)
        out = Marked(call.mark, reports.counting(stdout))
        err = Marked(call.mark, reports)
        command, stdin, wait = self._wrap(call, sudo)
        began = time.monotonic()
        try:
            exit_code = openssh.execute(
                resolve(self.host),
                connection,
                command,
                stdin,
                stdout=out,
                stderr=err,
                seconds=wait,
                connect_seconds=self._connect_seconds,
                file=call.file,
            )
        except SessionLostError:
            exit_code = None
        finally:
            reports.close()
        if exit_code is None or not out.began:
            self._has_openssh_failed = True  # repeated failed logins could get the control node banned
            return None
        return _Exit(exit_code, time.monotonic() - began)

    def _wrap(self, call: _Call, sudo: Sudo) -> tuple[str, bytes, float]:
        """Return a call's command line, its standard input, and how long to wait for its result."""
        script, data = self.etcd_login.attach(call.script, call.stdin)
        variables = {**self.cluster_variables(), **self.variables, **self.etcd_login.variables}
        if self.etcd_seconds:
            variables["etcd_patience"] = f"{self.etcd_seconds}s"
        if self.is_far:
            variables["rq_is_far"] = "yes"
        command, stdin = wire.wrap(
            wire.exports(variables) + script,
            mark=call.mark,
            seconds=call.seconds,
            sudo=sudo.is_used,
            ask=sudo.may_ask,
            stdin=data,
            locked=call.change and self._locks_changes,
            owner=self._owner,
            streams=call.file is not None,
            route=call.route,
        )
        wait = call.seconds + wire.KILL_SECONDS + GRACE_SECONDS + (wire.LOCK_SECONDS if call.change else 0)
        return self._for_login_shell(command), stdin, wait

    def _attempt(self, call: _Call, stdout: Sink, stderr: Sink) -> _Exit:
        reports = Reports(self.name, stderr)
        out = Marked(call.mark, reports.counting(stdout))
        err = Marked(call.mark, reports)
        sudo = Sudo(self.host)
        was_encoded = self._has_other_shell
        command, stdin, wait = self._wrap(call, sudo)
        dialog = sudo.dialog(call.mark, out, err, needs_line=call.route is not None and call.route.input)
        pool = self._connected()
        with sudo, self._sessions, ExitStack() as cleanup:
            try:
                channel = self._open_session(pool)
                cleanup.callback(pool.release, channel)
                began = time.monotonic()
                exit_code = execute(
                    channel,
                    command,
                    stdin,
                    stdout=out,
                    stderr=err,
                    seconds=wait,
                    dialog=dialog,
                    file=call.file,
                    meanwhile=call.redact_ahead,
                )
            except SessionRefusedError as error:
                raise not_started(self.name, str(error), error.advice) from None
            except SessionLostError:
                self._drop(pool)
                raise
            finally:
                reports.close()
            ended = _Exit(exit_code, time.monotonic() - began)
        if not out.began:
            errors = err.noise.replace(wire.sudo_prompt(call.mark), b"")
            output = " ".join(f"{as_text(errors)} {as_text(out.noise)}".split()) or "no output"
            if call.change and hostlock.LOST in output:
                other_run = output.partition(hostlock.LOST)[2].strip()
                # No run has the lock: the host rebooted before this process first connected.
                if self._reclaim_script is not None and not other_run.startswith(hostlock.RUN_PREFIX):
                    self._reclaim_lock(pool, self._reclaim_script())
                    return self._attempt(call, stdout, stderr)
                raise lock_lost_error(self.name, other_run)
            if call.change and ended.exit == 1 and ended.seconds >= wire.LOCK_SECONDS:
                raise busy_error(self.name)
            if not was_encoded and (self._has_other_shell or self._is_other_shell(pool)):
                self._has_other_shell = True
                return self._attempt(call, stdout, stderr)
            raise explain_start_failure(self.host, ended.exit, output, pool.first.user)
        return ended

    def _for_login_shell(self, command: str) -> str:
        return wire.for_any_shell(command) if self._has_other_shell else command

    def _is_other_shell(self, pool: SessionPool) -> bool:
        """Ask the host whether the login shell is fish or a C shell. Those reject a POSIX command line as a whole."""
        if self.host.is_local:
            return False
        stdout = CappedBuffer(NOISE_BYTES)
        with suppress(SessionLostError, SessionRefusedError, SessionLimitError):
            session = pool.open_session(self._connect_seconds)
            try:
                command = "echo; echo requorum-shell=$SHELL"
                execute(session, command, b"", stdout=stdout, stderr=CappedBuffer(0), seconds=GRACE_SECONDS)
            finally:
                pool.release(session)
        return bool(_OTHER_SHELL.search(as_text(stdout.data)))


def not_started(host: str, reason: str, advice: str) -> RemoteError:
    return RemoteError(host, expected="the command to start", found=reason, advice=advice)


def lock_lost_error(host: str, holder: str) -> RemoteError:
    """Return the error for a lost host lock. `holder` describes the run that has it, or is empty after a reboot."""
    advice = "Wait for that run to end, then run the same command again."
    state = holder
    if not holder:
        state = "no lock since the host rebooted; another run may have finished the recovery in the meantime"
        advice = "Run the same command again. Requorum inspects the hosts again."
    return RemoteError(host, expected="this run to hold the host lock", found=state, advice=advice)


def busy_error(host: str) -> RemoteError:
    """Return the error for a change, of any run, that keeps the lock file locked for too long."""
    reason = f"another change still running on this host after {wire.LOCK_SECONDS} s"
    advice = f"Rerun when that change has ended. To find it, run this on the host:\nlslocks -u | grep {wire.LOCK}"
    return not_started(host, reason, advice)


def explain_start_failure(host: Host, exit_code: int, output: str, user: str) -> RemoteError:
    """Return the error that fits the wrapper's output: sudo refused, or the shell lacks something."""
    output = _REFUSED_COMMAND.sub(r"\1 ...'", output)
    if len(output) > _ERROR_CHARACTERS:  # A login shell may quote the command line too.
        output = f"{output[: _ERROR_CHARACTERS // 2]} [...] {output[-_ERROR_CHARACTERS // 2 :]}"
    if uses_sudo(host) and _NO_SUDO.search(output):
        advice = "Install sudo on the host, or log in as root."
        if host.is_local:
            advice = "Run Requorum as root, or install sudo."
        return SudoRefusedError(host.name, expected="sudo on the host", found=output, advice=advice)
    if uses_sudo(host) and _SUDO_REFUSED.search(output):
        advice = f"Log in as root, or add this line to a file in /etc/sudoers.d/:\n{user} ALL=(root) NOPASSWD: ALL"
        expected = f"sudo to run commands as root for {user}"
        if _PASSWORD_NEEDED.search(output):
            advice = (
                f"Give the sudo password with --ask-become-pass, or in the variable {BECOME_PASSWORD_VARIABLE}.\n"
                f"Or add this line to a file in /etc/sudoers.d/:\n{user} ALL=(root) NOPASSWD: ALL"
            )
        elif "tty" in output:
            advice = (
                "Requorum uses no terminal, because that would mix stdout and stderr.\n"
                f"Add this line to a file in /etc/sudoers.d/:\nDefaults:{user} !requiretty"
            )
        if host.is_local:
            advice += "\nOr run Requorum itself as root."
        return SudoRefusedError(host.name, expected=expected, found=output, advice=advice)
    advice = f"Log in as {user} and check that the login shell runs commands, and that bash, timeout and flock exist."
    reason = f"exit code {exit_code} before it started: {output}"
    return LoginShellError(host.name, expected="the command to start", found=reason, advice=advice)
