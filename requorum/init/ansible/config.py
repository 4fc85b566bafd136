"""Read the login defaults in ansible.cfg, which apply where no variable sets a value."""

from __future__ import annotations

import configparser
import os
import stat
from pathlib import Path

from requorum.init.ansible.files import read_text
from requorum.init.ansible.source import Variables
from requorum.init.errors import InitError

SYSTEM_CONFIG = "/etc/ansible/ansible.cfg"
_SETTINGS = {
    "ansible_user": ("defaults", "remote_user", "ANSIBLE_REMOTE_USER"),
    "ansible_port": ("defaults", "remote_port", "ANSIBLE_REMOTE_PORT"),
    "ansible_private_key_file": ("defaults", "private_key_file", "ANSIBLE_PRIVATE_KEY_FILE"),
    "ansible_become": ("privilege_escalation", "become", "ANSIBLE_BECOME"),
}
"""The section, key and environment variable that correspond to each variable."""


def read_defaults() -> Variables:
    """Return the settings of the environment and of the ansible.cfg that Ansible would use here. Raises InitError."""
    parser = configparser.ConfigParser(interpolation=None, inline_comment_prefixes=(";",), strict=False)
    if path := _find_config():
        try:
            parser.read_string(read_text(path))
        except configparser.Error:
            raise InitError(f"{path} is not in INI format.") from None
    found: Variables = {}
    for variable, (section, key, environment) in _SETTINGS.items():
        value = parser.get(section, key, fallback="").strip("'\"")
        if value and path and key == "private_key_file":
            value = str(path.absolute().parent / os.path.expanduser(os.path.expandvars(value)))
        if value := os.environ.get(environment) or value:
            found[variable] = value
    return found


def _find_config() -> Path | None:
    given = os.path.expanduser(os.environ.get("ANSIBLE_CONFIG", ""))
    # Ansible ignores the file in a directory where anyone could have put it.
    here = "" if os.stat(".").st_mode & stat.S_IWOTH else "ansible.cfg"
    candidates = (given and os.path.join(given, "ansible.cfg"), given, here, os.path.expanduser("~/.ansible.cfg"))
    return next((Path(one) for one in (*candidates, SYSTEM_CONFIG) if os.path.isfile(one)), None)
