"""Log in to a host whose key has been verified: with keys and certificates first, then with the password."""

import re
import shlex
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import paramiko
from paramiko.auth_handler import AuthHandler
from paramiko.common import cMSG_USERAUTH_REQUEST

from requorum.common.parsing.urls import in_url
from requorum.remote import certificate, credentials
from requorum.remote.credentials import JUMP_PASSWORD_VARIABLE, SSH_PASSWORD_VARIABLE, Secret
from requorum.remote.endpoint import Endpoint
from requorum.remote.errors import LoginRefusedError
from requorum.remote.keys import Offer, SigningKey, offers

_Handler: Any = AuthHandler  # the methods that are overridden here have no type stubs


OnLocked = Callable[[Path], None]
"""Called with a key file whose passphrase is needed. It may raise to end the login."""

_FAILURES = (paramiko.SSHException, EOFError, OSError)
_PASSWORD_METHODS = ("password", "keyboard-interactive")
_PASSWORD_PROMPT = re.compile(r"password", re.IGNORECASE)
_OPENSSH_RELEASE = re.compile(r"SSH-[\d.]+-OpenSSH_(\d+)\.(\d+)")
_RSA_WITH_SHA2 = (7, 2)
"""The first OpenSSH that verifies an RSA signature with SHA-2. paramiko makes no other."""
_SHA2_CERTIFICATE_NAMES = (7, 8)
"""The first OpenSSH that knows algorithms such as `rsa-sha2-512-cert-v01@openssh.com`."""


class OutOfAttemptsError(Exception):
    """The keys used up the host's MaxAuthTries before the password was tried. That needs a new connection."""


def log_in(endpoint: Endpoint, transport: paramiko.Transport, on_locked: OnLocked | None = None) -> None:
    """Authenticate to a host whose key has been verified.

    Raises LoginRefusedError, which lists everything that was tried and its result, or OutOfAttemptsError.
    """
    _Login(endpoint, transport, on_locked).run()


class _Login:
    def __init__(self, endpoint: Endpoint, transport: paramiko.Transport, on_locked: OnLocked | None) -> None:
        self._endpoint = endpoint
        self._transport = transport
        self._on_locked = on_locked
        self._methods: Sequence[str] = ()  # those that the host offers at this point
        self._tried: list[str] = []
        self._advice: list[str] = []
        self._is_partial = self._has_tried_keys = False

    def run(self) -> None:
        transport = self._transport
        failure = self._attempt("", lambda: transport.auth_none(self._endpoint.user))
        banner = transport.get_banner()
        if failure and not self._methods:
            self._tried.append(f"the host did not start the login ({failure})")
        self._try_keys()
        given = credentials.current()
        password = given.jump_password if self._endpoint.is_jump else given.ssh_password
        if password and self._password_method:
            if not transport.is_active() and self._has_tried_keys and not self._is_partial:
                raise OutOfAttemptsError
            self._try_password(password)
            if self._is_partial and not self._has_tried_keys:  # AuthenticationMethods may put the password first
                self._try_keys()
        elif self._password_method and self._endpoint.is_jump:
            self._advice.append(
                "The jump host also offers password login, but the hosts' password is not sent to it. "
                f"To give its password, run:\nread -rs {JUMP_PASSWORD_VARIABLE}; export {JUMP_PASSWORD_VARIABLE}"
            )
        elif self._password_method:
            self._advice.append(
                f"The host also offers password login. To use it, add --ask-pass or set {SSH_PASSWORD_VARIABLE}."
            )
        elif password and self._methods:
            self._tried.append("the password was not tried, because the host does not offer password login")
        if not transport.is_authenticated():
            raise self._refusal(banner)

    @property
    def _password_method(self) -> str | None:
        return next((method for method in _PASSWORD_METHODS if method in self._methods), None)

    def _attempt(self, name: str, authenticate: Callable[[], Sequence[str]]) -> str:
        """Make one attempt. Return why it failed, or "" if the host accepted it."""
        try:
            self._methods = authenticate()  # empty once the login is complete
        except _FAILURES as error:
            if isinstance(error, paramiko.BadAuthenticationType):
                self._methods = error.allowed_types
            return str(error) or type(error).__name__
        if self._methods and name:
            self._is_partial = True
            self._tried.append(f"{name} was accepted, but the host also requires {', '.join(self._methods)}")
        return ""

    def _try_keys(self) -> None:
        if "publickey" not in self._methods:
            if self._methods and not self._tried:
                self._tried.append(f"the host accepts no keys, only {', '.join(self._methods)}")
            return
        with offers(self._endpoint) as offered:
            if not offered and self._endpoint.use_keys:
                self._tried.append("no key to try: no agent, no identity_file, nothing in ~/.ssh")
            for offer in offered:
                self._try_key(offer)
                if not self._transport.is_active():
                    self._tried.append("then the host closed the connection")
                if "publickey" not in self._methods or not self._transport.is_active():
                    return

    def _try_key(self, offer: Offer) -> None:
        self._has_tried_keys |= not offer.problem
        if offer.locked is not None:
            self._try_locked_key(offer, offer.locked)
        elif offer.signer is None or offer.blob is None:
            self._tried.append(f"{offer.name} {offer.problem}")
        else:
            key = SigningKey(offer.blob, offer.signer)
            if failure := self._attempt(offer.name, lambda: _send_key(self._transport, self._endpoint.user, key)):
                self._tried.append(f"{offer.name} {key.problem or self._explain_refusal(offer, failure)}")

    def _explain_refusal(self, offer: Offer, failure: str) -> str:
        """Return why the host refused an offer, and add any advice for that cause."""
        is_rsa = certificate.key_type(offer.blob or b"").startswith("ssh-rsa")
        if is_rsa and _is_openssh_before(self._transport, _RSA_WITH_SHA2):
            self._advise(
                "Use an Ed25519 or ECDSA key, or a certificate for one. `ssh` may still log in with the RSA key."
            )
            return "was refused (OpenSSH before 7.2 needs an RSA signature with SHA-1, which Requorum does not make)"
        parsed = certificate.parse(offer.blob) if offer.blob else None
        fault = certificate.validity_fault(parsed) if parsed else ""
        return f"was refused ({f'the certificate {fault}' if fault else failure})"

    def _advise(self, advice: str) -> None:
        if advice not in self._advice:
            self._advice.append(advice)

    def _try_locked_key(self, offer: Offer, file: Path) -> None:
        """Find out whether the passphrase would help. If the public key is unknown, assume that it would."""
        try:
            is_wanted = not offer.blob or _would_accept(self._transport, self._endpoint.user, offer.blob)
            failure = "" if is_wanted else "not authorized"
        except _FAILURES as error:
            failure = str(error) or type(error).__name__
        if failure:
            self._tried.append(f"{offer.name} {self._explain_refusal(offer, failure)}")
            return
        if self._on_locked is not None:
            self._on_locked(file)
        self._tried.append(f"{offer.name} is protected by a passphrase, which was not given")
        self._advise(
            f"Run Requorum on a terminal and enter the passphrase, or load the key into an agent:\nssh-add {file}"
        )

    def _try_password(self, password: Secret) -> None:
        """Send the password by one method, unless this account has refused it before."""
        transport = self._transport
        user = self._endpoint.user
        account = self._endpoint.account
        accepted = credentials.current().accepted
        unanswered = list[str]()
        is_sent = self._password_method == "password"

        def answer(_title: str, _instructions: str, prompts: Sequence[tuple[str, bool]]) -> list[Secret]:
            nonlocal is_sent
            if not prompts:
                return []
            question, is_echoed = prompts[0]
            asks_for_password = len(prompts) == 1 and not is_echoed and _PASSWORD_PROMPT.search(question)
            if is_sent or not asks_for_password:
                unanswered.extend(prompt.strip() for prompt, _ in prompts)
                raise paramiko.SSHException("no answer")  # this ends the connection
            is_sent = True
            return [password]

        def authenticate() -> Sequence[str]:
            if self._password_method == "password":
                return transport.auth_password(user, password, fallback=False)  # type: ignore[arg-type]
            return transport.auth_interactive(user, answer)  # type: ignore[arg-type]

        with credentials.account_lock(account):
            failure = "Authentication failed." if accepted.get(account) is False else ""
            if not failure:
                failure = self._attempt("the password", authenticate)
                # A connection that breaks says nothing about a password that has worked before.
                is_broken = not transport.is_active() or "timeout" in failure
                if is_sent and not (is_broken and accepted.get(account)):
                    accepted[account] = not failure
        if unanswered:
            self._tried.append(f"the host asks {', '.join(map(repr, unanswered))}, which Requorum cannot answer")
            self._advice.append("One-time codes and password changes are not supported. Use a key or a certificate.")
        elif failure and accepted.get(account) is False:
            self._tried.append(
                f"the password was refused ({failure}); it was tried once, so that the account is not locked"
            )
            source = JUMP_PASSWORD_VARIABLE if self._endpoint.is_jump else f"--ask-pass or {SSH_PASSWORD_VARIABLE}"
            self._advice.append(f"Run the command again with the right password ({source}).")
        elif failure:
            self._tried.append(f"the password login did not complete ({failure})")

    def _refusal(self, banner: bytes | None) -> LoginRefusedError:
        endpoint = self._endpoint
        banner_text = f"; the host's banner: {banner.decode(errors='replace').strip()}" if banner else ""
        words = ["ssh", "-p", str(endpoint.port)]
        for identity in endpoint.identities:
            words += ["-i", str(identity)]
        if endpoint.jumps:
            words += ["-J", ",".join(f"{hop.user}@{in_url(hop.address)}:{hop.port}" for hop in endpoint.jumps)]
        test = shlex.join([*words, f"{endpoint.user}@{endpoint.address}", "true"])
        check = (
            f"Check the user and the key (`user:` and `identity_file:` in an inventory). Test the login with:\n{test}"
        )
        return LoginRefusedError(
            endpoint.host,
            expected=f"a login as {endpoint.user} at {endpoint.address} port {endpoint.port}",
            found=("; ".join(self._tried) or "PubkeyAuthentication is off in ssh_config") + banner_text,
            advice="\n".join((*self._advice, check)),
        )


def _is_openssh_before(transport: paramiko.Transport, release: tuple[int, int]) -> bool:
    match = _OPENSSH_RELEASE.match(transport.remote_version)
    return match is not None and (int(match[1]), int(match[2])) < release


class _KeyHandler(_Handler):  # type: ignore[misc]
    """A login with a key, under an algorithm's name that the host knows."""

    def _finalize_pubkey_algorithm(self, key_type: str) -> str:
        # Such a host announces SHA-2 for RSA, and verifies it. But it knows a certificate only by the name of its type.
        if key_type == certificate.RSA and _is_openssh_before(self.transport, _SHA2_CERTIFICATE_NAMES):
            return key_type
        return str(super()._finalize_pubkey_algorithm(key_type))


def _send_key(transport: paramiko.Transport, user: str, key: SigningKey) -> Sequence[str]:
    """Log in with a key, and return the methods that the host still requires. Raises as `auth_publickey` does."""
    answered = threading.Event()
    handler = transport.auth_handler = _KeyHandler(transport)
    handler.auth_publickey(user, key, answered)
    return list(handler.wait_for_response(answered))


class _Query(_KeyHandler):
    """Ask whether a key would be accepted, without signing (RFC 4252, section 7). paramiko has no call for this."""

    def __init__(self, transport: paramiko.Transport, user: str, blob: bytes) -> None:
        super().__init__(transport)
        self.username, self.auth_method, self.auth_event = user, "publickey", threading.Event()
        self.blob = blob
        self.is_accepted = False

    def _parse_service_accept(self, _: paramiko.Message) -> None:
        request = paramiko.Message()
        request.add_byte(cMSG_USERAUTH_REQUEST)
        algorithm = self._finalize_pubkey_algorithm(certificate.key_type(self.blob))
        request.add(self.username, "ssh-connection", "publickey", False, algorithm, self.blob)
        self.transport._send_message(request)

    def _parse_userauth_info_request(self, _: paramiko.Message) -> None:
        """Handle SSH_MSG_USERAUTH_PK_OK, which has the same message number."""
        self.is_accepted = True
        self.auth_event.set()


def _would_accept(transport: paramiko.Transport, user: str, blob: bytes) -> bool:
    query = transport.auth_handler = _Query(transport, user, blob)
    query._request_auth()
    with suppress(paramiko.AuthenticationException):  # it is raised for any reply other than a completed login
        query.wait_for_response(query.auth_event)
    return query.is_accepted
