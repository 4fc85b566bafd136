"""What all changes share: check, act, and wait until the change is in effect."""

import time
from dataclasses import dataclass
from pathlib import Path

import pytest

from requorum.hosts.changes.base import ScriptChange
from requorum.hosts.changes.files import WriteFile
from requorum.hosts.changes.service import StopEtcd
from requorum.hosts.facts.host import HostFacts
from requorum.run.change import ChangeFailedError
from tests.unit.builders import name
from tests.unit.local_shell import LocalShell, Said


@dataclass(frozen=True)
class Touch(ScriptChange):
    """A change that creates a file."""

    path: str
    doing: str = "touch $path"
    timeout: float = 30

    def describe(self) -> str:
        return f"touch {self.path}"

    def test(self) -> str:
        return f"[ -e {self.path} ]"

    def act(self) -> str:
        return f"path={self.path}; {self.doing}"

    @property
    def seconds(self) -> float:
        return self.timeout

    def after(self, facts: HostFacts) -> HostFacts:
        return facts


def test_a_change_is_applied_only_once(tmp_path: Path) -> None:
    shell, change = LocalShell(), Touch(name(0), str(tmp_path / "file"))
    assert change.do(shell) is True
    assert change.do(shell) is False
    assert len(shell.asked) == 2  # one round trip each


def test_a_delayed_effect_is_waited_for(tmp_path: Path) -> None:
    assert Touch(name(0), str(tmp_path / "file"), "( sleep 0.3; touch $path ) >/dev/null 2>&1 &").do(LocalShell())


def test_a_change_without_effect_fails_at_its_deadline(tmp_path: Path) -> None:
    started = time.monotonic()
    with pytest.raises(ChangeFailedError, match="did not take effect"):
        Touch(name(0), str(tmp_path / "file"), "true", timeout=1).do(LocalShell())
    assert 0.5 < time.monotonic() - started < 10


def test_an_action_that_failed_is_not_waited_for(tmp_path: Path) -> None:
    started = time.monotonic()
    with pytest.raises(ChangeFailedError, match=r"(?s)exit 1: .*no such thing.*exit code was 7"):
        Touch(name(0), str(tmp_path / "file"), "echo no such thing >&2; return 7").do(LocalShell())
    assert time.monotonic() - started < 10


def test_a_failed_action_counts_as_done_if_the_change_is_in_effect(tmp_path: Path) -> None:
    """Only the resulting state matters, whatever brought it about."""
    assert Touch(name(0), str(tmp_path / "file"), "touch $path; return 7").do(LocalShell()) is True


class FixedResponse(LocalShell):
    """A host that gives the same response to every script."""

    result = Said(0, "", "")

    def run(self, script: str, *, seconds: float, change: bool = False) -> Said:
        return self.result


@pytest.mark.parametrize("stdout", ["", "something else\n", "requorum: done, said a banner\n"])
def test_unexpected_output_is_a_failure(stdout: str) -> None:
    shell = FixedResponse()
    shell.result = Said(0, stdout, "")
    with pytest.raises(ChangeFailedError):
        Touch(name(0), "/x").do(shell)


def test_identity_depends_only_on_type_and_fields() -> None:
    one = WriteFile(name(0), "/a", "x")
    assert one.identity == WriteFile(name(0), "/a", "x").identity
    others = {
        WriteFile(name(1), "/a", "x"),
        WriteFile(name(0), "/b", "x"),
        WriteFile(name(0), "/a", "y"),
        StopEtcd(name(0)),
    }
    assert one.identity not in {other.identity for other in others}
