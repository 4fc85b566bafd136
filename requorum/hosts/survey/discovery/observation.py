"""Observe the settings of a member whose definition Requorum cannot edit. Changes nothing.

The sources count in this order: the inventory, the process, the launcher's present definition, the log or the record
(whichever is newer), the data, and the other members.
"""

import posixpath
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace

from requorum.common.parsing.urls import host_of
from requorum.common.problems import Problem
from requorum.etcd.config import other_members
from requorum.etcd.config.model import FORCE_FLAG, URL_SETTINGS, ConfigError, EtcdConfig, Launch, require_valid_urls
from requorum.etcd.config.observation import DIRECTORY, OF_THE_PROCESS, PROGRAM, USER, Observation, combine
from requorum.etcd.config.values import PEER_URLS, TLS_FILES, default_data_dir, default_wal_dir, split_urls
from requorum.etcd.storage.backend import read_db
from requorum.etcd.storage.data_dir import FENCE_NAME
from requorum.etcd.storage.errors import DataError
from requorum.hosts.launchers.containers.docker import Container
from requorum.hosts.launchers.facts import observation_peers as others
from requorum.hosts.launchers.facts.discovery import Discovered
from requorum.hosts.launchers.facts.discovery_errors import DiscoveryError, UnknownSettings
from requorum.hosts.launchers.facts.observation_commands import Started, find_redirections, find_unit
from requorum.hosts.launchers.facts.observed import (
    RECORD,
    START_OUTPUT,
    Launcher,
    ObservedSource,
    launcher_of,
    parse_record,
)
from requorum.hosts.launchers.facts.start_command import check_start_command
from requorum.hosts.storage.member_data import read_data
from requorum.hosts.survey.discovery import embedded
from requorum.hosts.survey.discovery.observation_sources import LAST_START, Definition, Logged, Sources
from requorum.remote import Remote
from requorum.remote.probes.database import read_database

_OF_THE_NEXT_START = ("quota-backend-bytes", "initial-cluster", "initial-cluster-state")
"""Requorum advises edits of these, which count before etcd is restarted."""
_PEER_TLS_FILES = tuple(f"peer-{name}" for name in TLS_FILES)
_DATA = "the member's data"


def recorded_launcher(discovered: Discovered) -> Launcher | None:
    """Return the launcher that a recovery has saved on the host. The operator's own commands are not saved."""
    record = parse_record(discovered.files.texts.get(RECORD, ""))
    return record.launcher if record and record.launcher.start else None


def observe(
    name: str,
    remote: Remote,
    discovered: Discovered,
    launcher: Launcher,
    container: Container | None,
    commands: Sequence[Started],
    given: Mapping[str, str],
    peers: Sequence[EtcdConfig],
    unrelated_units: Collection[str] = (),
) -> ObservedSource:
    """Return the settings of a host's member, and its completed launcher. Raises DiscoveryError or RemoteError.

    A process in one of `unrelated_units` counts only if its settings show that it is the member.
    """
    record = parse_record(discovered.files.texts.get(RECORD, ""))
    if record and not record.launcher.has_kind_of(launcher):
        record = None
    launcher = replace(launcher, unit=launcher.unit or find_unit(launcher.start))
    sources = Sources(remote, discovered, launcher, container, _describe_container(container, record))
    sources.prefetch(commands)

    inventory = Observation("the inventory").adding(given)
    definition = sources.read_definition(commands)
    expected = combine([inventory, definition.observation])
    processes = sources.read_trial()
    if not processes:
        for pid, process in sources.read_processes().items():
            is_unrelated = not set(unrelated_units).isdisjoint(discovered.processes.get(pid, "").split("/"))
            if _may_be_member(process, expected, peers, is_unrelated=is_unrelated):
                processes[pid] = process
    pid = _choose_process(name, processes, expected)
    process = processes.get(pid, Observation())
    if pid and not process.is_whole:
        summary = f"etcd was started with {process.get('config-file')}, which is now missing or is not valid YAML."
        remedy = "Do not stop etcd, because it would not start again. Restore the file, then rerun this command."
        raise DiscoveryError(Problem("config-missing", name, summary, remedy))
    saved = sources.read_record(record)
    ranked = _rank_present(sources, inventory, process, definition)

    passed = Observation() if definition.is_direct else sources.read_container()
    logged = Logged()
    if not pid:
        so_far = combine([*ranked, passed, saved])
        launchers = filter(None, (launcher, record.launcher if record else None, *map(launcher_of, peers)))
        paths = [path for known_launcher in launchers for path in known_launcher.log_files]
        logged = sources.read_log([*_list_log_outputs(sources, so_far), *paths, START_OUTPUT], so_far.get(DIRECTORY))
    if not inventory.is_known("data-dir"):
        _require_log_explained(name, sources, definition, logged)
    # Without a data directory in its definition, etcd probably inherits all of its settings.
    if "data-dir" in definition.observation.settings:
        ranked += [*_rank_inherited(sources, definition, logged, saved), definition.observation]
    if (logged.observation.is_forced or saved.is_forced) and _was_edited(sources, definition.files, logged):
        ranked.append(Observation().adding({FORCE_FLAG: ""}))  # A file that still has the flag ranks higher.
    if container or logged.time >= sources.answer("modified", RECORD):
        ranked += [logged.observation, passed, saved]
    else:
        ranked += [saved, logged.observation]
    if definition.is_direct:
        ranked.append(definition.observation)

    known = _complete(name, sources, ranked, peers, has_definition=bool(definition.files or container))
    _require_same_start(name, sources, process if pid else known)
    sources.launcher = _complete_launcher(sources, known, pid, logged, record)
    if not (pid or container or sources.launcher.log_files):
        text = "\n".join((launcher.start, *(sources.read.texts[path] for path in definition.files)))
        sources.launcher = replace(sources.launcher, log_files=find_redirections(text))
    source = _build_source(name, sources, known, definition)
    if pid or (container and definition.is_direct):
        return source
    return _with_embedding(name, sources, source)


def _with_embedding(host: str, sources: Sources, source: ObservedSource) -> ObservedSource:
    """Note whether etcd is embedded in another program. Raises DiscoveryError if that leaves Requorum nothing to do."""
    conf = source.parse({})
    program = source.launch.executable
    problem = embedded.check_embedded(host, sources, program, conf)
    if problem is None:
        return source
    # A program that is seen to run can be backed up, and a recovery that has fenced it must be able to roll back.
    fence = f"{conf.data_dir}/{FENCE_NAME}"
    if embedded.is_seen_running(sources.discovered, program) or sources.inspect("exists", fence):
        return replace(source, embedded=problem)
    raise DiscoveryError(problem)


def _describe_container(container: Container | None, record: ObservedSource | None) -> Launch:
    if container is None:
        return record.launch if record and record.launch.image else Launch("")
    created = container.created
    return Launch(
        "",
        image=created.image,
        container=container.name,
        volumes=created.mounts,
        ports=created.ports if container.is_isolated else (),
        hosts=created.hosts,
        is_isolated=container.is_isolated,
    )


def _may_be_member(
    process: Observation, expected: Observation, peers: Sequence[EtcdConfig], *, is_unrelated: bool
) -> bool:
    """Return whether a process has the member's data or peer URL, or else nothing shows that it is another application's."""
    data_dir = expected.resolve("data-dir", process.get(DIRECTORY))
    urls = set(split_urls(process.get(PEER_URLS)))
    listed = {url for peer in peers for _, url in peer.initial_cluster}
    listed.update(split_urls(expected.get(PEER_URLS)))
    if (data_dir and data_dir == process.resolve("data-dir")) or urls & listed:
        return True
    if is_unrelated:
        return False
    known = listed | {url for peer in peers for url in peer.peer_urls}
    return not (urls and known) or not _list_ports(urls).isdisjoint(_list_ports(known))


def find_strangers(confs: Mapping[str, EtcdConfig]) -> list[str]:
    """Return the hosts whose observed etcd may be another application's, and that need a second look.

    Another host lists a member at the same address with other ports, and the observed etcd does not list that host.
    """
    strangers = []
    for name, conf in confs.items():
        addresses = set(map(host_of, conf.peer_urls))
        own_list = {url for _, url in conf.initial_cluster}
        for other in confs.values() if launcher_of(conf) else ():
            listed = {url for _, url in other.initial_cluster if host_of(url) in addresses}
            has_other_ports = listed and _list_ports(listed).isdisjoint(_list_ports(conf.peer_urls))
            if other is not conf and has_other_ports and own_list.isdisjoint(other.peer_urls):
                strangers.append(name)
                break
    return strangers


def _list_ports(urls: Collection[str]) -> set[str]:
    return {url.rpartition(":")[2] for url in urls}


def _choose_process(host: str, processes: Mapping[int, Observation], expected: Observation) -> int:
    """Return the member's process, or 0 if etcd is down. Raises DiscoveryError if the next start would use other data."""
    matching = []
    differences = []
    for pid, process in processes.items():
        for name in ("data-dir", "wal-dir"):
            path = expected.resolve(name, process.get(DIRECTORY))
            used = process.resolve(name) or "the default"
            is_default = not process.get(name) and path.endswith((f"/{process.get('name')}.etcd", "/member/wal"))
            if path and process.is_known(name) and path != used and not is_default:
                differences.append(
                    f"Process {pid} has {used} as its {name}, but {expected.settings[name].path} has {path}."
                )
                break
        else:
            matching.append(pid)
    if differences and not matching:
        remedy = (
            "If that process is this member, correct the setting to the value that it uses, then rerun this command."
        )
        raise DiscoveryError(Problem("settings-overridden", host, " ".join(differences), remedy))
    if len({processes[pid].resolve("data-dir") for pid in matching}) > 1:
        reason = "Several etcd processes are running, and any of them may be the member."
        raise UnknownSettings({"data-dir": None}, reason).as_error(host)
    return min(matching, default=0)


def _require_same_start(host: str, sources: Sources, member: Observation) -> None:
    """Raise DiscoveryError if the inventory's start command would give etcd other data, TLS settings or another user."""
    if start := sources.read_start_command(member.get(DIRECTORY)):
        text = "\n".join([sources.launcher.start, *(sources.read.texts.get(path, "") for path in start.files)])
        if problem := check_start_command(host, member, start.observation, text):
            raise DiscoveryError(problem)


def _rank_present(
    sources: Sources, inventory: Observation, process: Observation, definition: Definition
) -> list[Observation]:
    """Return the sources that cannot be out of date. Not even the inventory hides a forced start in one of them."""
    defined = definition.observation
    ranked = [source.select(FORCE_FLAG) for source in (defined, process) if source.is_forced]
    ranked.append(inventory)
    if not (definition.is_direct and defined.is_known(FORCE_FLAG)):
        for path, text in sources.read.texts.items():
            if others.is_mentioned(FORCE_FLAG, text):
                ranked.append(Observation(path).adding({FORCE_FLAG: "true"}))
    ranked += [defined.select(*_OF_THE_NEXT_START), process, replace(defined, is_whole=False)]
    return ranked


def _rank_inherited(sources: Sources, definition: Definition, logged: Logged, saved: Observation) -> list[Observation]:
    """Return the variables of etcd's last start. A launcher may pass them, although its definition does not show them."""
    if sources.container or definition.observation.get("config-file"):
        return []
    starts = [saved]
    if logged.time and logged.time >= sources.answer("modified", RECORD):
        starts.insert(0, logged.variables)
    files = (*definition.files, *sources.launcher.files)
    is_forced = starts[0].is_forced and not _was_edited(sources, files, logged)
    ranked = []
    for start in starts:
        for name, setting in start.settings.items():
            is_variable = setting.path == LAST_START and setting.spelling.startswith("ETCD_")
            if is_variable and (is_forced or name != FORCE_FLAG):
                ranked.append(start.select(name))
    return ranked


def _require_log_explained(host: str, sources: Sources, definition: Definition, logged: Logged) -> None:
    """Raise DiscoveryError if an unchanged script has another data directory than the log, so that it may be misread."""
    defined = definition.observation.resolve("data-dir")
    used = logged.observation.resolve("data-dir")
    is_latest = logged.time >= sources.answer("modified", RECORD)
    if (
        definition.files
        and defined
        and used not in ("", defined)
        and is_latest
        and not _was_edited(sources, definition.files, logged)
    ):
        reason = f"Its log shows {used}, but {definition.observation.settings['data-dir'].path} has {defined}."
        raise UnknownSettings({"data-dir": None}, reason).as_error(host)


def _was_edited(sources: Sources, files: Sequence[str], logged: Logged) -> bool:
    """Return whether one of the files is newer than both the log and the record."""
    sources.ask(("show_modified", path) for path in files)
    latest = max(logged.time, sources.answer("modified", RECORD))
    return any(sources.answer("modified", path) > latest for path in files)


def _complete(
    host: str, sources: Sources, ranked: Sequence[Observation], peers: Sequence[EtcdConfig], *, has_definition: bool
) -> Observation:
    """Combine the sources, and fill the gaps from the data and the other members. Raises DiscoveryError if one is left."""
    ranked = [*ranked, _find_data_like_others(sources, combine(ranked), peers)]
    ranked.append(_read_data(sources, combine(ranked)))
    if peers and _has_wal(sources, combine(ranked)):
        ranked.append(_identify(sources, combine(ranked), peers))
        for _ in range(2):  # The URLs show whether the settings of TLS are needed.
            ranked.append(_borrow(sources, combine(ranked), peers, has_definition=has_definition))
    known = combine(ranked)
    if not _list_unknown(sources, known):
        return known
    has_traces = sources.discovered.processes or sources.discovered.data or has_definition or known.is_known("data-dir")
    unknown = _describe_unknown(sources, known, peers)
    raise unknown.as_error(host, is_blank=not has_traces, stop_command=sources.launcher.stop)


def _describe_unknown(sources: Sources, known: Observation, peers: Sequence[EtcdConfig]) -> UnknownSettings:
    """Return every setting to ask for, including those that the suggested values would make necessary."""
    likely = _assume_like_others(sources, known, peers)
    suggestions = {}
    for name in _list_needed(sources, likely):
        if not known.is_known(name):
            suggestions[name] = likely.get(name) if likely.is_known(name) else None
    if known.get("config-file") and not known.is_whole:
        reason = f"etcd's configuration file, {known.get('config-file')}, is missing or is not valid YAML."
        return UnknownSettings(suggestions, reason)
    return UnknownSettings(
        suggestions,
        f"Requorum has looked at the processes, the log, the data and {sources.launcher.name}.",
        sources.launcher,
        sources.on_host(known.resolve("data-dir")),
        sources.on_host(known.resolve("wal-dir")),
        "" if sources.launch.image else likely.get(DIRECTORY),
    )


def _identify(sources: Sources, known: Observation, peers: Sequence[EtcdConfig]) -> Observation:
    addresses = (sources.remote.host.address, sources.discovered.specifiers.get("H", ""))
    return Observation(other_members.ORIGIN).adding(others.find_identity(known, peers, addresses))


def _assume_like_others(sources: Sources, known: Observation, peers: Sequence[EtcdConfig]) -> Observation:
    """Return the settings with what the other members suggest. It takes evidence or the operator's word to use them."""
    likely = combine([known, _identify(sources, known, peers), Observation().adding({FORCE_FLAG: ""})])
    for name in ("data-dir", "wal-dir", *URL_SETTINGS, *TLS_FILES, *_PEER_TLS_FILES, *OF_THE_PROCESS):
        value = others.suggest(name, likely, peers)
        if value is not None and not likely.is_known(name):
            likely = likely.adding({name: value})
    return likely


def _find_data_like_others(sources: Sources, known: Observation, peers: Sequence[EtcdConfig]) -> Observation:
    """Return the data directory that the other members suggest, if this host has a member's data there."""
    likely = _assume_like_others(sources, known, peers)
    if known.resolve("data-dir") or not _has_wal(sources, likely):
        return Observation()
    names = ["data-dir"] if likely.get("data-dir").startswith("/") else ["data-dir", DIRECTORY]
    return Observation(other_members.ORIGIN).adding({name: likely.get(name) for name in names})


def _has_wal(sources: Sources, known: Observation) -> bool:
    """Return whether the member's WAL directory exists. A failed start without data does not create it."""
    directory = sources.on_host(known.resolve("data-dir"))
    wal = sources.on_host(known.resolve("wal-dir")) or default_wal_dir(directory)
    return bool(directory and sources.inspect("exists", wal))


def _list_unknown(sources: Sources, known: Observation) -> list[str]:
    """Return the settings that a run needs and that nothing shows."""
    return [name for name in _list_needed(sources, known) if not known.is_known(name)]


def _list_needed(sources: Sources, known: Observation) -> list[str]:
    paths = ["data-dir", "wal-dir"]
    if "https:" in known.get("listen-client-urls") + known.get("advertise-client-urls"):
        paths += TLS_FILES
    if "https:" in known.get("listen-peer-urls") + known.get(PEER_URLS):
        paths += _PEER_TLS_FILES
    needed = ["name", *paths, *URL_SETTINGS, FORCE_FLAG]
    if known.is_known("data-dir"):  # Until then, the data cannot show its owner.
        needed.append(USER)
        if not known.get("data-dir") or any(known.get(name)[:1] not in ("", "/") for name in paths):
            needed.append(DIRECTORY)
    if not sources.launch.image:
        needed.append(PROGRAM)
    return needed


def _read_data(sources: Sources, known: Observation) -> Observation:
    """Return what the data directory shows of the settings that are still unknown."""
    if known.is_known("data-dir") and not known.get("data-dir"):
        known = known.adding({"data-dir": default_data_dir(known.get("name"))})
    directory = sources.on_host(known.resolve("data-dir"))
    values = {}
    if not directory:
        return Observation()
    wal = sources.on_host(known.resolve("wal-dir")) or default_wal_dir(directory)
    if not known.is_known(USER) and (user := _find_owner(sources, wal)):
        values[USER] = user
    if not known.is_known("wal-dir") and sources.inspect("exists", wal):
        values["wal-dir"] = ""
    is_identified = all(map(known.is_known, ("name", PEER_URLS, "advertise-client-urls")))
    if not is_identified and sources.inspect("exists", wal):
        values |= _read_identity(sources.remote, wal, f"{directory}/member/snap")
    return Observation(_DATA).adding(values)


def _find_owner(sources: Sources, wal: str) -> str:
    """Return etcd's user. A directory above missing data shows that user only if it is not root's."""
    user = sources.container.created.user.partition(":")[0] if sources.container else None
    owner = sources.inspect("owner", wal)
    if owner == "root" and user and user.isdecimal():
        return user
    if owner != "root" or user in ("", "root") or sources.inspect("exists", wal):
        return owner
    return ""


def _read_identity(remote: Remote, wal: str, snap: str) -> dict[str, str]:
    try:
        data = read_data(remote, wal, snap, read_database(remote, snap, read_db()))
    except DataError:
        return {}
    for member in data.db.members if data.db else ():
        if member.id == data.node_id:
            values = {
                "name": member.name,
                PEER_URLS: ",".join(member.peer_urls),
                "advertise-client-urls": ",".join(member.client_urls),
            }
            return {name: value for name, value in values.items() if value}
    return {}


def _borrow(sources: Sources, known: Observation, peers: Sequence[EtcdConfig], *, has_definition: bool) -> Observation:
    """Return the values of the other members for which a host with data has evidence."""
    text = "\n".join(sources.read.texts.values())
    if sources.container:
        text = "\n".join([text, *sources.container.created.words, *sources.container.created.environment])
    values = {}
    for name in _list_unknown(sources, known):
        value = others.suggest(name, known, peers)
        if value is None or name in ("name", DIRECTORY):
            continue
        if not value:
            has_evidence = has_definition and not others.is_mentioned(name, text)
        elif name in URL_SETTINGS:
            has_evidence = others.has_same_urls(known, peers)
        elif name == USER:
            sources.ask([("show_account", value)])
            has_evidence = bool(sources.answer("account", value) or sources.container)
        else:
            has_evidence = bool(sources.inspect("exists", sources.on_host(value)))
        if has_evidence:
            values[name] = value
    return Observation(other_members.ORIGIN).adding(values)


def _list_log_outputs(sources: Sources, known: Observation) -> list[str]:
    paths = []
    for written in known.get("log-outputs").split(","):
        output = written.strip("[]'\" ")
        if output not in ("", "default", "stderr", "stdout", "systemd/journal") and not output.startswith("/dev/"):
            paths.append(sources.on_host(posixpath.join(known.get(DIRECTORY), output)))
    return [path for path in paths if path.startswith("/")]


def _complete_launcher(
    sources: Sources, known: Observation, pid: int, logged: Logged, record: ObservedSource | None
) -> Launcher:
    """Add where etcd logs."""
    launcher = sources.launcher
    output = sources.answer("output", pid).removesuffix(" (deleted)")
    paths = [*_list_log_outputs(sources, known), *launcher.log_files, logged.file]
    unit = launcher.unit
    if output.startswith("/"):
        paths.append(sources.on_host(output))
    elif output and not unit and not sources.container:  # The socket is the journal's.
        unit = next((part for part in sources.discovered.processes[pid].split("/") if part.endswith(".service")), "")
    elif record and not pid:
        paths += record.launcher.log_files
        unit = unit or record.launcher.unit
    return replace(launcher, unit=unit, log_files=tuple(dict.fromkeys(filter(None, paths))))


def _build_source(host: str, sources: Sources, known: Observation, definition: Definition) -> ObservedSource:
    settings = known.select(*(name for name in known.settings if name not in OF_THE_PROCESS)).settings
    config_file = sources.on_host(known.resolve("config-file"))
    files = dict.fromkeys(filter(None, (*sources.launcher.files, *definition.files, config_file)))
    flags = frozenset(name for name, setting in settings.items() if setting.spelling.startswith("--"))
    unset = tuple(name for name in known.settings if known.is_known(name) and not known.get(name))
    source = ObservedSource(
        replace(sources.launcher, files=tuple(files)),
        replace(sources.launch, executable=known.get(PROGRAM), flags=flags, config_file=config_file),
        settings,
        known.get(USER),
        known.get(DIRECTORY),
        origins=known.origin,
        is_whole=known.is_whole,
        unset=() if known.is_whole else unset,
    )
    try:
        require_valid_urls(source.parse({}))
    except ConfigError as error:
        summary = f"{str(error).replace(', line 0:', ':')}."
        raise DiscoveryError(
            Problem("config-unreadable", host, summary, "Correct it, then rerun this command.")
        ) from None
    return source
