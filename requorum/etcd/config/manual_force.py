"""Remove a `--force-new-cluster` that an operator has written into a file, in any of its spellings."""

import re

from requorum.etcd.config.model import ConfigError, EtcdConfig
from requorum.etcd.config.unit_force import FORCE
from requorum.etcd.config.values import is_off

_YES = r"""\\?["']?(?i:true|t|1|yes|on)\\?["']?"""
_SETTING = rf"(?:--?{FORCE}|ETCD_FORCE_NEW_CLUSTER)="
_BARE = rf"""(?:{_SETTING}(?P<inner>["']?)(?i:true|t|1)(?P=inner)|--?{FORCE})"""
_WORD = rf"""(?:(?:-e|--env)[ =])?(?P<quote>["']?){_BARE}(?P=quote)(?![\w=-])"""
_KEY = rf"""["']?(?:{FORCE}|ETCD_FORCE_NEW_CLUSTER)["']?[ \t]*:[ \t]*{_YES}"""
_END = r"[ \t]*(?:[ \t]#[^\n]*)?\r?(?:\n|\Z)"
_FORMS = tuple(
    re.compile(pattern, re.MULTILINE)
    for pattern in (
        rf"^[ \t]*{_WORD}[ \t]*\\\r?\n",  # a line in the middle of a continued command
        rf"[ \t]*\\\r?\n[ \t]*{_WORD}(?=[ \t]*\r?$)",  # its last line
        rf"^[ \t]*(?:export[ \t]+|(?:Default)?Environment=|-[ \t]+)?{_WORD},?{_END}",
        rf",\s*{_KEY}(?=\s*[,}}])",  # in JSON
        rf"^[ \t]*{_KEY}{_END}",
        rf"""^[ \t]*- name: ["']?ETCD_FORCE_NEW_CLUSTER["']?{_END}[ \t]*value: {_YES}{_END}""",
        rf",\s*{_WORD}",  # in a flow-style list
        rf"{_KEY},\s*",
        rf"[ \t]+{_WORD}",
        rf"""(?<=[="']){_WORD}[ \t]*""",  # the first word of a value
    )
)


def without_manual_force(text: str) -> str:
    """Return a file without the flag, variable or YAML key, wherever that is true. Comments stay as they are."""
    for form in _FORMS:
        text = form.sub(_unless_comment, text)
    return text


def _unless_comment(match: re.Match[str]) -> str:
    line = match.string[match.string.rfind("\n", 0, match.start()) + 1 :]
    return match[0] if line.lstrip(" \t").startswith(("#", ";")) else ""


def unforced_files(conf: EtcdConfig) -> dict[str, str]:
    """Return the new content of each file of the settings that has the flag.

    Raises ConfigError unless the result turns the flag off and changes no other setting.
    """
    texts = {path: without_manual_force(text) for path, text in conf.texts.items()}
    result = conf.source.parse(texts)
    before, after = ({name: config.get(name) for name in config.settings if name != FORCE} for config in (conf, result))
    if not is_off(result.get(FORCE)) or before != after:
        raise ConfigError(f"{conf.locate(FORCE)} is written in a way that Requorum cannot remove.")
    return {path: text for path, text in texts.items() if text != conf.texts[path]}
