"""Helpers for the text of problems and evidence."""

from requorum.common.decisions import Decisions

RERUN = "Then rerun."
_PROGRAMS = ("etcd", "etcdctl", "systemd", "ssh", "sudo")


class Lasting(str):
    """A manual task whose step cannot tell whether it is done. Every later run of the recovery then lists it."""


class AfterLoss(Lasting):
    """A lasting task that applies only if writes are lost."""


class WithoutBump(Lasting):
    """A lasting task that applies only if revisions were used again, and no bump has followed."""


class WorkLeft(str):
    """A remark in a run's answer that leaves the operator something to do, although etcd is healthy."""


class Routine(str):
    """Evidence, or an item of the confirmation, that only supports what the members table, the plan or the cause shows.

    Only -v shows it. Any other line is shown, so a warning needs no mark.
    """


class Detailed(str):
    """Advice of which the screen shows only `brief`. -v, the report and the entry of `code` have the rest."""

    brief: str
    code: str


class LogAdvice(str):
    """Advice to read etcd's service log. A step that fails with it also quotes that log."""


def lines(*parts: str) -> str:
    """Return the parts that are not empty, one per line."""
    return "\n".join(filter(None, parts))


def command(text: str) -> str:
    """Return a shell command as an indented line."""
    return f"  {text}"


def as_sentence(text: str) -> str:
    """Return a phrase, such as the text of an error, with a capital letter and a full stop.

    A host name, path or program name at its start stays as it is.
    """
    if not text:
        return ""
    first = text.split(" ", 1)[0]
    if first.isalpha() and first not in _PROGRAMS:
        text = text[0].upper() + text[1:]
    return text if text.endswith((".", "?")) or "\n" in text else f"{text}."


def rerun_with(decisions: Decisions) -> str:
    """Return the clause that asks for flags. Give the same `decisions` to the Problem, for the refusal's command."""
    return f"rerun with `{decisions}`"


def set_lost(host: str) -> str:
    """Return the clause that tells the operator how to declare a host lost."""
    return rerun_with(Decisions(lost=(host,)))
