"""Enable `--force-new-cluster` for a Compose service with files under /run alone.

The forced container has no restart policy. It also mounts the file that forced it, so Docker refuses to start it again
once Requorum or a reboot has removed that file.
"""

from __future__ import annotations

import posixpath

import yaml

from requorum.changes import Change
from requorum.changes.files import AssembleFile
from requorum.etcd.config import traced, yaml_file
from requorum.etcd.config.model import ConfigError, EtcdConfig, Launch, variable_of
from requorum.etcd.config.traced import Span
from requorum.facts.containers.docker import FORCE, FORCE_CONFIG, FORCE_LABEL
from requorum.facts.deployment.preamble import TRUE
from requorum.facts.host import HostFacts
from requorum.facts.machine.process import FORCE_FLAG
from requorum.runtimes.compose.changes import WriteForce


def force_changes(facts: HostFacts, service: str) -> list[Change]:
    """Return the changes that write the files. Raises ConfigError if they would not force etcd."""
    conf, launch = facts.conf, facts.conf.launch or Launch("")
    guard = {"type": "bind", "source": FORCE, "target": "/.requorum-force", "read_only": True}
    mounts: list[object] = [{**guard, "bind": {"create_host_path": False}}]
    copies: list[Change] = []
    if path := launch.config_file:
        # With Z, Docker gives the copy the SELinux label of the new container. Compose may ignore that in the long syntax.
        mounts += [
            f"{FORCE_CONFIG}:{posixpath.normpath(f'{target}/{path.removeprefix(source)}')}:ro,Z"
            for source, target in launch.volumes
            if f"{path}/".startswith(f"{source.rstrip('/')}/")
        ]
        access = {"like": path, "reader": "root", "reader_of": "/"}
        copies.append(AssembleFile.of(facts.name, FORCE_CONFIG, _forced_copy(conf, path), conf.texts, **access))
    elif FORCE_FLAG in launch.flags and conf.get(FORCE_FLAG) not in TRUE:  # a repair removes one that is true
        raise ConfigError(f"{conf.locate(FORCE_FLAG)} would override the variable with which Requorum forces etcd.")
    override = {
        "restart": "no",
        "deploy": {"restart_policy": {"condition": "none", "max_attempts": 0}},  # it takes precedence over `restart`
        "labels": {FORCE_LABEL: "true"},
        # etcd ignores the variable if it has a YAML file, but a survey recognises the forced process by it.
        "environment": {variable_of(FORCE_FLAG): "true"},
        "volumes": mounts,
    }
    text = yaml.safe_dump({"services": {service: override}}, sort_keys=False)
    comment = "# Requorum forces a new cluster with this file for one start, and then removes it.\n"
    return [*copies, WriteForce(facts.name, FORCE, comment + text, is_generated=True)]


def _forced_copy(conf: EtcdConfig, path: str) -> list[Span | str]:
    """Return the parts of a copy of etcd's YAML file in which only `force-new-cluster` differs. Raises ConfigError."""
    text = conf.texts[path]
    for splices in yaml_file.changes(path, text, FORCE_FLAG, "true"):
        parts = traced.pieces(Span(path, 0, len(text)), splices)
        try:
            if yaml.safe_load(traced.join(parts, conf.texts)) == {**yaml.safe_load(text), FORCE_FLAG: True}:
                return parts
        except yaml.YAMLError:
            continue
    raise ConfigError(f"Requorum found no way to set {FORCE_FLAG} in a copy of {path}.")
