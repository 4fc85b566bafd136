"""Every run that ends is sealed last of all, and trouble with the seal never changes its exit code."""

import json
import shutil
from pathlib import Path

import pytest

from requorum.audit.integrity.verify import Status, Verification, verify
from requorum.audit.journal.records import Ended
from tests.plugin.command_line import Result
from tests.plugin.small_project import Project
from tests.unit.audit.sealed_runs import allow, make_key

pytestmark = pytest.mark.usefixtures("verbose")

FAILING = """
import requorum.{module} as module
def fail(*arguments, **options):
    raise {error}
module.{name} = fail
"""


def directory_of(project: Project) -> Path:
    (directory,) = project.reports.glob("small/2*")
    return directory


def assert_sealed(project: Project, result: Result, allowed: Path | None = None) -> Verification:
    found = verify(directory_of(project), allowed_signers=allowed)
    assert (found.status, found.findings) == (Status.INTACT, []), result.output
    assert result.output.count(f"seal      {found.digest}\n") == 1
    return found


def break_function(project: Project, module: str, name: str, error: str) -> None:
    with (project.folder / "conftest.py").open("a") as conftest:
        conftest.write(FAILING.format(module=module, name=name, error=error))


@pytest.mark.parametrize(
    ("arguments", "faults", "code"),
    [
        ((), {}, 0),
        (("-n", "2"), {}, 0),
        (("--plan",), {}, 0),
        ((), {"at_30_a": "failed"}, 1),
        (("--no-summary",), {}, 0),
    ],
)
def test_a_run_is_sealed(project: Project, arguments: tuple[str, ...], faults: dict[str, str], code: int) -> None:
    result = project.run(*arguments, **faults)
    result.assert_output(code, "Unsigned. Signing is turned off.")
    assert_sealed(project, result)
    assert "Signing is turned off." in (directory_of(project) / "report.html").read_text()


def test_a_failed_run_is_under_the_seal_of_the_next(project: Project) -> None:
    project.run(at_30_a="failed").assert_output(1)
    project.run().assert_output(0)
    failed, last = sorted(project.reports.glob("small/2*"))
    found = verify(last)
    assert found.status is Status.INTACT
    assert f"earlier-runs/{failed.name}/journal.jsonl" in found.seal.files
    assert json.loads((last / "summary.json").read_text())["earlier_attempts"] == [failed.name]


def test_a_run_is_sealed_even_if_its_earlier_runs_cannot_be_copied(project: Project) -> None:
    break_function(project, "audit.report.enclosure", "enclose_earlier_runs", "OSError('No space left')")
    result = project.run()
    result.assert_output(0, "were not copied into this run's directory: No space left.")
    assert_sealed(project, result)


def test_a_refused_run_is_sealed(project: Project) -> None:
    result = project.start().finish()
    result.assert_output(6)
    assert_sealed(project, result)


@pytest.mark.parametrize(("error", "code"), [("KeyboardInterrupt", 2), ("ZeroDivisionError", 3)])
def test_a_run_that_ends_in_the_survey_is_sealed(project: Project, error: str, code: int) -> None:
    break_function(project, "plugin.controller", "show_state", error)
    result = project.run()
    assert result.exit == project.records(Ended)[-1].exit == code
    assert_sealed(project, result)


def test_a_signed_run_shows_its_key(project: Project, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    key = make_key(tmp_path / "keys/ops")
    monkeypatch.setenv("REQUORUM_SIGNING_KEY", str(key))
    result = project.run(f"--alluredir={tmp_path / 'results'}")
    signer = assert_sealed(project, result, allow(key)).signer
    result.assert_output(0, f"Signed by {signer}.")
    assert signer in (directory_of(project) / "report.html").read_text()
    assert list(tmp_path.glob("results/*-result.json"))


def test_a_key_that_fails_at_the_end_leaves_an_unsigned_seal(
    project: Project, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A wrapper removes the key after the trial signature."""
    key, wrapper = make_key(tmp_path / "keys/ops"), tmp_path / "keys/ssh-keygen"
    wrapper.write_text(f'#!/bin/sh\n[ "$2" = check-novalidate ] && rm {key}\nexec {shutil.which("ssh-keygen")} "$@"\n')
    wrapper.chmod(0o755)
    monkeypatch.setenv("PATH", str(wrapper.parent), prepend=":")
    monkeypatch.setenv("REQUORUM_SIGNING_KEY", str(key))
    result = project.run()
    result.assert_output(0, "Unsigned. Signing with SHA256:")
    assert not assert_sealed(project, result).signer
    assert "failed. ssh-keygen did not sign" in (directory_of(project) / "report.html").read_text()


LATE_RECORD = """
from concurrent.futures import ThreadPoolExecutor
from requorum.audit.journal.records import Noted
from requorum.plugin import evidence

finish, write_seal = evidence.Evidence.finish, evidence.write_seal

def finish_with_late_record(self, ended):
    def write_seal_later(*arguments, **options):
        with ThreadPoolExecutor() as pool:
            pool.submit(self._run.journal.add, Noted("", "", "late"))
        return write_seal(*arguments, **options)

    evidence.write_seal = write_seal_later
    finish(self, ended)

evidence.Evidence.finish = finish_with_late_record
"""


def test_a_thread_that_outlives_its_step_cannot_break_the_seal(project: Project) -> None:
    with (project.folder / "conftest.py").open("a") as conftest:
        conftest.write(LATE_RECORD)
    assert_sealed(project, project.run())


def test_a_full_disk_leaves_the_exit_code(project: Project) -> None:
    break_function(project, "plugin.evidence", "write_seal", "OSError(28, 'No space left on device')")
    project.run().assert_output(0, "This run is NOT sealed", "No space left on device")
    assert verify(directory_of(project)).status is Status.UNSEALED
    assert json.loads((directory_of(project) / "summary.json").read_text())["exit"] == 0


def test_the_page_of_an_installed_allure_is_sealed(
    project: Project, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    fake = tmp_path / "bin/allure"
    fake.parent.mkdir()
    fake.write_text(
        '#!/bin/sh\n[ "$1" = --version ] && exec echo 2.30.0\nmkdir out && echo "<head>" > out/index.html\n'
    )
    fake.chmod(0o755)
    monkeypatch.setenv("PATH", str(fake.parent), prepend=":")
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.delenv("REQUORUM_ALLURE")
    found = assert_sealed(project, project.run())
    assert found.seal
    assert "allure.html" in found.seal.files


def test_a_huge_journal_of_a_killed_run_is_not_read_before_a_recovery(project: Project) -> None:
    killed = project.reports / "small" / "20200101T000000Z"
    killed.mkdir(parents=True)
    with (killed / "journal.jsonl").open("wb") as file:
        file.truncate(100_000_000)
    project.start("--confirm", "small").finish().assert_output(0, "too large to render now")
