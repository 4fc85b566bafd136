"""Carry `etcd.auth` to the scripts that run etcdctl.

The password is sent on standard input into the shell variable `etcd_login`, as `user:password`. It is therefore in no
command line, and in no script that the journal records. Only scripts that mention the variable get it, and it is not
exported: a script passes it to etcdctl in the environment of that one process.
"""

import os
from collections.abc import Iterable
from dataclasses import dataclass

from requorum.common.parsing.text_file import NotTextError, decode_text
from requorum.inventory import EtcdAuth
from requorum.remote import credentials
from requorum.remote.credentials import CredentialsError, Secret

VARIABLE = "etcd_login"
_MAX_BYTES = 4096


@dataclass(frozen=True, slots=True)
class EtcdLogin:
    auth: EtcdAuth | None = None

    @property
    def password(self) -> Secret | None:
        """The password that `collect_passwords` has read; None if the inventory has none."""
        return credentials.current().etcd_passwords.get(self.auth.password_source) if self.auth else None

    @property
    def variables(self) -> dict[str, str]:
        """The shell variables with the paths of the client certificate and its key, if there is one."""
        auth = self.auth
        return {"etcd_client_cert": auth.cert, "etcd_client_key": auth.key} if auth and auth.cert else {}

    def attach(self, script: str, stdin: bytes | None) -> tuple[str, bytes | None]:
        """Return the script and its standard input, extended so that the script has the password if it needs it."""
        if self.auth is None or self.password is None or VARIABLE not in script:
            return script, stdin
        line = b"%s:%s\n" % (self.auth.user.encode(), self.password)
        return f"IFS= read -r {VARIABLE}\n{script}", Secret(line + (stdin or b""))


def collect_passwords(sections: Iterable[EtcdAuth | None]) -> None:
    """Read the password of each `etcd.auth`. Raises CredentialsError.

    The variables are removed from the environment, so that no child process inherits them.
    """
    passwords = credentials.current().etcd_passwords
    for auth in {auth.password_source: auth for auth in sections if auth and auth.password_source}.values():
        passwords[auth.password_source] = _read_password(auth)


def _read_password(auth: EtcdAuth) -> Secret:
    if auth.password_file is None:
        # A name that is not in upper case may be the password itself, written there by mistake.
        name = auth.password_env if auth.password_env.isupper() else "NAME"
        subject = f"The environment variable {name} (etcd.auth.password_env)"
        if auth.password_env not in os.environ:
            raise CredentialsError(f"{subject} is not set. Set it to the password:\n  read -rs {name}; export {name}")
        content = Secret(os.fsencode(os.environ.pop(auth.password_env)))
    else:
        subject = f"The file {auth.password_file} (etcd.auth.password_file)"
        try:
            with auth.password_file.open("rb") as file:
                content = Secret(file.read(_MAX_BYTES + 1))
            if len(content) <= _MAX_BYTES:  # A longer file was read only in part, and is refused below.
                content = Secret(decode_text(content).encode())
        except OSError as error:
            raise CredentialsError(f"{subject} cannot be read on the control node: {error.strerror}.") from None
        except NotTextError as error:
            raise CredentialsError(f"{subject} cannot be read: {error}.") from None
    password = Secret(content.rstrip(b"\r\n"))
    if not password:
        raise CredentialsError(f"{subject} is empty. It must contain the password.")
    if len(content) > _MAX_BYTES or password.count(b"\n"):
        raise CredentialsError(f"{subject} is not one short line of text. It must contain the password alone.")
    return password
