"""Translate a host's Ansible variables into its address and SSH settings. No password is ever copied or shown."""

import configparser
import os
import re
import socket
import stat
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from requorum.cli.init.ansible.files import Encrypted, read_text
from requorum.cli.init.ansible.source import Variables
from requorum.cli.init.draft import DraftHost, is_unprivileged
from requorum.cli.init.target import parse_port
from requorum.inventory import Ssh
from requorum.inventory.address import address_fault, name_fault
from requorum.inventory.init_errors import InitError
from requorum.inventory.this_machine import is_loopback, is_this_machine

# If several spellings are set, Ansible uses the last one, whichever group or host sets it.
HOST = ("ansible_host", "ansible_ssh_host")
USER = ("ansible_user", "ansible_ssh_user")
PORT = ("ansible_port", "ansible_ssh_port")
KEY = ("ansible_private_key_file", "ansible_ssh_private_key_file")
BECOME = ("ansible_sudo", "ansible_become")
_PASSWORDS = {
    "--ask-pass": ("ansible_password", "ansible_ssh_pass", "ansible_ssh_password"),
    "--ask-become-pass": (
        "ansible_become_password",
        "ansible_become_pass",
        "ansible_sudo_pass",
        "ansible_sudo_password",
    ),
}
_SSH_ARGUMENTS = ("ansible_ssh_args", "ansible_ssh_common_args", "ansible_ssh_extra_args")
_ROUTE = re.compile(r"proxy(command|jump)|(^|\s)-[JF]|\{[{%]", re.IGNORECASE)
_TEMPLATE = re.compile(r"\{[{%#]")
_CONNECTIONS = ("local", "ssh", "smart", "paramiko", "paramiko_ssh")

SYSTEM_CONFIG = "/etc/ansible/ansible.cfg"
_SETTINGS = {
    "ansible_user": ("defaults", "remote_user", "ANSIBLE_REMOTE_USER"),
    "ansible_port": ("defaults", "remote_port", "ANSIBLE_REMOTE_PORT"),
    "ansible_private_key_file": ("defaults", "private_key_file", "ANSIBLE_PRIVATE_KEY_FILE"),
    "ansible_become": ("privilege_escalation", "become", "ANSIBLE_BECOME"),
}
"""The section, key and environment variable that correspond to each variable."""


@dataclass
class Translator:
    """Translates hosts one by one, and collects what could not be carried over."""

    options: Ssh
    """The command line's settings, which override the variables."""
    defaults: Variables
    """The settings of ansible.cfg."""
    directory: Path
    """The inventory's directory."""
    key_fault: Callable[[Path], str]
    """Returns why a file is not a usable private key; empty if it is one."""
    notes: dict[str, list[str]] = field(default_factory=dict)
    """The hosts to which each note applies."""
    password_options: set[str] = field(default_factory=set)
    """The options that ask for the passwords which the variables contain."""

    def host(self, name: str, own: Variables) -> DraftHost:
        variables = self.defaults | own
        address = self._address(name, variables)
        user = self.options.user or self._text(name, variables, USER, "user")
        become = self._text(name, variables, BECOME, "sudo")
        ssh = Ssh(
            user=user,
            port=self._port(name, variables),
            identity_file=self.options.identity_file or self._key(name, variables),
            known_hosts=self.options.known_hosts,
            sudo=is_true(become) or is_unprivileged(user),
        )
        self._note_the_rest(name, variables)
        # A name may be anything in Ansible, such as an IPv6 address.
        valid = name if name_fault(name) is None else "host-" + re.sub(r"[^A-Za-z0-9]+", "-", name).strip("-")[-58:]
        if variables.get("ansible_connection") in ("local", "ansible.builtin.local", "ansible.legacy.local"):
            here = socket.gethostname() if is_loopback(address or valid) else address or valid
            if is_this_machine(here):
                return DraftHost(valid, here, ssh, is_local=True)
            self._note(
                name,
                "ansible_connection is local, but the address is not this machine's, so SSH is used. "
                "Set `connection: local` for the host that you run Requorum on.",
            )
        if address is None:
            remark = "Its address is unknown: set `address` unless SSH reaches it by this name."
            return DraftHost(valid, valid, ssh, (remark,), is_guess=True)
        return DraftHost(valid, address, ssh)

    def _note(self, host: str, note: str) -> None:
        self.notes.setdefault(note, []).append(host)

    def _text(self, host: str, variables: Variables, spellings: tuple[str, ...], key: str) -> str | None:
        """Return a variable as text; None if it is not set, or if it cannot be evaluated, which is noted."""
        name = _spelling(variables, spellings)
        value = variables.get(name)
        if isinstance(value, Encrypted):
            reason = "is encrypted with ansible-vault"
        elif isinstance(value, dict) or (isinstance(value, str) and _TEMPLATE.search(value)):
            reason = "is a Jinja template, which only Ansible can evaluate"
        elif value is None or isinstance(value, str | int | float):
            return None if value is None else str(value).strip()
        else:
            reason = "is not a single value"
        self._note(host, f"{name} {reason}, so it was not copied. Set `{key}` yourself.")
        return None

    def _address(self, host: str, variables: Variables) -> str | None:
        name = _spelling(variables, HOST)
        text = self._text(host, variables, HOST, "address") if name else host
        if text is None:
            return None
        address = text.strip("[]").removesuffix(".")
        if address_fault(address) is None:
            return address
        self._note(host, f"{name or 'The name'} is not a host name or an IP address. Set `address` yourself.")
        return None

    def _port(self, host: str, variables: Variables) -> int | None:
        text = self._text(host, variables, PORT, "port")
        port = None if text is None else parse_port(text)
        if text is not None and port is None:
            self._note(host, f"{_spelling(variables, PORT)} is not a number from 1 to 65535. Set `port` yourself.")
        return port

    def _key(self, host: str, variables: Variables) -> Path | None:
        text = self._text(host, variables, KEY, "identity_file")
        if text is None:
            return None
        name = _spelling(variables, KEY)
        if not text.isprintable() or "PRIVATE KEY" in text:
            self._note(host, f"{name} is not a path, so it was not copied. Set `identity_file` yourself.")
            return None
        # Ansible's ssh starts in the working directory, which is usually the inventory's or one of those above it.
        given = os.path.expanduser(os.path.expandvars(text))
        paths = [base / given for base in (Path.cwd(), self.directory, *list(self.directory.parents)[:2])]
        path = next(filter(os.path.exists, paths), paths[0])
        if fault := self.key_fault(path):
            self._note(host, f"{name} was not copied: found {fault}. Set `identity_file` if ssh needs it.")
            return None
        return path

    def _note_the_rest(self, host: str, variables: Variables) -> None:
        for option, spellings in _PASSWORDS.items():
            if name := _spelling(variables, spellings):
                self.password_options.add(option)
                self._note(host, f"{name} was not copied, because an inventory contains no passwords. Use {option}.")
        for name in _SSH_ARGUMENTS:
            if isinstance(value := variables.get(name), str) and _ROUTE.search(value):
                self._note(
                    host,
                    f"{name} was not copied. If it sets a jump host, set `jump_host`, or ProxyJump in ~/.ssh/config.",
                )
        for name, supported, note in (
            ("ansible_connection", _CONNECTIONS, "is not ssh or local, so Requorum reaches the host over SSH."),
            ("ansible_become_method", ("sudo",), "is not sudo. Requorum needs sudo, or a login as root."),
        ):
            if isinstance(value := variables.get(name), str) and value.rpartition(".")[2] not in supported:
                self._note(host, f"{name} {note}")


def is_true(value: object) -> bool:
    """Return whether Ansible reads a value as true."""
    return isinstance(value, str | int) and str(value).lower() in ("true", "yes", "on", "y", "t", "1")


def _spelling(variables: Variables, spellings: tuple[str, ...]) -> str:
    """Return the name of the variable that counts; empty if none is set."""
    return next((name for name in reversed(spellings) if variables.get(name) not in (None, "")), "")


def read_defaults() -> Variables:
    """Return the settings of the environment and of the ansible.cfg that Ansible would use here. Raises InitError."""
    parser = configparser.ConfigParser(interpolation=None, inline_comment_prefixes=(";",), strict=False)
    if path := _find_config():
        try:
            parser.read_string(read_text(path))
        except configparser.Error:
            raise InitError(f"{path} is not in INI format.") from None
    defaults: Variables = {}
    for variable, (section, key, environment) in _SETTINGS.items():
        value = parser.get(section, key, fallback="").strip("'\"")
        if value and path and key == "private_key_file":
            value = str(path.absolute().parent / os.path.expanduser(os.path.expandvars(value)))
        if value := os.environ.get(environment) or value:
            defaults[variable] = value
    return defaults


def _find_config() -> Path | None:
    given = os.path.expanduser(os.environ.get("ANSIBLE_CONFIG", ""))
    # Ansible ignores the file in a directory where anyone could have put it.
    here = "" if os.stat(".").st_mode & stat.S_IWOTH else "ansible.cfg"
    candidates = (given and os.path.join(given, "ansible.cfg"), given, here, os.path.expanduser("~/.ansible.cfg"))
    return next((Path(path) for path in (*candidates, SYSTEM_CONFIG) if os.path.isfile(path)), None)
