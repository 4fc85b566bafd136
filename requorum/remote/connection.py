"""An SSH connection: reach the host, verify its key, log in, and run each command in a channel of its own."""

import logging
import os
import select
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, as_completed, wait
from contextlib import AbstractContextManager, nullcontext, suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import BinaryIO, TypeVar

import paramiko

from requorum.common.threads import start_daemon
from requorum.inventory.resolve import resolve_within
from requorum.remote.auth import OnLocked, OutOfAttemptsError, log_in
from requorum.remote.channel import CHUNK, SessionLimitError, SessionLostError, SessionRefusedError, Sink, read_blocks
from requorum.remote.endpoint import Endpoint
from requorum.remote.errors import (
    LoginRefusedError,
    PortClosedError,
    RemoteError,
    UnreachableError,
    UnresolvedError,
)
from requorum.remote.host_key import lookup, prefer_known, verify
from requorum.remote.jump_queue import JumpQueue, shared_slot

KEEPALIVE_SECONDS = 15
TCP_TIMEOUT_SECONDS = 30  # the kernel drops the connection after this long without an acknowledgement
LOGIN_SECONDS = 60  # a login may wait for a DNS or LDAP server that went down with the cluster
RESOLVE_SECONDS = 20  # long enough for the resolver to pass over two name servers that are down
RETRY_DELAY_SECONDS = 1  # before the single retry when a host closes the connection early
NEXT_ADDRESS_SECONDS = 0.25  # the head start of each of a host's addresses over the next

Failure = TypeVar("Failure", bound=RemoteError)
Waiting = Callable[[Endpoint], AbstractContextManager[object]]
"""Encloses each wait for the first response of a host on the route."""

_CONSOLE = "Check on the host's console that it is up and has this address."
_jump_queues: dict[tuple[str, int], JumpQueue] = {}
os.register_at_fork(after_in_child=_jump_queues.clear)  # the logins in them do not exist in the child

# paramiko logs tracebacks from its own thread, which would end up on the terminal and in pytest's reports. The same
# errors reach us as exceptions. Disabling propagation is not enough, because pytest also captures such loggers.
logging.getLogger("paramiko").setLevel(logging.CRITICAL)
_PACKET_OVERHEAD = 64  # what paramiko subtracts from the host's packet size


@dataclass(slots=True)
class SshConnection:
    """An authenticated connection, with the jump host connection or proxy process that it uses."""

    transport: paramiko.Transport
    through: SshConnection | None = None
    proxy: subprocess.Popen[bytes] | None = None

    @property
    def user(self) -> str:
        return str(self.transport.get_username())

    @property
    def is_alive(self) -> bool:
        return self.transport.is_active()

    def open_session(self, seconds: float) -> SshSession:
        return SshSession(open_session(self.transport, seconds))

    def close_last_hop(self) -> None:
        """Close this connection, but leave the connections to the jump hosts open."""
        self.transport.close()
        if self.proxy is not None:
            self.proxy.terminate()
            self.proxy.wait()

    def close(self) -> None:
        """Close this connection and those to its jump hosts. It is safe to call twice."""
        self.close_last_hop()
        if self.through is not None:
            self.through.close()


def _tune(sock: socket.socket) -> None:
    """Disable Nagle's algorithm, which costs 42 ms per command, and let the kernel detect a dead peer."""
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    if hasattr(socket, "TCP_USER_TIMEOUT"):  # Linux
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, TCP_TIMEOUT_SECONDS * 1000)


def _unreachable(
    endpoint: Endpoint, reason: str, advice: str, kind: type[UnreachableError] = UnreachableError
) -> UnreachableError:
    where = f"{endpoint.address} port {endpoint.port}"
    return kind(endpoint.host, expected=f"an SSH server at {where}", found=reason, advice=advice)


def no_response(hop: Endpoint, endpoint: Endpoint, waited: str = "so far") -> UnreachableError:
    """Return the error for a host on the route to `endpoint` that is still being dialled."""
    error = _unreachable(hop, f"no response from {hop.address} port {hop.port} {waited}", _CONSOLE)
    return _at_jump_host(error, hop, endpoint) if hop in endpoint.jumps else error


def _discard_socket(attempt: Future[socket.socket]) -> None:
    if attempt.exception() is None:
        attempt.result().close()


def _open_socket(endpoint: Endpoint, seconds: float, waiting: Waiting) -> socket.socket:
    """Connect to the first of a host's addresses that responds. Their timeouts overlap. Raises OSError."""
    attempts: list[Future[socket.socket]] = []
    for address in resolve_within(endpoint.address, RESOLVE_SECONDS):
        wait(attempts[-1:], NEXT_ADDRESS_SECONDS)
        if any(attempt.done() and attempt.exception() is None for attempt in attempts):
            break
        attempts.append(start_daemon(partial(socket.create_connection, timeout=seconds), (address, endpoint.port)))
    with waiting(endpoint):
        chosen = next((attempt for attempt in as_completed(attempts) if attempt.exception() is None), attempts[-1])
        for other in set(attempts) - {chosen}:
            other.add_done_callback(_discard_socket)
        return chosen.result()


def _dial(endpoint: Endpoint, seconds: float, waiting: Waiting) -> socket.socket:
    where = f"{endpoint.address} port {endpoint.port}"
    try:
        sock = _open_socket(endpoint, seconds, waiting)
    except socket.gaierror as error:
        reason = f"the name {endpoint.address!r} does not resolve ({error.strerror})"
        advice = "If the host still exists, correct its name or give its address (`address:` in an inventory)."
        raise _unreachable(endpoint, reason, advice, UnresolvedError) from None
    except ConnectionRefusedError:
        reason = f"{where} refuses connections"
        advice = (
            "The host is up, but nothing listens on that port. Check the port (`port:` in an inventory).\n"
            "On the host's console, run:\nsystemctl status sshd"
        )
        raise _unreachable(endpoint, reason, advice, PortClosedError) from None
    except TimeoutError:
        raise _unreachable(endpoint, f"no response from {where} in {seconds:g} s", _CONSOLE) from None
    except OSError as error:
        raise _unreachable(endpoint, f"{where}: {error.strerror or error}", _CONSOLE) from None
    _tune(sock)
    return sock


def _run_proxy(command: str) -> tuple[socket.socket, subprocess.Popen[bytes]]:
    ours, theirs = socket.socketpair()
    with theirs:
        # A new session, so that Ctrl-C does not cut the connection during an orderly shutdown.
        proxy = subprocess.Popen(
            ["/bin/sh", "-c", f"exec {command}"],
            stdin=theirs.fileno(), stdout=theirs.fileno(), stderr=subprocess.DEVNULL, start_new_session=True,
        )  # fmt: skip
    return ours, proxy


def _handshake(endpoint: Endpoint, transport: paramiko.Transport, seconds: float, *, by_proxy: bool) -> None:
    # Only the timeout of `start_client` may expire, so that any exception it raises comes from the other side.
    transport.banner_timeout = transport.handshake_timeout = seconds + 5
    transport.channel_timeout = seconds
    try:
        known = lookup(endpoint.known_hosts, endpoint.names, endpoint.port)
    except OSError as error:
        raise RemoteError(
            endpoint.host,
            expected="a readable known_hosts file",
            found=f"{error.filename}: {error.strerror}",
            advice="Make it readable, or set another file in the inventory (`ssh: {known_hosts: …}`).",
        ) from None
    prefer_known(transport, known)
    try:
        transport.start_client(timeout=seconds)
    except (paramiko.SSHException, EOFError, OSError) as error:
        reason = str(error) or type(error).__name__
        if by_proxy:  # this does not show whether the host is up
            advice = "Check that the host is up. Run the ProxyCommand from ssh_config manually to see whether it works."
            raise _unreachable(endpoint, f"no SSH handshake, the ProxyCommand ended: {reason}", advice) from None
        raise _closed_early(endpoint, reason) from None
    try:
        key = transport.get_remote_server_key()
    except paramiko.SSHException:
        advice = (
            "Check that a working sshd listens on that port. On the host's console, run:\njournalctl -u ssh -u sshd"
        )
        raise _unreachable(endpoint, f"no SSH handshake in {seconds:.0f} s", advice) from None
    verify(endpoint, key, known)


def _closed_early(endpoint: Endpoint, reason: str) -> LoginRefusedError:
    """Return the error for a host that closed the connection during the handshake, which shows that it is up."""
    where = f"{endpoint.address} port {endpoint.port}"
    return LoginRefusedError(
        endpoint.host,
        expected=f"an SSH server at {where}",
        found=f"{where} accepts the connection but closes it before login: {reason}",
        advice="Common causes are too many concurrent logins (MaxStartups), /etc/hosts.deny,\n"
        "and a penalty for failed logins, which expires within minutes.\n"
        "If this address is a gateway's, give the host its own `address:` in the inventory.\n"
        "To see the cause, run this on the host's console:\njournalctl -u ssh -u sshd",
    )


def _reach(
    endpoint: Endpoint, through: SshConnection | None, seconds: float, waiting: Waiting = nullcontext
) -> SshConnection:
    """Connect to a host and verify its key. Raises LoginRefusedError if the host closes the connection early."""
    began = time.monotonic()
    proxy: subprocess.Popen[bytes] | None = None
    sock: socket.socket | paramiko.Channel
    if through is not None:
        try:
            with waiting(endpoint):
                sock = through.transport.open_channel(
                    "direct-tcpip", (endpoint.address, endpoint.port), ("127.0.0.1", 0), timeout=seconds
                )
        except (paramiko.SSHException, EOFError, OSError) as error:
            reason = f"the jump host cannot reach {endpoint.address} port {endpoint.port}: {error}"
            raise _unreachable(endpoint, reason, "Check from the jump host whether the host is up.") from None
    elif endpoint.proxy_command:
        sock, proxy = _run_proxy(endpoint.proxy_command)
    else:
        sock = _dial(endpoint, seconds, waiting)
    transport = paramiko.Transport(sock)
    transport.daemon = True
    connection = SshConnection(transport, through, proxy)
    try:
        with waiting(endpoint) if proxy else nullcontext():
            _handshake(endpoint, transport, max(1.0, seconds - (time.monotonic() - began)), by_proxy=proxy is not None)
    except BaseException:
        connection.close_last_hop()
        raise
    return connection


def _open_one(
    endpoint: Endpoint,
    through: SshConnection | None,
    seconds: float,
    login_seconds: float,
    on_locked: OnLocked | None,
    waiting: Waiting = nullcontext,
) -> SshConnection:
    try:
        connection = _reach(endpoint, through, seconds, waiting)
    except LoginRefusedError as first_error:
        # An sshd with many concurrent logins drops some of them at random.
        time.sleep(RETRY_DELAY_SECONDS)
        try:
            connection = _reach(endpoint, through, seconds)
        except UnreachableError:
            raise first_error from None  # even if it is unreachable now, it was up a moment ago
    transport = connection.transport
    transport.auth_timeout = login_seconds
    # paramiko applies the timeout to each key. A hanging host must cost only one timeout for all keys.
    watchdog = threading.Timer(login_seconds, setattr, (transport, "auth_timeout", 0))
    watchdog.daemon = True
    watchdog.start()
    try:
        log_in(endpoint, transport, on_locked)
    except OutOfAttemptsError:
        connection.close_last_hop()
        return _open_one(replace(endpoint, use_keys=False), through, seconds, login_seconds, on_locked)
    except BaseException:
        connection.close_last_hop()
        raise
    finally:
        watchdog.cancel()
    transport.set_keepalive(KEEPALIVE_SECONDS)
    return connection


def _at_jump_host(error: Failure, jump: Endpoint, endpoint: Endpoint) -> Failure:
    route = f"the jump host {jump.host} ({jump.address} port {jump.port}), on the route to {endpoint.host}"
    reason = f"{route}: {error.found}"
    return type(error)(endpoint.host, expected=error.expected, found=reason, advice=error.advice, jump=True)


def connect(
    endpoint: Endpoint,
    seconds: float,
    login_seconds: float = LOGIN_SECONDS,
    on_locked: OnLocked | None = None,
    waiting: Waiting = nullcontext,
) -> SshConnection:
    """Return an authenticated connection to the endpoint, through its jump hosts.

    `seconds` limits reaching each host, including the handshake. `login_seconds` limits the login to the endpoint.
    `on_locked` is called with a key file whose passphrase a host on the route needs, before any password is tried.

    Raises UnreachableError, LoginRefusedError, UnknownHostKeyError or ChangedHostKeyError, or RemoteError if a local
    file cannot be read.
    """
    through: SshConnection | None = None
    try:
        for jump in endpoint.jumps:
            queue = _jump_queues.setdefault((jump.address, jump.port), JumpQueue())
            slot = shared_slot(f"{jump.address} {jump.port}", seconds)
            try:
                with queue.turn(seconds), slot:
                    through = _open_one(jump, through, seconds, LOGIN_SECONDS, on_locked, waiting)
            except RemoteError as error:  # the fault is the jump host's, not that of the host behind it
                raise _at_jump_host(error, jump, endpoint) from None
        # Which gateway a ProxyCommand uses is unknown, so all count as one.
        with shared_slot("ProxyCommand", seconds) if endpoint.proxy_command else nullcontext():
            return _open_one(endpoint, through, seconds, login_seconds, on_locked, waiting)
    except BaseException:
        if through is not None:
            through.close()
        raise


def open_session(transport: paramiko.Transport, seconds: float) -> paramiko.Channel:
    """Open a channel for one command. If this raises SessionLostError or SessionLimitError, nothing was run."""
    try:
        return transport.open_session(timeout=seconds)
    except paramiko.ChannelException:
        raise SessionLimitError from None
    except (paramiko.SSHException, EOFError, OSError) as error:
        # paramiko keeps one exception for each connection. Of two threads that are refused at once, one gets only this.
        if transport.is_active() and str(error) == "Unable to open channel.":
            raise SessionLimitError from None
        raise SessionLostError(
            f"no new session in {seconds:g} s: {error or type(error).__name__}", sent=False
        ) from None


def _start(channel: paramiko.Channel, transport: paramiko.Transport, command: str, seconds: float) -> None:
    if channel.closed:
        raise SessionLostError("the connection ended before the command was sent", sent=False)
    # paramiko waits for the host's reply without a timeout, and a host that lost power never replies.
    watchdog = threading.Timer(seconds, transport.close)
    watchdog.daemon = True
    watchdog.start()
    try:
        channel.exec_command(command)
    except (paramiko.SSHException, EOFError, OSError) as error:
        if transport.is_active():
            raise SessionRefusedError(
                "the host refuses to run a command", "Check sshd_config for a ForceCommand that applies to this user."
            ) from None
        raise SessionLostError(
            f"the connection ended as the command was sent ({error or type(error).__name__})"
        ) from None
    finally:
        watchdog.cancel()


def _drain(channel: paramiko.Channel, stdout: Sink, stderr: Sink) -> bool:
    """Forward what has arrived, and return whether there was any. The streams take turns, so that neither waits."""
    has_read = False
    while channel.recv_ready() or channel.recv_stderr_ready():
        has_read = True
        if channel.recv_ready():
            stdout.write(channel.recv(CHUNK))
        if channel.recv_stderr_ready():
            stderr.write(channel.recv_stderr(CHUNK))
    return has_read


@dataclass(frozen=True, slots=True)
class SshSession:
    channel: paramiko.Channel

    def relay(self, command: str, stdout: Sink, stderr: Sink, seconds: float) -> Iterator[None]:
        channel = self.channel
        deadline = time.monotonic() + seconds
        poll = select.poll()
        poll.register(channel.fileno(), select.POLLIN)
        _start(channel, channel.get_transport(), command, seconds)
        yield
        ended = False
        while not ended:
            remaining = deadline - time.monotonic()
            if remaining <= 0:
                raise SessionLostError(f"no response in {seconds:g} s", timed_out=True)
            poll.poll(remaining * 1000)
            # This is checked before draining, so that no final bytes are missed.
            ended = bool(channel.eof_received or channel.closed)
            if _drain(channel, stdout, stderr):
                deadline = time.monotonic() + seconds
            yield

    def answer(self, line: bytes) -> None:
        with suppress(OSError, EOFError, paramiko.SSHException):
            self.channel.sendall(line)

    def send_input(self, data: bytes, file: BinaryIO | None) -> None:
        channel = self.channel
        # The script may end without reading all of it, or the connection may be gone: the reader finds out which.
        with suppress(OSError, EOFError, paramiko.SSHException):
            channel.sendall(data)
            # One packet's worth at a time, because sendall copies all that is left after each packet.
            for block in read_blocks(file, channel.out_max_packet_size - _PACKET_OVERHEAD) if file else ():
                channel.sendall(block)
            channel.shutdown_write()

    def wait(self, seconds: float) -> int:
        if not self.channel.status_event.wait(seconds):
            raise SessionLostError(f"no exit code in {seconds:g} s", timed_out=True)
        if self.channel.exit_status < 0:
            # This also happens if sshd or the outermost shell was killed, so the command may still be running.
            raise SessionLostError("the connection ended before the command's exit code arrived")
        return self.channel.exit_status

    def close(self) -> None:
        self.channel.close()
