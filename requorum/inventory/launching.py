"""Read the fields that say how etcd is stopped and started, and which settings it has."""

from collections.abc import Collection, Mapping

from requorum.common.parsing.secrets import HARMLESS_SETTINGS
from requorum.common.parsing.setting_names import is_setting
from requorum.inventory.hints import is_password, likely_meant
from requorum.inventory.model import Launching
from requorum.inventory.value import Value

START_COMMAND = "START_COMMAND"
STOP_COMMAND = "STOP_COMMAND"
VALUE = "VALUE"
"""These three are the placeholders that a refusal prints where it has no suggestion."""

_OF_THE_PROCESS = ("program", "user", "working-directory")
_KEY_PAIRS = ("cert-file", "key-file", "peer-cert-file", "peer-key-file")


def read_launching(fields: Mapping[str, Value]) -> Launching:
    """Read these fields of `etcd:` or of one host."""
    return Launching(
        start_command=_read_command(fields.get("start_command")),
        stop_command=_read_command(fields.get("stop_command")),
        log_file=_read_log_file(fields.get("log_file")),
        settings=read_settings(fields.get("settings"), _OF_THE_PROCESS, allows_empty=True),
        harmless_scripts=_read_scripts(fields.get("harmless_scripts")),
    )


def check_commands_paired(host: Value, launching: Launching) -> None:
    """Reject a host to which only one of the two commands applies."""
    if bool(launching.start_command) != bool(launching.stop_command):
        missing = "stop_command" if launching.start_command else "start_command"
        fix = f"add `{missing}` under `etcd` or under this host"
        host.reject("both start_command and stop_command", fix, f"no {missing}")


def _read_command(value: Value | None) -> str:
    if value is None:
        return ""
    command = value.text("a shell command") or ""
    if command in (START_COMMAND, STOP_COMMAND):
        verb = "starts" if command == START_COMMAND else "stops"
        value.reject("a shell command", f"write the command that {verb} etcd as root", f"the placeholder {command}")
    return command


def _read_log_file(value: Value | None) -> str:
    if value is None:
        return ""
    expected = "the absolute path of a file on the host"
    path = value.text(expected) or ""
    if path and not path.startswith("/"):
        value.reject(expected, "write a path such as /var/log/etcd.log")
    return path


def _read_scripts(value: Value | None) -> tuple[str, ...]:
    if value is None or value.is_empty:
        return ()
    if not value.is_list:
        value.reject("a list of paths", "write a list such as [/entrypoint.sh]")
        return ()
    return tuple(filter(None, (item.text("the path of a script") for item in value.items())))


def flag_of(written: str) -> str:
    """Return the name of a setting that is written as a flag, a variable or a key."""
    return written.lstrip("-").lower().replace("_", "-").removeprefix("etcd-")


def read_settings(
    section: Value | None, other_names: Collection[str], *, allows_empty: bool = False, is_strict: bool = True
) -> dict[str, str]:
    """Read a mapping of etcd's flags, and of `other_names`, to their values.

    Args:
        allows_empty: An empty value means "not set".
        is_strict: An unknown or repeated name is an error. Otherwise it is ignored with a warning.
    """
    if section is None or section.is_empty:
        return {}
    if not section.is_mapping:
        section.reject(
            "a mapping of etcd's flags to their values", "write `data-dir: /var/lib/etcd` below it, indented"
        )
        return {}
    entries = section.entries()
    settings = {}
    # Of two spellings of one setting, that of the flag counts.
    for written in sorted(entries, key=lambda name: name.lstrip("-") != flag_of(name)):
        value = entries[written]
        flag = flag_of(written)
        if flag in settings:
            if is_strict:
                value.reject_key(written, "each setting once", "remove one of them", f"a second `{flag}`")
            else:
                value.warn(f"This line is ignored, because `{flag}` is already set. Remove one of the two.")
        elif is_setting(flag) or flag in other_names:
            is_unset = allows_empty and value.is_scalar and not value.word
            settings[flag] = "" if is_unset else value.text() or ""
            if settings[flag] == VALUE:
                value.reject(f"etcd's {flag}", "write the value that etcd uses", f"the placeholder {VALUE}")
        else:
            meant = likely_meant(flag, sorted({*HARMLESS_SETTINGS, *_KEY_PAIRS, *other_names}))
            if is_strict or is_password(written):
                fix = f"write `{meant}`" if meant else "remove it, because Requorum does not use it"
                value.reject_key(written, "one of etcd's flags", fix, f"`{written}`")
            else:
                advice = f"Did you mean `{meant}`?" if meant else "Correct its name, or remove it."
                value.warn(f"This setting is ignored, because Requorum does not know it. {advice}")
    return settings
