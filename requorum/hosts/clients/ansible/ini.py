"""Parse an Ansible inventory in INI format by ansible-core's rules, keeping the position of each host. No I/O."""

import re
import shlex

from requorum.common.parsing.host_patterns import PatternError, expand
from requorum.common.parsing.secrets import redact_assignment, redact_host_line, redact_log
from requorum.hosts.clients.ansible.groups import Entry, Groups, MalformedError

SECTION = re.compile(r"\[([^:\]\s]+)(?::(\w+))?\]\s*(?:#.*)?")
_GROUP_NAME = re.compile(r"([^:\]\s]+)\s*(?:#.*)?")
_WORDS_IN_BRACKETS = re.compile(r"\[[\w :]*\]")
_FIRST_WORD = re.compile(r"\s*(\S+)")


def parse(text: str) -> Groups:
    """Parse the file. Raises MalformedError with the line number."""
    groups, state = Groups(text), "hosts"
    group = "ungrouped"
    child_lines: dict[str, int] = {}
    declared = {"ungrouped", "all"}
    vars_lines: dict[str, int] = {}
    for number, raw in enumerate(text.splitlines(), start=1):
        line = raw.strip()
        if not line or line[0] in "#;":
            continue
        if any("\udc80" <= character <= "\udcff" for character in line):
            raise MalformedError(number, "UTF-8 text outside comments", "an invalid byte")
        section = SECTION.fullmatch(line)
        if section:
            group, state = section[1], section[2] or "hosts"
            if state not in ("hosts", "children", "vars"):
                header = f"[{group}:{state}]"
                raise MalformedError(number, "a section [group], [group:vars] or [group:children]", header)
            if state == "vars":
                vars_lines.setdefault(group, number)
            else:
                declared.add(group)
            if state == "hosts":
                groups.headers.setdefault(group, number)
        elif line.startswith("[") and line.endswith("]"):
            raise MalformedError(
                number,
                "a section without spaces, such as [etcd]",
                line if _WORDS_IN_BRACKETS.fullmatch(line) else redact_assignment(line),
            )
        elif state == "hosts":
            groups.add(_host(raw, number, group))
        elif state == "vars":
            name, equals, value = line.partition("=")
            if not equals:
                raise MalformedError(number, f"name=value in [{group}:vars]", redact_assignment(line))
            groups.group_variables.setdefault(group, {})[name.strip()] = value.strip()
        else:
            child = _GROUP_NAME.fullmatch(line)
            if child is None:
                raise MalformedError(number, f"the name of a group in [{group}:children]", redact_host_line(line))
            child_lines.setdefault(child[1], number)
            groups.children.setdefault(group, []).append(child[1])
    for name, number in {**vars_lines, **child_lines}.items():
        if name not in declared:
            raise MalformedError(
                number, "a group that is declared in this file", f"{name}, which is not", quotes_only_name=True
            )
    return groups


def _host(raw: str, number: int, group: str) -> Entry:
    try:
        words = shlex.split(raw, comments=True)
    except ValueError as error:
        raise MalformedError(number, "a host and its variables", f"{redact_host_line(raw.strip())} ({error})") from None
    first = _FIRST_WORD.match(raw)
    if first is None or not words or words[0] != first[1]:
        raise MalformedError(number, "a host name without quotes", redact_host_line(raw.strip()))
    try:
        hosts = expand(words[0])
    except PatternError as error:
        raise MalformedError(number, "a host name or a range", redact_log(str(error)), quotes_only_name=True) from None
    variables = []
    for word in words[1:]:
        name, equals, value = word.partition("=")
        if not equals:
            raise MalformedError(number, "name=value after a host name", redact_host_line(raw.strip()))
        variables.append((name, value))
    return Entry(group, words[0], hosts, tuple(variables), number, 1, first.start(1), first.end(1))
