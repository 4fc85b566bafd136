"""Spoil one answer of a fake cluster. Every question that Requorum asks passes through here, and gets a name."""

import re
from dataclasses import dataclass
from importlib.resources import files
from pathlib import Path
from typing import Any

import pytest

from requorum.remote import Output, RemoteError
from requorum.remote.result import Result
from requorum.statefulset.access import programs
from requorum.statefulset.access.shell import load_script
from tests.unit.safeguards.fake_hosts import FakeRemote
from tests.unit.safeguards.fake_k3s import FakeServer
from tests.unit.safeguards.fake_statefulset import FakeKubectl, ScriptError


@dataclass(frozen=True)
class Answer:
    exit: int
    stdout: str
    stderr: str = ""


SPOILED = {
    # An I/O error from the data's own disk is a finding, which hazards.py covers. Here, the program cannot run.
    "error": Answer(126, "", "bash: cannot execute: Input/output error\n"),
    "empty": Answer(0, ""),
    "garbage": Answer(0, "Welcome to ACME Corp!\n"),
}

_UNTITLED = {
    "\ndd if=": "read the database",
    " unanswered; fi": "try the peer port",
    "\n{ dial ": "probe the other members",
    "endpoint hashkv": "hash the store",
    "-p FragmentPath": "find the unit",
    '--endpoints="http://$1:1"': "look up a name",
    programs.LIST_MISSING: "look for programs",
}
"""The names of scripts that have no heading, by a part of their text."""
_POD_SCRIPTS = {
    load_script(file.name): file.name
    for file in (files("requorum.statefulset") / "scripts").iterdir()
    if file.name.endswith(".sh")
}


def _name_script(script: str) -> str:
    if script.startswith("#: hash the keys"):  # Requorum falls back to this hash, which the fakes do not have.
        return "hash the store"
    if script.startswith("#: "):
        return script[3:].partition("\n")[0]
    if script in _POD_SCRIPTS:
        return _POD_SCRIPTS[script]
    for part, name in _UNTITLED.items():
        if part in script:
            return name
    return re.sub(r"\d+", "N", script.strip().rpartition("\n")[2])[:60]


class Spoiler:
    """Records the questions to every fake, and replaces each answer to one of them."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.asked: set[tuple[str, str]] = set()
        self._target: tuple[str, str] | None = None
        self._answer = SPOILED["empty"]
        self._monkeypatch = monkeypatch
        self._wrap(FakeRemote, "batch", self._batch_on_host)
        self._wrap(FakeRemote, "run", self._run_on_host)
        self._wrap(FakeRemote, "_send", self._send_from_host)
        self._wrap(FakeServer, "run", self._run_on_host)
        self._wrap(FakeServer, "fetch", self._fetch_from_server)
        self._wrap(FakeKubectl, "_run_script", self._run_in_pod)
        self._wrap(FakeKubectl, "_run_etcdctl", self._ask_in_pod)

    def spoil(self, host: str, question: str, way: str) -> None:
        self._target = (host, question)
        self._answer = SPOILED[way]

    def _wrap(self, fake: type, method: str, wrapper: Any) -> None:
        original = getattr(fake, method)
        self._monkeypatch.setattr(fake, method, lambda *arguments, **options: wrapper(original, *arguments, **options))

    def _is_spoiled(self, host: str, question: str) -> bool:
        self.asked.add((host, question))
        return (host, question) == self._target

    def _batch_on_host(self, original: Any, remote: FakeRemote, commands: Any, **options: Any) -> dict[str, Output]:
        outputs = original(remote, commands, **options)
        answer = self._answer
        for fact, command in commands.items():
            if self._is_spoiled(remote.name, fact):
                outputs[fact] = Output(answer.exit, answer.stdout, answer.stderr, command=command)
        return outputs

    def _run_on_host(self, original: Any, remote: FakeRemote | FakeServer, script: str, **options: Any) -> Result:
        # The fallback goes to every host, and no fake has that hash.
        is_fallback = script.startswith("#: hash the keys") and self._target is not None
        if self._is_spoiled(remote.name, _name_script(script)) or is_fallback:
            return Result(script, self._answer.exit, self._answer.stdout, self._answer.stderr, 1)
        return original(remote, script, **options)

    def _send_from_host(self, original: Any, remote: FakeRemote, script: str) -> bytes:
        if self._is_spoiled(remote.name, _name_script(script)):
            return self._answer_with_file(remote.name)
        return original(remote, script)

    def _fetch_from_server(self, original: Any, server: FakeServer, script: str, to: Path, **options: Any) -> None:
        if self._is_spoiled(server.name, _name_script(script)):
            to.write_bytes(self._answer_with_file(server.name))
        else:
            original(server, script, to, **options)

    def _answer_with_file(self, host: str) -> bytes:
        if self._answer.exit:
            raise RemoteError(host, expected="exit code 0", found=self._answer.stderr, advice="")
        return self._answer.stdout.encode()

    def _run_in_pod(self, original: Any, kubectl: FakeKubectl, name: str, script: str, arguments: Any) -> bytes:
        if self._is_spoiled(name, _name_script(script)):
            return self._answer_in_pod().encode()
        return original(kubectl, name, script, arguments)

    def _ask_in_pod(self, original: Any, kubectl: FakeKubectl, words: list[str], name: str) -> str:
        command = [word for word in words if not word.startswith("-")]
        if self._is_spoiled(name, " ".join(["etcdctl", *command[:2]])):
            return self._answer_in_pod()
        return original(kubectl, words, name)

    def _answer_in_pod(self) -> str:
        if self._answer.exit:
            raise ScriptError(self._answer.stderr)
        return self._answer.stdout
