"""The refusal of `init` that has every question for every host, and one command with which to answer them."""

import shlex
from collections.abc import Mapping
from contextlib import ExitStack, closing

from requorum.cli.init.draft import Draft
from requorum.cli.init.probe import Probe
from requorum.common import invocation
from requorum.common.shell import quote
from requorum.hosts.survey.discovery.discover import Hints
from requorum.hosts.survey.questions import Questions, collect_questions
from requorum.hosts.survey.surveyor import Surveyor
from requorum.inventory import Backup
from requorum.inventory.init_errors import MemberListError
from requorum.inventory.launching import START_COMMAND
from requorum.inventory.model import Launching
from requorum.remote import Remote


def survey_questions(draft: Draft, probes: Mapping[str, Probe]) -> Questions:
    """Return the questions about the hosts to which the login works. Raises RemoteError."""
    remotes = {}
    hints = {}
    with ExitStack() as stack:
        for host in draft.etcd:
            if probes[host.name].error is None:
                remotes[host.name] = stack.enter_context(closing(Remote(probes[host.name].host)))
                hints[host.name] = Hints(draft.unit, launching=draft.launching | host.launching)
        surveyor = Surveyor(remotes, str(Backup().directory), hints=hints)
        return collect_questions(surveyor, surveyor.attempt_each(remotes, surveyor.read_or_unreachable))


def as_refusal(questions: Questions, addresses: Mapping[str, str], *, has_every_host: bool) -> MemberListError:
    """Return the error that ends with the operator's command and the answers. `addresses` is by host."""
    lines = [questions.describe_causes(), questions.advise()]
    if questions.suggested:
        lines += ["Then run:", f"  {_render_command(questions.suggested, addresses, has_every_host)}"]
    return MemberListError(*lines)


def _render_command(suggested: Mapping[str, Launching], addresses: Mapping[str, str], has_every_host: bool) -> str:
    commands = {_render_commands(suggested.get(name, Launching())) for name in addresses}
    shared = commands.pop() if has_every_host and len(commands) == 1 else ""
    typed = invocation.typed()
    arguments = typed[typed.index("init") + 1 :] if "init" in typed else ()
    words = ["init", shared, shlex.join(arguments)]  # The shared options must precede any `--on` that was typed.
    for name, answer in suggested.items():
        options = [] if shared else [_render_commands(answer)]
        for setting, value in answer.settings.items():
            options.append(shlex.join(["--setting", f"{setting}={value}"]))
        if any(options):
            words += ["--on", quote(addresses[name]), *options]
    return invocation.subcommand(" ".join(filter(None, words)))


def _render_commands(answer: Launching) -> str:
    if not answer.start_command:
        return ""
    if answer.start_command == START_COMMAND:  # What replaces the placeholders will need the quotes.
        return f"--start-command '{answer.start_command}' --stop-command '{answer.stop_command}'"
    return shlex.join(["--start-command", answer.start_command, "--stop-command", answer.stop_command])
