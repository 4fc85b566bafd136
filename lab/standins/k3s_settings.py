"""The settings of the fake k3s. From weakest to strongest: variables, config.yaml, config.yaml.d, and flags.

A later file replaces a value, unless its key ends in `+`. A flag replaces a single value, and adds to a list.
An unknown key in a file is skipped, but an unknown flag is an error, even if the real k3s has it.
So is a command line with both forms of one flag.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

import yaml

CONFIG = "/etc/rancher/k3s/config.yaml"
TRUE = ("1", "t", "T", "true", "True", "TRUE")
FALSE = ("0", "f", "F", "false", "False", "FALSE")


class FatalError(Exception):
    """k3s logs this message and exits with 1."""


@dataclass(frozen=True, slots=True)
class Flag:
    """One flag. A switch takes a value only after `=`."""

    name: str
    variable: str = ""
    alias: str = ""
    is_switch: bool = False


_COMMON = (Flag("config", alias="c"), Flag("data-dir", "K3S_DATA_DIR", "d"), Flag("node-name", "K3S_NODE_NAME"))
SERVER = (
    *_COMMON,
    Flag("server", "K3S_URL", "s"),
    Flag("token", "K3S_TOKEN", "t"),
    Flag("agent-token", "K3S_AGENT_TOKEN"),
    Flag("log", alias="l"),
    Flag("token-file", "K3S_TOKEN_FILE"),
    Flag("cluster-init", "K3S_CLUSTER_INIT", is_switch=True),
    Flag("cluster-reset", "K3S_CLUSTER_RESET", is_switch=True),
    Flag("cluster-reset-restore-path"),
    Flag("etcd-arg"),
    Flag("etcd-s3", is_switch=True),
    Flag("etcd-snapshot-dir"),
    Flag("disable"),
)
SNAPSHOT = (
    *_COMMON,
    Flag("name"),
    Flag("etcd-snapshot-dir", alias="dir"),
    Flag("etcd-s3", alias="s3", is_switch=True),
)


@dataclass(frozen=True, slots=True)
class Settings:
    """All values of each flag, from the weakest to the strongest."""

    values: Mapping[str, list[str]]

    def text(self, name: str) -> str:
        return self.values[name][-1] if self.values[name] else ""

    def is_on(self, name: str) -> bool:
        return self.text(name) in TRUE


def read(flags: Sequence[Flag], words: Sequence[str], variables: Mapping[str, str]) -> Settings:
    """Return the settings of a command that has these flags. `words` follow its verb. Raises FatalError."""
    typed = _parse(flags, words)
    config = variables.get("K3S_CONFIG_FILE") or typed.get("config", [CONFIG])[-1]
    in_files = _read_files(Path(config))
    values = {}
    for flag in flags:
        given = [variables[flag.variable]] if variables.get(flag.variable) else []
        given += in_files.get(flag.alias, []) + in_files.get(flag.name, []) + typed.get(flag.name, [])
        for value in given:
            if flag.is_switch and value not in (*TRUE, *FALSE):
                raise FatalError(f"--{flag.name} must be true or false, not {value!r}")
        values[flag.name] = given
    return Settings(values)


def _parse(flags: Sequence[Flag], words: Sequence[str]) -> dict[str, list[str]]:
    by_name = {flag.name: flag for flag in flags} | {flag.alias: flag for flag in flags if flag.alias}
    typed: dict[str, list[str]] = {}
    spellings: dict[str, str] = {}
    rest = list(words)
    while rest:
        word = rest.pop(0)
        name, equals, value = word.removeprefix("-").removeprefix("-").partition("=")
        if not word.startswith("-") or name not in by_name:
            raise FatalError(f"the fake k3s does not know the argument {word.partition('=')[0]}")
        flag = by_name[name]
        if spellings.setdefault(flag.name, name) != name:
            raise FatalError(f"two forms of the flag {flag.name} are used")
        if not equals and flag.is_switch:
            value = "true"
        elif not equals:
            if not rest:
                raise FatalError(f"{word} needs a value")
            value = rest.pop(0)
        typed.setdefault(flag.name, []).append(value)
    return typed


def _read_files(config: Path) -> dict[str, list[str]]:
    drop_ins = [path for path in sorted(Path(f"{config}.d").glob("*")) if path.suffix.lower() in (".yaml", ".yml")]
    merged: dict[str, list[str]] = {}
    for path in filter(Path.is_file, [config, *drop_ins]):
        try:
            content = yaml.safe_load(path.read_bytes()) or {}
        except yaml.YAMLError as error:
            raise FatalError(f"{path} is not valid YAML") from error
        if not isinstance(content, dict):
            raise FatalError(f"{path} is not a mapping")
        for key, value in content.items():
            name = key.removesuffix("+")
            earlier = merged.get(name, []) if key.endswith("+") else []
            items = value if isinstance(value, list) else [value]
            merged[name] = earlier + ["" if item is None else str(item) for item in items]
    return merged
