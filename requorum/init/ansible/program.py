"""Let `ansible-inventory` read the inventory if it is installed. Its errors may quote a password, so they are not shown."""

from __future__ import annotations

import json
import os
import subprocess
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from shlex import quote

from requorum.init.ansible.files import Encrypted
from requorum.init.ansible.source import Source, Variables, read_source
from requorum.init.errors import InitError, NeedsAnsibleError
from requorum.inventory.process import run_detached
from requorum.remote.credentials import BECOME_PASSWORD_VARIABLE, SSH_PASSWORD_VARIABLE

PROGRAM = "ansible-inventory"
SECONDS = 120
_SETTINGS = {"ANSIBLE_INVENTORY_UNPARSED_FAILED": "true", "ANSIBLE_INVENTORY_EXPORT": "false", "ANSIBLE_VERBOSITY": "0"}


def load_source(path: Path) -> Source:
    """Return the inventory as Ansible lists it or, failing that, as Requorum reads it. Raises InitError.

    Requorum reads a plain file first, because Ansible has no size limits.
    """
    try:
        source = read_source(path)
    except NeedsAnsibleError as reason:
        try:
            return replace(_list(path), is_static=False)
        except InitError as error:
            advice = "Give a plain file that lists the etcd hosts. This command exports one, or shows why it cannot:"
            command = f"  ansible-inventory -i {quote(str(path))} --list -y > hosts.yml"
            raise InitError(f"{reason} {error}", advice, command) from None
    if os.path.isfile(path):  # a pipe cannot be read twice
        with suppress(InitError):  # for example, Ansible has no password for an encrypted file of variables
            return _list(path)
    return source


def _list(path: Path) -> Source:
    """Run Ansible, with the working directory as the playbook's. Raises InitError."""
    passwords = (SSH_PASSWORD_VARIABLE, BECOME_PASSWORD_VARIABLE)
    environment = {name: value for name, value in os.environ.items() if name not in passwords} | _SETTINGS
    try:
        ended = run_detached([PROGRAM, "-i", str(path.absolute()), "--playbook-dir=.", "--list"], SECONDS, environment)
        ended.check_returncode()
        groups = json.loads(ended.stdout, object_hook=_untagged)
    except FileNotFoundError:
        raise InitError(f"Reading it needs {PROGRAM}, which is not installed.") from None
    except subprocess.TimeoutExpired:
        raise InitError(f"{PROGRAM} did not list it within {SECONDS} s.") from None
    except (OSError, subprocess.CalledProcessError, ValueError):
        raise InitError(f"{PROGRAM} could not list it.") from None
    source, variables = Source(path, is_resolved=True), groups.pop("_meta", {}).get("hostvars", {})
    for name, content in groups.items():
        group = source.add_group(name)
        group.hosts = dict.fromkeys(content.get("hosts", ()))
        source.hosts |= {host: variables.get(host, {}) for host in group.hosts}
        source.add_children(name, content.get("children", ()))
    if b"Unable to parse" in ended.stderr:
        source.notes.append(f"Ansible could not read every file in {path}. Check that no host is missing.")
    return source


def _untagged(mapping: Variables) -> object:
    """Decode the JSON objects that stand for `!vault` and `!unsafe` values."""
    return Encrypted() if "__ansible_vault" in mapping else mapping.get("__ansible_unsafe", mapping)
