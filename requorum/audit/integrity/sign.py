"""Make and check SSH signatures with `ssh-keygen -Y`.

Nothing here prompts: the tools get no terminal and no askpass program, security keys are not used, and every call has a
deadline.
"""

import base64
import binascii
import os
import re
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

from requorum.common.parsing.text_file import NotTextError, decode_text

NAMESPACE = "requorum"
"""Keeps the signature of a seal from being valid for any other purpose."""
KEY_VARIABLE, OFF = "REQUORUM_SIGNING_KEY", "off"
"""The environment variable that selects the key, and its value that turns signing off."""
SECONDS = 3.0
"""The deadline of a call that may involve the agent."""

_LOCAL_SECONDS = 30.0
_DEFAULT_KEYS = ("id_ed25519", "id_ecdsa", "id_rsa")
_BEGIN, _END = b"-----BEGIN SSH SIGNATURE-----\n", b"-----END SSH SIGNATURE-----\n"
_ARMOR_WIDTH = 70


class SigningError(Exception):
    """A signature cannot be made or checked. The text is a sentence."""


@dataclass(frozen=True, slots=True)
class Signer:
    """A private key file, or a public key whose private half is in the agent."""

    file: Path | None = None
    public: bytes = b""
    fingerprint: str = ""

    def sign(self, message: bytes, namespace: str = NAMESPACE) -> bytes:
        """Return the armored signature of `message`. Raises SigningError."""
        command = ["ssh-keygen", "-Y", "sign", "-n", namespace, "-f"]
        if self.file:
            done = _call([*command, str(self.file)], message)
        else:
            try:
                with tempfile.NamedTemporaryFile(prefix="requorum-", suffix=".pub", buffering=0) as public:
                    public.write(self.public + b"\n")
                    done = _call([*command, public.name], message, agent=True)
            except OSError as error:
                raise SigningError(f"A temporary file cannot be written: {error.strerror or error}.") from error
        if done.returncode or not done.stdout.startswith(_BEGIN):
            raise SigningError(f"ssh-keygen did not sign: {_complaint(done)}.")
        return done.stdout


def choose_signer(choice: str, ssh_directory: Path, identities: Sequence[Path] = ()) -> Signer:
    """Return the first key that makes a trial signature. Raises SigningError, which says why there is none.

    Args:
        choice: a key file, `OFF`, or "" to try the agent, the default keys in `ssh_directory`, and `identities`.
    """
    if choice == OFF:
        raise SigningError("Signing is turned off.")
    if choice:
        return _tried(_from_file(Path(os.path.expanduser(choice)).absolute(), or_agent=True))
    faults = []
    for file in dict.fromkeys([None, *(ssh_directory / name for name in _DEFAULT_KEYS), *identities]):
        try:
            if file is None:
                for signer in _agent_keys():  # only the first: an agent that refuses is not asked again
                    return _tried(signer)
            elif os.path.isfile(file):
                return _tried(_from_file(file, or_agent=False))
        except SigningError as error:
            faults.append(str(error))
    raise SigningError(" ".join(dict.fromkeys(faults)) or "No SSH key was found in a file or an agent.")


def _tried(signer: Signer) -> Signer:
    namespace = f"{NAMESPACE}-trial"
    fingerprint = signed_by(b"", signer.sign(b"", namespace), namespace)
    if not fingerprint:
        raise SigningError("The key made an invalid signature.")
    return Signer(signer.file, signer.public, fingerprint)


def _agent_keys() -> Iterator[Signer]:
    if not os.environ.get("SSH_AUTH_SOCK"):
        return
    done = _call(["ssh-add", "-L"], agent=True)
    keys = [] if done.returncode else done.stdout.splitlines()
    usable = [key for key in keys if not _needs_touch(key)]
    if keys and not usable:
        raise SigningError("The agent has only security keys, which may ask for a touch.")
    yield from (Signer(public=key) for key in usable)


def _needs_touch(public: bytes) -> bool:
    """Return whether a public key is that of a FIDO token or, going by gpg-agent's comment, of a smart card."""
    return public.startswith(b"sk-") or b" cardno:" in public


def _from_file(file: Path, *, or_agent: bool) -> Signer:
    if not os.path.isfile(file):
        raise SigningError(f"The key file {file} does not exist.")
    done = _call(["ssh-keygen", "-y", "-P", "", "-f", str(file)])
    signer, public = Signer(file), done.stdout
    if done.returncode:
        try:
            public = (file if file.suffix == ".pub" else Path(f"{file}.pub")).read_bytes().strip()
        except OSError:
            public = b""
        if not (or_agent and public and os.environ.get("SSH_AUTH_SOCK")):
            is_locked = file.suffix == ".pub" or b"passphrase" in done.stderr
            why = "it needs an agent that holds it (ssh-add)" if is_locked else _complaint(done)
            raise SigningError(f"The key {file} cannot be used: {why}.")
        signer = Signer(public=public)
    if _needs_touch(public):
        raise SigningError(f"The key {file} is a security key, which may ask for a touch.")
    return signer


def signed_by(message: bytes, signature: bytes, namespace: str = NAMESPACE) -> str:
    """Return the fingerprint of the key that signed `message`, or "" if the signature is invalid.

    Raises SigningError if ssh-keygen is missing or too old.
    """
    if not _is_canonical(signature):
        return ""
    done = _check(["check-novalidate", "-n", namespace], signature, message)
    match = re.search(rb"SHA256:[A-Za-z0-9+/]{43}", done.stdout)
    return match[0].decode() if match and not done.returncode else ""


def allowed_principal(message: bytes, signature: bytes, allowed_signers: Path, at: datetime | None = None) -> str:
    """Return the name under which an allowed signers file accepts a valid signature, or "". Raises SigningError.

    Args:
        at: the time at which the key must be valid; by default, now.
    """
    # In local time, because OpenSSH accepts UTC only from 9.1 on.
    when = [f"-Overify-time={at.astimezone():%Y%m%d%H%M%S}"] if at else []

    def check(line: bytes, *arguments: str) -> subprocess.CompletedProcess[bytes]:
        with _piped(line + b"\n") as listed:
            return _check([*arguments, *when, "-f", f"/dev/fd/{listed}"], signature, message, [listed])

    # Each line is tried alone: `find-principals` stops at a key's first line, even if that is for another namespace.
    for line in _lines_with_key(allowed_signers, signature):
        for name in re.findall(r"[^,\n]+", check(line, "find-principals").stdout.decode(errors="replace")):
            if not check(line, "verify", "-n", NAMESPACE, "-I", name).returncode:
                return str(name)
    return ""


def _lines_with_key(allowed_signers: Path, signature: bytes) -> Iterator[bytes]:
    """Yield the lines with a key that the signature contains: the signer's, or that of its certificate's authority."""
    content = base64.b64decode(signature.removeprefix(_BEGIN).removesuffix(_END))
    try:
        lines = decode_text(allowed_signers.read_bytes()).encode().splitlines()
    except OSError as error:
        raise SigningError(f"{allowed_signers} cannot be read: {error.strerror or error}.") from error
    except NotTextError as error:
        raise SigningError(f"{allowed_signers} cannot be read: {error}.") from None
    for line in lines:
        for word in line.split():
            with suppress(binascii.Error):
                if word.startswith(b"AAAA") and base64.b64decode(word) in content:
                    yield line


def _is_canonical(signature: bytes) -> bool:
    """Return whether the armor is exactly as ssh-keygen writes it. ssh-keygen itself ignores added text."""
    try:
        text = base64.b64encode(base64.b64decode(signature.removeprefix(_BEGIN).removesuffix(_END)))
    except binascii.Error:
        return False
    lines = (text[start : start + _ARMOR_WIDTH] + b"\n" for start in range(0, len(text), _ARMOR_WIDTH))
    return signature == _BEGIN + b"".join(lines) + _END


def _check(
    arguments: list[str], signature: bytes, message: bytes = b"", descriptors: Sequence[int] = ()
) -> subprocess.CompletedProcess[bytes]:
    with _piped(signature) as reader:
        command = ["ssh-keygen", "-Y", *arguments, "-s", f"/dev/fd/{reader}"]
        return _call(command, message, descriptors=[reader, *descriptors])


@contextmanager
def _piped(data: bytes) -> Iterator[int]:
    """Yield a descriptor from which the data can be read once, so that no file is written."""
    reader, writer = os.pipe()
    try:
        os.set_blocking(writer, False)
        os.write(writer, data)  # what exceeds the pipe's buffer is cut off, and is then invalid
        os.close(writer)
        yield reader
    finally:
        os.close(reader)


def _call(
    command: list[str], stdin: bytes = b"", *, agent: bool = False, descriptors: Sequence[int] = ()
) -> subprocess.CompletedProcess[bytes]:
    kept = ("PATH", "TZ", "LD_LIBRARY_PATH", *(["SSH_AUTH_SOCK"] if agent else []))
    variables = {name: os.environ[name] for name in kept if name in os.environ} | {"SSH_ASKPASS_REQUIRE": "never"}
    seconds = SECONDS if agent else _LOCAL_SECONDS
    try:
        done = subprocess.run(
            command, input=stdin, capture_output=True, env=variables, timeout=seconds, check=False,
            start_new_session=True, pass_fds=descriptors,
        )  # fmt: skip
    except subprocess.TimeoutExpired:
        raise SigningError(f"{'The SSH agent' if agent else command[0]} did not respond in {seconds:g} s.") from None
    except OSError as error:
        raise SigningError(f"{command[0]} cannot be run: {error.strerror or error}.") from error
    if b"usage: ssh-keygen" in done.stderr or b"Unsupported operation for -Y" in done.stderr:
        raise SigningError("ssh-keygen is too old: signatures need OpenSSH 8.2 or later.")
    return done


def _complaint(done: subprocess.CompletedProcess[bytes]) -> str:
    lines = done.stderr.decode(errors="replace").strip().splitlines()
    return lines[-1].rstrip(".") if lines else f"exit {done.returncode}"
