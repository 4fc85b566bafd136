"""Read `etcd.auth`: how Requorum logs in to an etcd that has authentication enabled."""

from __future__ import annotations

import re
from pathlib import Path, PurePosixPath

from requorum.inventory.hints import AUTH_FIELDS
from requorum.inventory.model import EtcdAuth
from requorum.inventory.paths import read_path
from requorum.inventory.value import Value

_VARIABLE = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_FIX = "write `auth: {user: root, password_env: NAME}` or `auth: {cert: PATH, key: PATH}`"


def read_auth(value: Value | None, base_dir: Path) -> EtcdAuth | None:
    """Return the section, if there is one. The password itself is read when a run starts."""
    if value is None:
        return None
    if not value.is_mapping or value.is_empty:
        # The value is not shown: it may be `user:password`.
        value.reject(f"a mapping with {', '.join(AUTH_FIELDS)}", _FIX, "nothing" if value.is_empty else "another value")
        return None
    fields = value.fields(AUTH_FIELDS) or {}
    has_password = "password_env" in fields or "password_file" in fields
    if "password_env" in fields and "password_file" in fields:
        value.reject("password_env or password_file", "remove one of them", "both")
    if ("cert" in fields) != ("key" in fields):
        given, missing = ("cert", "key") if "cert" in fields else ("key", "cert")
        value.reject("cert together with key", f"add `{missing}: PATH`", f"only {given}")
    elif not has_password and "cert" not in fields:
        value.reject("password_env, password_file, or cert and key", _FIX, "none of them")
    elif not has_password and "user" in fields:
        fix = "remove `user`: the certificate's common name is the user"
        value.reject("a user only together with a password", fix, "a user and a certificate")
    file = fields.get("password_file")
    return EtcdAuth(
        user=_user(fields["user"]) if "user" in fields else "root",
        password_env=_variable(fields["password_env"]) if "password_env" in fields else "",
        password_file=read_path(file, base_dir, "a file on the control node") if file else None,
        cert=_host_path(fields.get("cert")),
        key=_host_path(fields.get("key")),
    )


def _user(value: Value) -> str:
    if ":" in value.word:
        value.problems.add_password(value.line, value.field)
    return value.text("the name of an etcd user") or ""


def _variable(value: Value) -> str:
    if not _VARIABLE.fullmatch(value.word):
        fix = "write the name alone, without `$`, such as ETCD_ROOT_PASSWORD; never write the password itself"
        value.reject("the name of an environment variable", fix, "another value")
        return ""
    return value.text() or ""


def _host_path(value: Value | None) -> str:
    expected = "an absolute path on the etcd hosts"
    path = value.text(expected) if value else None
    if value and path and not PurePosixPath(path).is_absolute():
        value.reject(expected, "write the full path, which must be the same on every etcd host")
    return path or ""
