"""The `requorum` command: what it passes to pytest, its own errors, its help and its completion."""

import os
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from requorum import __version__, cli
from requorum.cli import get
from requorum.cli.commands import COMMANDS, build_parser
from requorum.common import bundle, invocation
from requorum.common.options import DECISIONS
from requorum.common.request import Request

pytestmark = pytest.mark.bare

USAGE = 4


@pytest.fixture
def passed(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The arguments that a fake of `pytest.main` received. It exits with 6."""
    received: list[str] = []
    monkeypatch.setattr(os, "environ", dict(os.environ))
    monkeypatch.setattr(pytest, "main", lambda arguments, plugins: received.extend(arguments) or 6)
    return received


@pytest.mark.parametrize(
    ("line", "directory", "options"),
    [
        ("check -i a -i b -n 3", "checks", "--inventory=a --inventory=b --numprocesses=3"),
        ("check -i a b --forks 2", "checks", "--inventory=a --inventory=b --forks=2"),
        ("check -i a -- -k certificate", "checks", "--inventory=a -k certificate"),
        ("plan --inventory a -vv --reports r", "runbook", "--plan --inventory=a --reports=r -v -v"),
        ("recover -i a --preconditions", "runbook", "--inventory=a --preconditions"),
        ("recover -i a --ask-pass --ask-become-pass", "runbook", "--inventory=a --ask-pass --ask-become-pass"),
        ("recover -i a --confirm= --break-lock=", "runbook", "--inventory=a --confirm= --break-lock="),
        ("abort -i a --confirm p --break-lock r", "runbook", "--abort --inventory=a --confirm=p --break-lock=r"),
    ],
)
def test_a_command_is_a_call_of_pytest(passed: list[str], line: str, directory: str, options: str) -> None:
    assert cli.main(line.split()) == 6
    assert passed[0] == str(bundle.ROOT / directory)
    assert passed[passed.index("allure_pytest") + 1 :] == options.split()
    assert not invocation.is_command()


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("check", "requorum init"),
        ("check prod.yaml", "unrecognized arguments: prod.yaml"),
        ("check -i", "expected at least one argument"),
        ("plan -i a b", "unrecognized arguments: b"),
        ("check -i a -k certificate", "Options for pytest go after `--`"),
        ("check -i a -n x", "expected a number of workers"),
        ("check -i a --keep 0", "expected a number of checks"),
        ("check -i a --prometheus .", "expected a regular file"),
        ("recover -i a --keep 1", "unrecognized arguments: --keep"),
        ("explain alarm-nospce", "Did you mean alarm-nospace"),
        ("explain zzz", "`requorum explain` lists all codes"),
        ("-i a check", "The command comes before -i"),
        ("recovr -i a", "invalid choice"),
        ("recovr -i a", "Did you mean `requorum recover`?"),
        ("restore a.db", "`requorum recover -i FILE --restore SNAPSHOT`"),
        ("zzz", "The commands are init, plan"),
        ("get a.db / --prefx", "Did you mean --prefix?"),
        ("get a.db / --prefix=maybe", "'maybe'"),
        ("recover -i a --dry-run", "use `requorum plan`"),
        ("plan -i a --dry-run=client", "leave out --dry-run"),
        ("recover -i a --surv b", "Did you mean --survivor?"),
        ("plan -i a --confirm prod", "unrecognized arguments: --confirm"),
        ("recover -i a --precond", "unrecognized arguments: --precond"),
        ("recover -i a --plan", "Use `requorum plan`"),
        ("recover -i a -- --abort", "Use `requorum abort`"),
        ("completion bash -- -v", "unrecognized arguments: -v"),
    ],
)
def test_a_wrong_command_line_runs_nothing(
    passed: list[str], capsys: pytest.CaptureFixture[str], line: str, message: str
) -> None:
    with pytest.raises(SystemExit) as raised:
        cli.main(line.split())
    assert (raised.value.code, passed) == (USAGE, [])
    assert message in capsys.readouterr().err


@pytest.mark.parametrize(
    ("line", "key", "is_prefix"),
    [("k --prefix=true", "k", True), ("k --prefix --prefix=false", "k", False), ("-- --hex=1", "--hex=1", False)],
)
def test_get_accepts_values_for_switches(monkeypatch: pytest.MonkeyPatch, line: str, key: str, is_prefix: bool) -> None:
    received = []
    monkeypatch.setattr(get, "run", lambda args: received.append((args.key, args.prefix)) or 0)
    assert cli.main(["get", "a.db", *line.split()]) == 0
    assert received == [(key, is_prefix)]


@pytest.mark.parametrize("module", ["requorum.common.request", "requorum.cli.verify"])
def test_ctrl_c_during_an_import_prints_no_traceback(module: str) -> None:
    script = f"""
import runpy, signal, sys
signal.signal(signal.SIGINT, signal.default_int_handler)
class Interrupter:
    def find_spec(self, name, *_):
        if name == {module!r}:
            signal.raise_signal(signal.SIGINT)
sys.meta_path.insert(0, Interrupter())
runpy.run_module("requorum", run_name="__main__")
"""
    done = subprocess.run([sys.executable, "-c", script], cwd=bundle.ROOT, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (2, "\nInterrupted.\n")


def test_no_arguments_show_the_help(capsys: pytest.CaptureFixture[str]) -> None:
    assert cli.main([]) == USAGE
    assert "requorum recover -i prod.yaml" in capsys.readouterr().err


def test_help_is_accepted_as_a_command(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit, match="0"):
        cli.main(["help", "abort"])
    assert capsys.readouterr().out.startswith("usage: requorum abort")


@pytest.mark.parametrize("name", COMMANDS)
def test_each_help_is_short_and_its_examples_parse(capsys: pytest.CaptureFixture[str], name: str) -> None:
    with pytest.raises(SystemExit, match="0"):
        cli.main([name, "--help"])
    lines = capsys.readouterr().out.splitlines()
    assert len(lines) <= {"plan": 51, "recover": 56}.get(name, 42)  # These two list every decision.
    examples = [line for line in lines if line.startswith(f"  requorum {name} ")]
    assert examples
    for example in examples:
        build_parser().parse_args(shlex.split(example.partition(" -- ")[0].partition(" > ")[0], comments=True)[1:])


def test_the_help_of_recover_has_the_exit_codes_and_every_decision(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit, match="0"):
        cli.main(["recover", "--help"])
    text = capsys.readouterr().out
    assert "6 refused" in text
    for flag in ("--break-lock", "--fence", "--accept-failover", "--accept-no-auth", "--accept-difference"):
        assert flag in text
    assert "commands.md" in text


@pytest.mark.parametrize(("name", "is_listed"), [("check", False), ("plan", True), ("recover", True)])
def test_only_plan_and_recover_list_the_options_for_changes(
    capsys: pytest.CaptureFixture[str], name: str, is_listed: bool
) -> None:
    with pytest.raises(SystemExit, match="0"):
        cli.main([name, "--help"])
    words = capsys.readouterr().out.split()
    for flag in ("--allow-untested-version", *(option.flag for option in DECISIONS)):
        assert (flag in words) is is_listed, flag


def test_the_version_needs_no_slow_import() -> None:
    words = [sys.executable, "-X", "importtime", "-m", "requorum", "--version"]
    done = subprocess.run(words, cwd=bundle.ROOT, capture_output=True, text=True, check=True)
    assert done.stdout == f"requorum {__version__}\n"
    imported = {line.rpartition("|")[2].strip() for line in done.stderr.splitlines()}
    assert "requorum.cli" in imported
    assert not imported & {"pytest", "paramiko", "yaml", "shtab", "cryptography"}


@pytest.mark.parametrize(
    ("typed", "offered"),
    [
        ("rec", "recover"),
        ("recover --pre", "--preconditions"),
        ("check -i pr", "prod.yaml"),
        ("explain alarm-n", "alarm-nospace"),
    ],
)
def test_bash_completes(capsys: pytest.CaptureFixture[str], tmp_path: Path, typed: str, offered: str) -> None:
    assert cli.main(["completion", "bash"]) == 0
    (tmp_path / "prod.yaml").touch()
    script = f"""{capsys.readouterr().out}
COMP_WORDS=(requorum {typed}) COMP_CWORD={len(typed.split())} COMP_LINE='requorum {typed}'
COMP_POINT=${{#COMP_LINE}}
_shtab_requorum
echo "${{COMPREPLY[@]}}"
"""
    done = subprocess.run(["bash", "-c", script], cwd=tmp_path, capture_output=True, text=True, check=True)
    assert done.stdout.split() == [offered]


@pytest.mark.parametrize("shell", ["zsh", "fish"])
def test_other_shells_get_a_script(capsys: pytest.CaptureFixture[str], shell: str) -> None:
    assert cli.main(["completion", shell]) == 0
    assert "break-lock" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("typed", "recovery"),
    [
        ("requorum plan -i plan -v", "requorum recover -i plan -v"),
        ("requorum recover --preconditions -i a", "requorum recover -i a"),
        ("python -m requorum abort -i a", "python -m requorum recover -i a"),
        ("/usr/bin/pytest runbook/ --abort --inventory a", "pytest runbook/ --inventory a"),
    ],
)
def test_the_recovery_keeps_the_form_and_the_options(typed: str, recovery: str) -> None:
    assert invocation.as_recovery(typed.split()) == recovery


def test_advice_has_the_form_that_was_typed() -> None:
    with invocation.remembering(Request(inventory="my site.yaml", ask_pass=True)):
        assert invocation.command("abort") == "pytest runbook/ --abort --inventory 'my site.yaml' --ask-pass"
        assert invocation.name("abort") == "--abort"
    with invocation.remembering(Request(inventory="my site.yaml", ask_pass=True, typed=("requorum", "check"))):
        assert invocation.command("abort") == "requorum abort -i 'my site.yaml' --ask-pass"
        assert invocation.name("abort") == "`requorum abort`"


def test_a_closed_pipe_does_not_change_the_result(tmp_path: Path) -> None:
    (tmp_path / "member/snap").mkdir(parents=True)
    (tmp_path / "member/snap/db").write_bytes(bytes(32768))
    reader, writer = os.pipe()
    os.close(reader)
    with open(writer, "wb") as pipe:
        command = [sys.executable, "-m", "requorum", "inspect", tmp_path]
        done = subprocess.run(command, stdout=pipe, stderr=subprocess.PIPE, check=False)
    assert (done.returncode, done.stderr) == (1, b"")


@pytest.mark.parametrize("options", [[], ["--to", "s3:/bucket/x"], ["--to", "nas:etcd"]])
def test_no_backup_goes_to_a_directory_that_looks_remote(tmp_path: Path, options: list[str]) -> None:
    inventory = "cluster: p\nstatefulset: {context: c, namespace: a, name: b}\nbackup: {to: 'backup@nas:/srv/etcd'}\n"
    (tmp_path / "p.yaml").write_text(inventory)
    command = [sys.executable, "-m", "requorum", "backup", "-i", "p.yaml", *options]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert (done.returncode, "s3://BUCKET/PREFIX" in done.stderr) == (4, True)
    assert [path.name for path in tmp_path.iterdir()] == ["p.yaml"]


@pytest.mark.parametrize("cluster", ["statefulset: {context: c, namespace: a, name: b}", "etcd: {hosts: [a.invalid]}"])
@pytest.mark.parametrize(
    ("section", "options", "is_taken"),
    [
        ("{to: 's3://ops/etcd'}", [], False),
        ("{}", ["--to", "s3://ops/etcd"], False),
        ("{to: 's3://ops/etcd', encrypt_to: []}", [], False),
        ("{to: 's3://ops/etcd', encrypt_to: none}", [], True),
        ("{encrypt_to: none}", ["--to", "s3://ops/etcd"], True),
        ("{to: 's3://ops/etcd', encrypt_to: [age1example]}", [], True),
        ("{to: 's3://ops/etcd'}", ["--encrypt-to", "age1example"], True),
        ("{to: 's3://ops/etcd'}", ["--to", "here"], True),
    ],
)
def test_an_upload_needs_recipients_or_the_choice_of_none(
    tmp_path: Path, monkeypatch, capsys, cluster: str, section: str, options: list[str], is_taken: bool
) -> None:
    monkeypatch.setattr("requorum.cli.backup._back_up", lambda *arguments: 0)
    monkeypatch.setattr("requorum.cli.cluster.prepare_logins", lambda hosts: None)
    (tmp_path / "p.yaml").write_text(f"cluster: p\n{cluster}\nbackup: {section}\n")
    assert cli.main(["backup", "-i", str(tmp_path / "p.yaml"), *options]) == (0 if is_taken else 4)
    lines = [line.strip() for line in capsys.readouterr().err.splitlines()]
    assert ("encrypt_to: none" in lines) == ("encrypt_to: [age1...]" in lines) == (not is_taken)
