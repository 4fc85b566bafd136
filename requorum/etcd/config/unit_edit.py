"""Change a setting where it is written. Every attempt is verified by resolving etcd's command again."""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence

from requorum.etcd.config import traced, yaml_file
from requorum.etcd.config.command import Slot
from requorum.etcd.config.model import ConfigError, require_plain, variable_of
from requorum.etcd.config.resolve import Start
from requorum.etcd.config.traced import Splice, plain

Resolver = Callable[[Mapping[str, str]], Start]

_PACKAGE_DIRECTORIES = ("/lib/", "/usr/lib/")
"""An upgrade overwrites the files there, so they are edited only if no other file can have the effect."""


def splices_for(
    old: Start, setting: str, value: str, resolve: Resolver, rewrites: Sequence[list[Splice]] = ()
) -> list[Splice]:
    """Return the splices that give one setting a value and change no other. Raises ConfigError.

    `rewrites` are further attempts, for a format with more ways to write a value.
    """
    if old.values.get(setting) == value:
        return []
    spelling = old.settings[setting].spelling if setting in old.settings else setting
    require_plain(spelling, value)
    forms = dict.fromkeys((value, value.replace("%", "%%"), value or "''"))  # an empty word needs quotes
    attempts = [attempt for form in forms for attempt in _attempts(old, setting, form, rewrites)]
    for attempt in sorted(
        attempts, key=lambda splices: any(s.span.path.startswith(_PACKAGE_DIRECTORIES) for s in splices)
    ):
        try:
            new = resolve(traced.spliced(old.files.texts, attempt))
        except ConfigError:
            continue
        if new.values == old.values | {setting: value} and set(new.shadowed) <= set(old.shadowed):
            return attempt
    place = old.files.where(old.settings[setting].text) if setting in old.settings else next(iter(old.files.used))
    raise ConfigError(f"{place}: {spelling} cannot be edited without changing another setting.")


def _attempts(old: Start, setting: str, value: str, rewrites: Sequence[list[Splice]]) -> Iterator[list[Splice]]:
    """Yield the ways to set a value, the least intrusive first."""
    if old.config_file:
        yield from yaml_file.changes(old.config_file, old.files.texts[old.config_file], setting, value)
        return
    current = old.settings.get(setting)
    if current and current.word and plain(current.word).count("=") == 0 and plain(current.text) == "true":
        yield from traced.replacements(current.word, f"--{setting}={value}")  # a boolean flag
    if current:
        yield from traced.replacements(current.text, value)
    yield from rewrites
    for slot in _slots(old, setting):
        yield [slot.fill(variable_of(setting), setting, value)]


def _slots(old: Start, setting: str) -> list[Slot]:
    """Return the places for a new setting: next to the most similar settings first, then where most of them are."""
    groups = (old.variables, old.flags)
    written = [(name, value.slot) for group in groups for name, value in group.items() if value.slot]
    per_file = Counter(slot.span.path for _, slot in written)

    def similarity(name: str) -> int:
        pairs = enumerate(zip(name.split("-"), setting.split("-"), strict=False))
        return next((at for at, (word, other) in pairs if word != other), min(name.count("-"), setting.count("-")) + 1)

    written.sort(key=lambda pair: (-similarity(pair[0]), -per_file[pair[1].span.path]))
    end = traced.before(traced.after(old.command.words[0], len(plain(old.command.words[0]))))
    after_program = [Slot(end, " --{setting}={value}")] if end else []
    return list(dict.fromkeys([*(slot for _, slot in written), *reversed(old.files.slots), *after_program]))
