"""A running etcd whose settings were edited after it started.

Requorum queries a member with the URLs and certificates in its files. If the process still has others, a member that
serves in a quorum looks as if it did not respond, and the cluster as if it had to be forced.
"""

from __future__ import annotations

from requorum.diagnosis.wording import command, lines
from requorum.etcd.config.model import split_urls
from requorum.facts.host import HostFacts
from requorum.parsing.secrets import redact_value
from requorum.problems import Problem

_ACCESS_SETTINGS = (
    "advertise-client-urls", "listen-client-urls", "cert-file", "trusted-ca-file", "peer-cert-file", "client-cert-auth",
)  # fmt: skip


def check_process_is_current(facts: HostFacts) -> list[Problem]:
    """Return a problem if a member that does not respond was started with other access settings than its files have."""
    conf = facts.conf
    if conf.launch is None or facts.move or facts.api.status is not None or facts.unit.active != "active":
        return []
    differences = [
        f"{conf.locate(name)} is {redact_value(conf.get(name)) or 'not set'}, "
        f"but process {process.pid} has {redact_value(process.setting(name)) or 'none'}"
        for process in facts.processes
        if process.has_arguments and not process.config_file and process.uses_data_of(conf)
        for name in _ACCESS_SETTINGS
        if split_urls(process.setting(name)) != split_urls(conf.get(name))
    ]
    if not differences:
        return []
    summary = (
        f"etcd does not respond, and its settings have changed since it started: {'; '.join(differences)}. "
        "It may still be serving in a quorum."
    )
    remedy = lines(
        "If the running process is right, put its values back and leave it running.",
        "If the files are right, restart etcd, on one host at a time:",
        command(f"systemctl daemon-reload && systemctl restart --no-block {facts.unit.runtime.short}"),
    )
    return [Problem("settings-not-applied", facts.name, summary, remedy)]
