"""Read how to log in: to the hosts (`ssh:`, both global and for one host) and to etcd (`etcd.auth:`)."""

import base64
import binascii
import re
from collections.abc import Callable
from dataclasses import replace
from functools import lru_cache
from pathlib import Path, PurePosixPath
from typing import Any

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import load_pem_private_key, load_ssh_private_key

from requorum.common.parsing.utf8 import printable
from requorum.inventory.address import address_fault
from requorum.inventory.hints import AUTH_FIELDS, SSH_FIELDS
from requorum.inventory.model import EtcdAuth, Ssh
from requorum.inventory.paths import read_file_path, read_path
from requorum.inventory.ssh_config import JUMP
from requorum.inventory.value import Value

_PUBLIC_KEY_PREFIXES = (b"ssh-", b"ecdsa-sha2-", b"sk-", b"---- BEGIN SSH2 PUBLIC KEY")
_MAX_KEY_BYTES = 1 << 16
_MAX_SHOWN_PATH = 200
_SUDO_FIX = "write true or false; for a sudo password use --ask-become-pass or REQUORUM_BECOME_PASSWORD"
"""The value is not shown, because it may be the password."""

_VARIABLE = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_AUTH_FIX = "write `auth: {user: root, password_env: NAME}` or `auth: {cert: PATH, key: PATH}`"


def read_login(value: Value | None, base_dir: Path, defaults: Ssh) -> Ssh:
    """Return `defaults` with the settings of an `ssh:` mapping. Relative paths start at `base_dir`."""
    readers: dict[str, Callable[[Value], Any]] = {
        "user": _user,
        "port": Value.port,
        "identity_file": lambda field: _identity(field, base_dir),
        "known_hosts": lambda field: _known_hosts(field, base_dir),
        "sudo": lambda field: field.boolean(_SUDO_FIX, "another value"),
        "jump_host": _jump_host,
    }
    fields = (value.fields(SSH_FIELDS) if value else None) or {}
    given = {name: read(fields[name]) for name, read in readers.items() if name in fields}
    return replace(defaults, **{name: setting for name, setting in given.items() if setting is not None})


def has_distinct_ports(login: Ssh, other: Ssh) -> bool:
    """Return whether both ports are set and differ. With port forwarding, one address can then be two machines."""
    return login.port is not None and other.port is not None and login.port != other.port


def _user(value: Value) -> str | None:
    user = value.text("a user name")
    if user is None:
        return None
    # `anna@corp.example.com` is a valid account on hosts joined to a domain, but root is never a domain account.
    has_host = user.startswith("root@")
    has_invalid_character = any(char.isspace() or char in ":/'\"" for char in user)
    if has_host or user.startswith("-") or has_invalid_character:
        fix = "write the SSH login name"
        if has_host:
            fix += ", without '@' and the host, which belongs in etcd.hosts"
        value.reject("a user name", fix, "text with a colon" if ":" in user else "")  # as in user:password
        return None
    return user


def _jump_host(value: Value) -> str | None:
    expected = "[USER@]HOST[:PORT]"
    route = value.text(expected)
    if route is None or all(_is_jump(hop.strip()) for hop in route.split(",")):
        return route
    fix = "write it as for `ssh -J`, such as ops@gate.example.com:2222"
    value.reject(expected, fix, "other text" if ":" in route else "")  # it may be user:password@host
    return None


def _is_jump(text: str) -> bool:
    match = JUMP.fullmatch(text)
    if match is None:
        return False
    user, bracketed, plain, port = match.groups()
    is_user_valid = user is None or bool(re.fullmatch(r"\w[\w.@\\$-]*", user))
    return is_user_valid and address_fault(bracketed or plain) is None and 0 < int(port or 22) < 1 << 16


def _identity(value: Value, base_dir: Path) -> Path | None:
    expected = "a private key file"
    fix = "write the path of a key that the hosts accept; without this field ssh_config, ssh-agent and ~/.ssh are used"
    path = read_file_path(value, base_dir, expected, fix)
    if path is None:
        return None
    with path.open("rb") as file:
        data = file.read(_MAX_KEY_BYTES)
    where = printable(str(path))
    if data.startswith(_PUBLIC_KEY_PREFIXES):
        fix = "use the private key" + ": the same path without .pub" * (path.suffix == ".pub")
        value.reject(expected, fix, f"a public key, {where}")
    elif not data.strip():
        value.reject(expected, fix, f"{where}, which is empty")
    elif data.startswith(b"PuTTY-User-Key-File"):
        fix = "convert it to OpenSSH format: `puttygen KEY.ppk -O private-openssh -o KEY`"
        value.reject(expected, fix, f"a PuTTY key, {where}")
    elif not _has_private_key(data):
        value.reject(expected, fix, f"{where}, which contains no private key, or is damaged or not saved as UTF-8")
    else:
        return path
    return None


@lru_cache(maxsize=16)
def _has_private_key(data: bytes) -> bool:
    """Return whether the data contains a private key. An encrypted key counts; no passphrase is requested."""
    for load in (load_ssh_private_key, load_pem_private_key):
        try:
            load(data, password=None)
        except ValueError:
            continue
        except TypeError, UnsupportedAlgorithm:
            return True  # encrypted, or a type that only the agent can use (a security key)
        return True
    return False


def _known_hosts(value: Value, base_dir: Path) -> Path | None:
    expected = "a known_hosts file"
    fix = (
        "write the path of the file with the hosts' keys; without this field ~/.ssh/known_hosts and "
        "/etc/ssh/ssh_known_hosts are used"
    )
    path = read_file_path(value, base_dir, expected, fix)
    if path is None:
        return None
    lines = [line for line in path.read_bytes().splitlines() if line.strip() and not line.lstrip().startswith(b"#")]
    if lines and not any(map(_is_known_hosts_entry, lines)):
        value.reject(expected, fix, f"{printable(str(path))}, which contains no host key, or is not saved as UTF-8")
        return None
    return path


def _is_known_hosts_entry(line: bytes) -> bool:
    """Return whether a line has hosts, key type and key, after an optional marker such as @revoked (sshd(8))."""
    columns = line.split()[line.lstrip().startswith(b"@") :]
    try:
        return len(columns) > 2 and base64.b64decode(columns[2], validate=True)[4:].startswith(columns[1])
    except binascii.Error:
        return False


def read_auth(value: Value | None, base_dir: Path, *, allows_local_files: bool = False) -> EtcdAuth | None:
    """Return the section, if there is one. The password itself is read when a run starts."""
    if value is None:
        return None
    if not value.is_mapping or value.is_empty:
        # The value is not shown: it may be `user:password`.
        value.reject(
            f"a mapping with {', '.join(AUTH_FIELDS)}", _AUTH_FIX, "nothing" if value.is_empty else "another value"
        )
        return None
    fields = value.fields(AUTH_FIELDS) or {}
    has_password = "password_env" in fields or "password_file" in fields
    if "password_env" in fields and "password_file" in fields:
        value.reject("password_env or password_file", "remove one of them", "both")
    if ("cert" in fields) != ("key" in fields):
        given, missing = ("cert", "key") if "cert" in fields else ("key", "cert")
        value.reject("cert together with key", f"add `{missing}: PATH`", f"only {given}")
    elif not has_password and "cert" not in fields:
        value.reject("password_env, password_file, or cert and key", _AUTH_FIX, "none of them")
    elif not has_password and "user" in fields:
        fix = "remove `user`: the certificate's common name is the user"
        value.reject("a user only together with a password", fix, "a user and a certificate")
    file = fields.get("password_file")
    local_dir = base_dir if allows_local_files else None
    return EtcdAuth(
        user=_etcd_user(fields["user"]) if "user" in fields else "root",
        password_env=_variable(fields["password_env"]) if "password_env" in fields else "",
        password_file=read_path(file, base_dir, "a file on the control node") if file else None,
        cert=_certificate_path(fields.get("cert"), local_dir),
        key=_certificate_path(fields.get("key"), local_dir),
    )


def _etcd_user(value: Value) -> str:
    if ":" in value.word:
        value.problems.add_password(value.line, value.field)
    return value.text("the name of an etcd user") or ""


def _variable(value: Value) -> str:
    if not _VARIABLE.fullmatch(value.word):
        fix = "write the name alone, without `$`, such as ETCD_ROOT_PASSWORD; never write the password itself"
        value.reject("the name of an environment variable", fix, "another value")
        return ""
    return value.text() or ""


def _certificate_path(value: Value | None, local_dir: Path | None) -> str:
    """With `local_dir`, a path that is not absolute names a file on the control node."""
    if value is None or local_dir is None or value.word.startswith("/"):
        return _host_path(value)
    fix = "write the path of a file on this machine, or an absolute path in the pod"
    if "-----BEGIN" in value.word or len(value.word) > _MAX_SHOWN_PATH:
        value.reject("a path", fix, "text that may be the file's content")
        return ""
    return str(read_file_path(value, local_dir, "a PEM file", fix) or "")


def _host_path(value: Value | None) -> str:
    expected = "an absolute path on the etcd hosts"
    path = value.text(expected) if value else None
    if value and path and not PurePosixPath(path).is_absolute():
        value.reject(expected, "write the full path, which must be the same on every etcd host")
    return path or ""
