"""Say what an unknown command or option may have meant. A guess is only printed, never run."""

import argparse
import difflib
from collections.abc import Collection, Sequence

_DRY_RUN = "To see what a recovery would do, use `requorum plan`."
_DRY_RUN_FLAGS = ("--dry-run", "--dryrun", "--check", "--noop")
_OTHER_NAMES = {
    "restore": "To restore a snapshot, use `requorum recover -i FILE --restore SNAPSHOT`.",
    "undelete": "To find deleted keys and the command that brings them back, use `requorum history`.",
    "snapshot": "To take a snapshot, use `requorum backup`.",
    "status": "Did you mean `requorum check`?",
    "health": "Did you mean `requorum check`?",
    "repair": "Did you mean `requorum recover`?",
    "resume": "To resume a recovery, rerun its `requorum recover` command.",
    "version": "Did you mean `requorum --version`?",
    "dry-run": _DRY_RUN,
}


def suggest_command(word: str, commands: Collection[str]) -> str:
    """Return advice for an unknown command."""
    for meant in difflib.get_close_matches(word.lower(), [*commands, *_OTHER_NAMES], n=1, cutoff=0.75):
        return _OTHER_NAMES.get(meant, f"Did you mean `requorum {meant}`?")
    return f"The commands are {', '.join(commands)}."


def suggest_option(command: str, unknown: Sequence[str], parser: argparse.ArgumentParser) -> str:
    """Return advice for the first unknown option that resembles one of this command's, or ""."""
    known = [flag for action in parser._actions for flag in action.option_strings]
    for word in unknown:
        flag = word.partition("=")[0]
        if flag in _DRY_RUN_FLAGS and command == "recover":
            return _DRY_RUN
        if flag in _DRY_RUN_FLAGS and command in ("plan", "check"):
            return f"`requorum {command}` changes nothing, so leave out {flag}."
        if flag.startswith("--") and flag not in known:
            similar = difflib.get_close_matches(flag, known, n=1, cutoff=0.8)
            similar = similar or [option for option in known if option.startswith(flag)]
            if similar:
                return f"Did you mean {' or '.join(similar)}?"
    return ""
