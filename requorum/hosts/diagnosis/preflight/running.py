"""Explain why a member that runs on intact data does not serve.

Invariant: none of these findings is evidence against the data, so no remedy here gives up a member.
"""

import ipaddress
from collections import Counter, defaultdict
from collections.abc import Callable, Sequence
from dataclasses import replace
from urllib.parse import urlsplit

from requorum.common import invocation
from requorum.common.parsing.secrets import HARMLESS_SETTINGS
from requorum.common.parsing.urls import THIS_MACHINE, host_of
from requorum.common.problems import Problem
from requorum.common.wording import command, lines
from requorum.hosts.diagnosis.advice import advise_restart
from requorum.hosts.diagnosis.drift import advise_undo
from requorum.hosts.diagnosis.ending import Cause, definition_of, explain_logged
from requorum.hosts.diagnosis.preflight.start_failures import down_reasons
from requorum.hosts.diagnosis.wording import names_of
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.machine.running import RESERVED_FILES, FailedUrl, RunningEtcd
from requorum.hosts.facts.network.peers import Outcome


def is_in_quorum(facts: HostFacts) -> bool:
    """Return whether a member is part of a quorum, although it does not serve at an advertised client URL."""
    if facts.running is None or not facts.processes:
        return False
    return facts.running.has_quorum and bool(facts.running.failed_urls)


def describe_quorum_of(facts: HostFacts) -> str:
    """Return how a member has shown that there is a quorum; empty if it has not."""
    if facts.running is None or not facts.running.has_quorum:
        return ""
    if facts.running.serving_urls:
        return f"It is part of a quorum: it serves a linearizable read at {facts.running.serving_urls[0]}."
    return f"It is part of a quorum: {facts.running.committing_urls[0]} shows a leader, and good health or new commits."


def check_process(facts: HostFacts, *, may_restart: bool) -> list[Problem]:
    """Return the cause that the running process has shown, if there is one.

    Args:
        may_restart: No other host makes it dangerous to restart this member.
    """
    running = facts.running
    if running is None:
        return []
    restart = _advise_applying(facts, is_restart_safe=may_restart and _is_restart_safe(facts))
    # These two causes come first, because they also make the client URLs fail.
    if running.is_at_file_limit:
        return [_file_limit_problem(facts, running, restart)]
    outdated = check_files_loaded(facts)
    if outdated:
        return outdated
    if is_in_quorum(facts):
        return [_client_url_problem(facts, running)]
    # Even without a quorum, an etcd that listens and does not hang accepts connections, unless something blocks them.
    is_listening = bool(facts.conf.client_ports & facts.machine.ports) and not facts.hung_process
    if is_listening and running.is_client_port_closed:
        return [_client_url_problem(facts, running)]
    if running.has_quorum:
        return []  # It reaches its peers, so a proxy is not in its way.
    return _check_proxy(facts, running, restart)


def _advise_applying(facts: HostFacts, *, is_restart_safe: bool) -> str:
    """Return how an edit of etcd's limits or environment takes effect."""
    if not is_restart_safe:
        effect = "An edit of the manifest restarts etcd." if facts.advisor.restarts_on_edit else "That takes a restart."
        return f"{effect} Requorum could not establish that a restart is safe now."
    if facts.advisor.restarts_on_edit:
        return "An edit of the manifest restarts etcd, so edit one host at a time."
    return advise_restart(facts)


def find_outdated_kinds(facts: HostFacts) -> tuple[str, ...]:
    """Return the kinds of certificates that etcd has not loaded. If the files have a fault, that explains their rejection."""
    as_they_are = replace(facts.certificates, renewed=())
    if not as_they_are.rejected or as_they_are.problems(facts.conf, facts.machine.time):
        return ()
    return as_they_are.rejected


def check_files_loaded(facts: HostFacts) -> list[Problem]:
    """Return a problem if etcd's process uses older TLS files than the host has."""
    if not find_outdated_kinds(facts):
        return []
    summary = (
        "etcd's TLS files have changed since it started, and the process still uses an older CA or certificate. "
        "A connection with the present files is rejected. The data is intact."
    )
    remedy = lines(
        "Give every member valid certificates from a CA that all of them trust, or put the old files back.",
        f"{invocation.name('recovery')} offers the restarts once the files agree and nothing else makes a restart unsafe.",
    )
    return [Problem("certificate-not-loaded", facts.name, summary, remedy)]


def unknown_cause_problem(members: Sequence[HostFacts], *, has_quorum: bool, may_restart: bool) -> Problem:
    """Return the problem of running members for which no check has found a cause.

    Args:
        has_quorum: Other members serve, so the problem is not that of the whole cluster.
        may_restart: A restart has not just been tried, and no other host makes it dangerous.
    """
    host = members[0].name if has_quorum and len(members) == 1 else ""
    where = "" if host else f" on {names_of(members)}"
    # Such a member has failed the survey's first read, and served a later one.
    has_served = any(facts.running and facts.running.serving_urls for facts in members)
    symptom = "does not serve reliably" if has_served else "does not serve"
    search = "Look at the load on the hosts and their disks, at packet loss and the MTU between them, and at etcd's settings."
    if all(_list_logged_causes(facts) or advise_undo(facts) for facts in members):
        search = ""
    summary = lines(
        f"etcd is running{where} but {symptom}, and the cause is unknown. The data is intact.",
        _for_each(members, _describe_status),
        f"These causes were ruled out: {', '.join(_list_ruled_out(members))}.",
        _for_each(members, _describe_process),
        _for_each(members, quote_errors),
        _for_each(members, lambda facts: lines(*(cause.summary for cause in _list_logged_causes(facts)))),
    )
    remedy = lines(
        _for_each(members, advise_undo),
        _for_each(members, lambda facts: lines(*(cause.remedy for cause in _list_logged_causes(facts)))),
        search,
        _for_each(members, _advise_reading),
    )
    if may_restart and all(map(_is_restart_safe, members)):
        remedy = lines(remedy, "A restart keeps the data and may help.", _for_each(members, _advise_restart))
    return Problem("member-stopped" if has_quorum else "members-stopped", host, summary, remedy)


def _list_logged_causes(facts: HostFacts) -> list[Cause]:
    if facts.activity is None:
        return []
    return explain_logged(facts, facts.activity.logged_causes, facts.activity.errors)


def _for_each(members: Sequence[HostFacts], describe: Callable[[HostFacts], str]) -> str:
    """Return each distinct description once. Its hosts are named, unless it applies to all."""
    hosts_by_text: dict[str, list[HostFacts]] = defaultdict(list)
    for facts in members:
        hosts_by_text[describe(facts)].append(facts)
    if len(hosts_by_text) == 1:
        return next(iter(hosts_by_text))
    return lines(*(f"{names_of(hosts)}: {text}" for text, hosts in hosts_by_text.items() if text))


def _advise_reading(facts: HostFacts) -> str:
    return lines(
        "These commands show etcd's service log and how it is started:",
        command(facts.advisor.log_command(facts)),
        command(facts.advisor.definition_command(facts)),
    )


def _file_limit_problem(facts: HostFacts, running: RunningEtcd, restart: str) -> Problem:
    """Return the problem without the present counts. They differ between hosts, and would keep it from being merged."""
    clients = Counter(running.clients)
    summary = f"etcd accepts no new client, because it has reached its limit on open files ({running.file_limit})."
    if clients:
        address, _ = clients.most_common(1)[0]
        summary += (
            f" That limit allows {max(0, running.file_limit - RESERVED_FILES)} connections at each client URL."
            f" The client with the most connections is at {address}."
        )
    conf = facts.conf
    ports = " or ".join(f"dport = :{port}" for port in sorted(conf.client_ports or conf.listen_client_ports))
    remedy = lines(
        "Stop or correct the client that holds the connections. Where the client runs, this shows its process:",
        command(f"ss -tnp '( {ports} )'"),
        f"If the connections are needed, raise the limit (LimitNOFILE or ulimit) in {definition_of(facts)}.",
        restart,
    )
    return Problem("connection-limit", facts.name, summary, remedy)


def _client_url_problem(facts: HostFacts, running: RunningEtcd) -> Problem:
    summary = lines(
        *map(_describe_failed_url, running.failed_urls),
        _describe_process(facts),
        quote_errors(facts),
    )
    remedy = lines(
        advise_undo(facts),
        f"Check the firewall for that address and port, etcd's settings for TLS and for requests, and "
        f"{facts.conf.locate('listen-client-urls')}. This shows the service log:",
        command(facts.advisor.log_command(facts)),
    )
    return Problem("client-url-not-serving", facts.name, summary, remedy)


def _describe_failed_url(failed: FailedUrl) -> str:
    result = failed.outcome.value
    if failed.outcome in (Outcome.ANSWERED, Outcome.CONNECTED):
        result = "it accepts connections, but a read fails for an unknown cause"
    elif failed.reason:
        result += f" ({failed.reason})"
    return f"etcd does not serve clients at {failed.url}: {result}."


def _check_proxy(facts: HostFacts, running: RunningEtcd, restart: str) -> list[Problem]:
    """Return a problem if Go's rules send requests for a peer to a proxy. Requorum's own probes use none."""
    environment = running.environment
    exemptions = (environment.get("NO_PROXY") or environment.get("no_proxy", "")).split(",")
    settings: dict[str, str] = {}
    for link in facts.links:
        variable = f"{urlsplit(link.url).scheme}_proxy"
        # Go prefers the variable in upper case.
        if variable.upper() in environment:
            variable = variable.upper()
        if variable in environment and not _is_exempt(link.url, exemptions):
            settings[host_of(link.url)] = f"{variable}={environment[variable]}"
    if not settings:
        return []
    summary = lines(
        "etcd is running but does not serve. Its data is intact.",
        f"The likely cause is a proxy: its process has {' and '.join(sorted(set(settings.values())))}, "
        f"and NO_PROXY does not exempt its peers at {', '.join(settings)}.",
        quote_errors(facts),
    )
    remedy = lines(
        "Remove the proxy from etcd's environment, or add the addresses of all members to NO_PROXY there.",
        f"If {definition_of(facts)} does not set it, look at systemd's DefaultEnvironment and at the container engine.",
        restart,
    )
    return [Problem("peer-proxy", facts.name, summary, remedy)]


def _is_exempt(url: str, exemptions: Sequence[str]) -> bool:
    """Return whether an entry of NO_PROXY covers a URL. It can be a domain, an address, a network or `*`."""
    host = host_of(url)
    if host in THIS_MACHINE:
        return True  # Go uses no proxy for the local host.
    for exemption in exemptions:
        entry = exemption.strip().lower().removesuffix(f":{urlsplit(url).port}").strip("[]")
        try:
            is_covered = ipaddress.ip_address(host) in ipaddress.ip_network(entry, strict=False)
        except ValueError:  # The host or the entry is a name.
            is_covered = entry in ("*", host) or host.endswith(f".{entry.lstrip('*.')}")
        if is_covered:
            return True
    return False


def _describe_status(facts: HostFacts) -> str:
    shown = describe_quorum_of(facts)
    if shown:
        return shown
    if facts.hung_process:
        return "It hangs. Something may be freezing it, or blocking its log output."
    if facts.activity and not facts.activity.is_listening:
        return "It has not opened its ports."
    status = facts.api.status
    if status is None:
        return "It does not report its status."
    return "It has a leader, but a linearizable read failed." if status.leader else "It has no leader."


def _list_ruled_out(members: Sequence[HostFacts]) -> list[str]:
    """Return the causes that could be checked on all of these hosts."""
    causes = ["a full disk", "a wrong owner of the data"]
    if all(facts.certificates.files for facts in members):
        causes.append("expired certificates")
    if all(facts.running and facts.running.file_limit for facts in members):
        # A known limit shows that the process could be inspected, which includes its environment.
        causes += ["the limit on open files", "a proxy in etcd's environment"]
    if {link.outcome for facts in members for link in facts.links} == {Outcome.ANSWERED}:
        causes.append("a closed peer port")
    return causes


def _describe_process(facts: HostFacts) -> str:
    """Return what is unusual about the process; empty if nothing is."""
    sentences = []
    if facts.running and facts.running.limits:
        sentences.append(f"Its process has these limits: {', '.join(facts.running.limits)}.")
    if facts.running and facts.running.environment:
        variables = ", ".join(f"{name}={value}" for name, value in facts.running.environment.items())
        sentences.append(f"Its environment has {variables}.")
    changed = _find_changed_settings(facts)
    if changed:
        sentences.append(f"It was started with other values than its configuration has now for: {', '.join(changed)}.")
    return " ".join(sentences)


def quote_errors(facts: HostFacts) -> str:
    """Return the last distinct errors of the running process; empty if it has logged none."""
    if facts.activity is None or not facts.activity.errors:
        return ""
    return lines("Its last errors are:", *map(command, facts.activity.errors))


def _find_changed_settings(facts: HostFacts) -> list[str]:
    """Return the settings that a restart would change. One that the process does not show cannot be compared."""
    changed = set()
    for process in facts.processes:
        changed |= {name for name in HARMLESS_SETTINGS if process.setting(name) not in ("", facts.conf.get(name))}
    return sorted(changed)


def _is_restart_safe(facts: HostFacts) -> bool:
    if facts.data is None:
        return False  # Nothing shows that it has data to come back with.
    return would_restart_unchanged(facts)


def would_restart_unchanged(facts: HostFacts) -> bool:
    """Return whether etcd would come back as the same member, with the same data. A healthy member's data is not read."""
    unit = facts.unit
    if unit.forced or unit.forces:
        return False  # The next start would force a new cluster, and remove every other member.
    if facts.forced:
        return False  # Whatever forced the running process may force the next one too.
    if unit.fenced or unit.masked:
        return False  # It would stop, and not start again.
    for process in facts.processes:
        if process.only_open:
            return False  # Its files were deleted or moved, and the process may hold their only copy.
        if not process.uses_data_of(facts.conf):
            return False  # It would come back on another data directory.
    if facts.move:
        return False  # The host no longer has the member's address.
    data = facts.data
    if data and data.crash:
        return False  # etcd would crash on this data.
    if data and data.error and not data.busy:
        return False  # The data may be damaged. If etcd only kept writing while it was read, it is not.
    if down_reasons(facts) or facts.advisor.restart_obstacles(facts):
        return False  # The start would fail, for a reason that may have arisen since the last one.
    # Restarting the unit would not stop a process outside it, but start a second etcd.
    return not facts.advisor.stray_processes(facts)


def _advise_restart(facts: HostFacts) -> str:
    """Advise a restart that does not wait for a quorum, as `systemctl restart` alone would."""
    restart = facts.advisor.restart_command(facts)
    return lines("Restart one member at a time, and rerun after each:", command(restart))
