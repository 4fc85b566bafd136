"""Advice for a name that the inventory does not know. A guess is made only for a likely typing error or a known synonym."""

import difflib
import re
from collections.abc import Sequence
from functools import lru_cache

TOP_FIELDS = (
    "cluster",
    "ssh",
    "etcd",
    "masters",
    "nodes",
    "groups",
    "ansible_inventory",
    "backup",
    "confirm",
    "steps",
    "drills",
)
_LAUNCHING_FIELDS = ("start_command", "stop_command", "log_file", "settings", "harmless_scripts")
ETCD_FIELDS = (
    "hosts",
    "runtime",
    "unit",
    "bin_dir",
    "survivor",
    "accept_loss",
    "rejoin",
    "keep_tail",
    "auth",
    "bump_revision",
    *_LAUNCHING_FIELDS,
)
AUTH_FIELDS = ("user", "password_env", "password_file", "cert", "key")
HOST_FIELDS = ("address", "lost", "certificates", "ssh", "unit", "bin_dir", "connection", *_LAUNCHING_FIELDS)
CLIENT_FIELDS = ("address", "ssh", "connection")
SSH_FIELDS = ("user", "port", "identity_file", "known_hosts", "sudo", "jump_host")
BACKUP_FIELDS = ("directory", "fetch", "to", "max_age", "encrypt_to")

PASSWORD_FIX = (
    "remove it; for the SSH password use --ask-pass or REQUORUM_SSH_PASSWORD, "
    "and for the sudo password --ask-become-pass or REQUORUM_BECOME_PASSWORD"
)
ETCD_PASSWORD_FIX = "remove it; write `password_env: NAME` or `password_file: PATH`, which say where to find it"

_PLACES = (
    (TOP_FIELDS, "at the top level, without indentation"),
    (ETCD_FIELDS, "directly below `etcd:`"),
    (HOST_FIELDS, "below the name of a host in etcd.hosts"),
    (SSH_FIELDS, "below `ssh:`"),
    (BACKUP_FIELDS, "below `backup:`"),
    (("password_env", "password_file"), "below `auth:` in `etcd:`"),
)
_SYNONYMS = {
    "address": "ip ipaddress addr host hostname fqdn",
    "user": "username login remoteuser sshuser ansibleuser ansiblesshuser",
    "port": "sshport ansibleport ansiblesshport",
    "identity_file": "identity key keyfile sshkey privatekey privatekeyfile ansiblesshprivatekeyfile ansibleprivatekeyfile",
    "known_hosts": "knownhostsfile userknownhostsfile",
    "sudo": "become usesudo ansiblebecome ansiblesudo",
    "jump_host": "jump proxyjump bastion bastionhost",
    "hosts": "host members servers nodes",
    "cluster": "name clustername",
    "directory": "dir path",
    "connection": "ansibleconnection local transport",
    "certificates": "certs",
    "unit": "service servicename unitname systemdunit",
    "bin_dir": "bin binary binaries etcdctl etcdutl",
    "start_command": "start startcmd",
    "stop_command": "stop stopcmd",
    "log_file": "log logs logpath",
    "steps": "checks runbook",
    "auth": "authentication credentials",
}
"""What other tools call a field, as `fold` spells it."""
_IN_SSH_CONFIG = re.compile(
    r"proxy.*|jump.*|bastion.*|identityagent|identitiesonly|certificatefile|(ansible)?ssh.*args"
)
_PASSWORD = re.compile(r"(ansible)?(ssh|sudo|become|login|root|user|key)?(pass|pwd?)|.*(passw(or)?d|passphrase|secret)")
_NO_SPACE = re.compile(r"([A-Za-z][\w-]*)([:=])\S")


def fold(word: str) -> str:
    """Return a keyword without letter case and word separators, which do not change its meaning."""
    return re.sub(r"[-_ ]", "", word.lower())


def is_password(name: str) -> bool:
    """Return whether a field's name says that its value is a password, also if the value is joined to the name."""
    return bool(_PASSWORD.fullmatch(fold(re.split(r"[:=]", name)[0])))


def has_password(line: str) -> bool:
    """Return whether a line of text sets a password outside its comment."""
    return any(map(is_password, re.findall(r"(?<![\w-])([\w-]{2,40})[\"']? *[:=]", re.split(r"(?:^|\s)#", line)[0])))


def is_field(name: str) -> bool:
    return any(fold(name) == fold(field) for fields, _ in _PLACES for field in fields)


def likely_meant(word: str, known: Sequence[str]) -> str:
    """Return the keyword of which `word` is a likely misspelling, or ""."""
    folded = {fold(keyword): keyword for keyword in known}
    swapped = [keyword for keyword in folded if sorted(keyword) == sorted(fold(word))]
    near = swapped or difflib.get_close_matches(fold(word), folded, n=1, cutoff=0.8)
    return folded[near[0]] if near else ""


def missing_space(text: str) -> str:
    """Return the fix for text such as `lost:true`, which YAML reads as one word, or "" for other text."""
    match = _NO_SPACE.match(text)
    if match is None or not is_field(match[1]):
        return ""
    fault = "a space is missing after the colon" if match[2] == ":" else "YAML has a colon and a space in place of `=`"
    return f"{fault}: write `{match[1]}: …`"


@lru_cache(maxsize=256)
def field_advice(name: str, known: tuple[str, ...]) -> str:
    """Return what to do about a field that is not in `known`, or "" if there is no specific advice."""
    if fix := missing_space(name):
        return fix
    meanings = [field for field, synonyms in _SYNONYMS.items() if fold(name) in synonyms.split()]
    meanings += [field for fields, _ in _PLACES for field in fields if fold(field) == fold(name)]
    if meant := next((field for field in meanings if field in known), ""):
        return f"did you mean '{meant}'?"
    for field in meanings:
        if field in SSH_FIELDS and "ssh" in known:
            return f"write `ssh: {{{field}: …}}`"
    if meanings and meanings[-1] in HOST_FIELDS and "address" in known:
        return "remove it: it applies only to etcd.hosts"
    for fields, place in _PLACES:
        if meanings and fold(meanings[-1]) == fold(name) and meanings[-1] in fields:
            return f"check the indentation: '{meanings[-1]}' belongs {place}"
    if _IN_SSH_CONFIG.fullmatch(fold(name)):
        return "set it in ~/.ssh/config, which Requorum reads"
    if known[0] == "hosts" and re.search(r"[.0-9]", name):
        return "if it is a host, indent it below `hosts:`"
    meant = likely_meant(name, known)
    return f"did you mean '{meant}'?" if meant else ""
