"""Work out the files under /run that make a unit start etcd with `--force-new-cluster`. A reboot removes them all.

Usually a variable is enough. Where etcd would not see it (a YAML file, a container, or an explicit `false` that wins), the
files concerned are copied with that one edit, and a drop-in repeats the directives that lead to them. The operator's
files are never changed. The result is verified by resolving the unit with these files.
"""

import posixpath
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from itertools import product

from requorum.etcd.config import traced, yaml_file
from requorum.etcd.config.model import ConfigError, variable_of
from requorum.etcd.config.resolve import Resolution
from requorum.etcd.config.traced import Span, Splice, plain
from requorum.etcd.config.unit import UnitSource

FORCE = "force-new-cluster"
ENVIRONMENT = "/run/requorum-force.env"
COPIES = "/run/requorum-force.d"
"""The directory of the edited copies."""
FAST_ELECTION = {"heartbeat-interval": "20", "election-timeout": "100"}
"""A lone member waits for an election timeout, so a forced process that stays alone uses a short one."""
DEFAULT_ELECTION = {"heartbeat-interval": "100", "election-timeout": "1000"}
"""etcd's own defaults, which are the shortest timers for a forced process that other members join."""

_REPEATED = ("Environment", "EnvironmentFile", "ExecStart")
_HEADER = "# Requorum enables --force-new-cluster for the next start of etcd, and then removes this file.\n[Service]\n"

Parts = list[Span | str]
"""The content of a file, as ranges of the operator's files and new text."""


@dataclass(frozen=True, slots=True)
class Overlay:
    """What a forced start needs besides the usual drop-in, which loads `ENVIRONMENT`."""

    environment: str
    """The content of `ENVIRONMENT`."""
    copies: Mapping[str, tuple[str, Parts]]
    """The original and the content of each copy, by path."""
    drop_in: Parts
    """The content of a second drop-in, which is read last; empty if none is needed."""


def last_drop_in(unit: str) -> str:
    return f"/run/systemd/system/{unit}.d/zzz-requorum-force.conf"


def plain_overlay(timers: Mapping[str, str] = FAST_ELECTION) -> Overlay:
    """Return the overlay for an etcd that sees the variables of its unit."""
    return Overlay(_environment({FORCE: "true", **timers}), {}, [])


def _environment(settings: Mapping[str, str]) -> str:
    return "".join(f"{variable_of(name)}={value}\n" for name, value in settings.items())


def overlay_for(source: UnitSource, texts: Mapping[str, str], timers: Mapping[str, str] = FAST_ELECTION) -> Overlay:
    """Return the files that force etcd and change nothing else but, if possible, `timers`. Raises ConfigError."""
    # Quadlet reads drop-ins under /run only in recent versions, so the command that it has generated is repeated instead.
    source, texts = source.as_generated(), {**texts, **source.generated}
    old = source.resolve(texts)
    for also in (timers, {}) if timers else (timers,):
        wanted = {FORCE: "true", **also}
        for splices in _attempts(old, wanted):
            overlay = _overlay(source, old, wanted, splices)
            is_overridden = overlay.drop_in and _follows(source, old, last_drop_in(source.unit), *_REPEATED)
            if not is_overridden and _has_effect(source, old, wanted, overlay):
                return overlay
    raise ConfigError(f"Requorum found no way to pass --force-new-cluster to the etcd of {source.unit} for one start.")


def _follows(source: UnitSource, old: Resolution, drop_in: str, *names: str) -> bool:
    """Return whether one of these directives is in a drop-in that systemd reads after `drop_in`."""
    paths = old.service.files_with(*names) - {source.operator_files[0]}
    return any(posixpath.basename(path) > posixpath.basename(drop_in) for path in paths)


def _attempts(old: Resolution, wanted: Mapping[str, str]) -> Iterator[list[Splice]]:
    """Yield the edits that may have the effect, the smallest first."""
    container, common = old.command.container, list[Splice]()
    remounts: list[list[Splice]] = [[]]
    if container and container.end_of_options:
        options = [f"-e {variable_of(name)}={value}" for name, value in wanted.items()]
        options += ["--restart=no"] if container.restarts else []
        if old.config_file:
            inside = old.command.resolve(plain(old.files.used[old.config_file]))
            copy = _copy_of(old, old.config_file)
            if inside in container.sources:  # The engines refuse a second mount at one path.
                remounts = list(traced.replacements(container.sources[inside], copy))
            else:  # With Z, the engine gives the copy the SELinux label of the new container.
                options.append(f"-v {copy}:{inside}:ro,Z")
        common.append(Splice(container.end_of_options, " ".join(options) + " "))
    if old.config_file:
        path, text = old.config_file, old.files.texts[old.config_file]
        ways = [list(yaml_file.changes(path, text, name, value)) for name, value in wanted.items()]
        for remount, at in product(remounts, range(2)):
            yield [*common, *remount, *(splice for way in ways for splice in way[at % len(way)])]
        return
    yield common
    flag, variable = old.flags.get(FORCE), old.variables.get(FORCE)
    if flag:
        yield from ([*common, *splices] for splices in traced.replacements(flag.word, ""))
    if variable:
        yield from ([*common, *splices] for splices in traced.replacements(variable.text, "true"))
    end = traced.before(traced.after(old.command.words[0], len(plain(old.command.words[0]))))
    if end and not variable:  # the unit's environment does not reach etcd
        yield [*common, Splice(end, f" --{FORCE}")]


def _copy_of(old: Resolution, path: str) -> str:
    return f"{COPIES}/{list(old.files.used).index(path)}{posixpath.splitext(path)[1]}"


def _overlay(source: UnitSource, old: Resolution, wanted: Mapping[str, str], splices: list[Splice]) -> Overlay:
    texts, splices, copies = old.files.texts, list(splices), {}
    for path in reversed(old.files.used):  # a file is read after the one that refers to it
        if path in source.operator_files or all(splice.span.path != path for splice in splices):
            continue
        copy = _copy_of(old, path)
        copies[copy] = (path, traced.pieces(Span(path, 0, len(texts[path])), splices))
        if not (old.command.container and path == old.config_file):  # that one is mounted over the original
            interpreter = old.files.interpreters.get(path, "")  # /run is often mounted noexec
            splices += next(traced.replacements(old.files.used[path], f"{interpreter} {copy}".lstrip()), [])
    drop_in: Parts = []
    for name in _REPEATED:
        whole = [Span(directive.path, directive.start, directive.end) for directive in old.service.directives(name)]
        edited = [traced.pieces(span, splices) for span in whole]
        if edited != [[span] for span in whole]:
            drop_in += [f"{name}=\n", *(part for parts in edited for part in (f"{name}=", *parts, "\n"))]
    if drop_in or _follows(source, old, "requorum-force.conf", "EnvironmentFile"):
        drop_in = [_HEADER, *drop_in, f"EnvironmentFile=-{ENVIRONMENT}\n"]
    # etcd ignores the variable if it has a YAML file, but a survey recognises the forced process by it.
    return Overlay(_environment({FORCE: "true"} if old.config_file else wanted), copies, drop_in)


def _has_effect(source: UnitSource, old: Resolution, wanted: Mapping[str, str], overlay: Overlay) -> bool:
    texts, drop_in = old.files.texts, last_drop_in(source.unit)
    files = {
        ENVIRONMENT: overlay.environment,
        drop_in: traced.join(overlay.drop_in, texts) or f"[Service]\nEnvironmentFile={ENVIRONMENT}\n",
        **{path: traced.join(parts, texts) for path, (_, parts) in overlay.copies.items()},
    }
    try:
        new = source.resolve({**texts, **files}, (drop_in,))
    except ConfigError:
        return False
    is_same_program = plain(new.command.words[0]) == plain(old.command.words[0])
    is_visible = FORCE in new.flags or (FORCE in new.variables and plain(new.variables[FORCE].text) == "true")
    no_new_conflict = set(new.shadowed) <= set(old.shadowed)
    return is_same_program and is_visible and no_new_conflict and new.values == {**old.values, **wanted}
