"""Invalid command lines and inventories: each error names the field or option and the fix, without a traceback.

tests/unit/inventory checks every inventory error in detail. Here they are tested as an operator sees them. Only a run
that contacts a host may leave a run directory.
"""

import os
from pathlib import Path

import pytest

from tests.plugin.command_line import CHECKS, ROOT, RUNBOOK, environment, real, run

USAGE, REFUSED = 4, 6
GOOD = "cluster: prod\nssh: {port: 1}\netcd: {hosts: {a.example.com: {address: 127.0.0.1}}}\n"


@pytest.fixture
def good(tmp_path: Path) -> str:
    """The option for a valid inventory whose host has no sshd."""
    file = tmp_path / "prod.yaml"
    file.write_text(GOOD)
    return f"--inventory={file}"


@pytest.fixture
def reports(tmp_path: Path) -> Path:
    return tmp_path / "reports"


def inventory_text(*hosts: str, more: str = "") -> str:
    """Return an inventory's text, given the text of each host."""
    return f"cluster: prod\netcd:\n  hosts:\n    {{{', '.join(hosts)}}}\n{more}"


A, B = "a: {address: 127.0.0.1}", "b: {address: 127.0.0.2}"

INVENTORIES = [
    ("empty", b"", ["expected an inventory, found an empty file", "inventories/external.yaml"]),
    ("comment only", b"# nothing yet\n", ["found no content"]),
    ("binary", b"cluster: prod\n\x00\x01\x02", ["found binary data", "if this is the right file"]),
    ("not utf-8", b"cluster: pr\xf6d\n", [":1: ", "a byte that is not UTF-8", "save the file as UTF-8"]),
    ("tab", b"cluster: prod\netcd:\n\thosts: {}\n", [":3: ", "found a tab", "replace tabs with spaces"]),
    ("no yaml", b"cluster: [prod\n", [":1: ", "a syntax error", "close the `[` in column 10"]),
    ("list", b"- prod\n", ["found a list"]),
    ("no cluster", b"etcd: {hosts: {a: {address: 127.0.0.1}}}\n", ["cluster"]),
    ("no hosts", b"cluster: prod\netcd: {hosts: {}}\n", ["etcd.hosts"]),
    ("hosts a nested list", b"cluster: prod\netcd: {hosts: [[a, b]]}\n", ["etcd.hosts", "found a list"]),
    ("too many hosts", b"cluster: prod\netcd: {hosts: ['e[0:1000]']}\n", ["at most 1,000 hosts"]),
    ("password", inventory_text(A, more="ssh: {password: x}\n").encode(), ["ssh.password", "--ask-pass"]),
    (
        "port text",
        inventory_text(A, more="ssh: {port: ssh}\n").encode(),
        ["ssh.port", "a port from 1 to 65535", "such as 22"],
    ),
    ("port too high", inventory_text(A, more="ssh: {port: 70000}\n").encode(), ["ssh.port", "the number 70000"]),
    ("lost text", inventory_text("a: {lost: maybe}", B).encode(), ["etcd.hosts[a].lost", "expected true or false"]),
    ("unknown field", inventory_text(A, more="confrim: false\n").encode(), ["confrim", "did you mean 'confirm'?"]),
    ("host twice", inventory_text(A, A).encode(), ["etcd.hosts[a]", "a second time", "keep one of them"]),
    ("field twice", inventory_text(A, more="cluster: other\n").encode(), ["cluster", "a second time"]),
    ("address twice", inventory_text(A, "b: {address: 127.0.0.1}").encode(), ["etcd.hosts[b]", "127.0.0.1"]),
    ("rejoin unknown", inventory_text(A, B, more="  rejoin: [c]\n").encode(), ["etcd.rejoin", "'c'"]),
    ("survivor lost", inventory_text("a: {lost: true}", B, more="  survivor: a\n").encode(), ["etcd.survivor", "lost"]),
    ("survivor unknown", inventory_text(A, B, more="  survivor: c\n").encode(), ["etcd.survivor", "'c'"]),
    ("all lost", inventory_text("a: {lost: true}", "b: {lost: true}").encode(), ["lost"]),
    (
        "key not there",
        inventory_text(A, more="ssh: {identity_file: /nowhere/id}\n").encode(),
        ["ssh.identity_file", "/nowhere/id"],
    ),
    (
        "key a folder",
        inventory_text(A, more="ssh: {identity_file: /etc}\n").encode(),
        ["ssh.identity_file", "regular file"],
    ),
    (
        "known hosts not there",
        inventory_text(A, more="ssh: {known_hosts: /nowhere}\n").encode(),
        ["ssh.known_hosts", "/nowhere"],
    ),
    ("one machine twice", inventory_text("a: {address: 127.0.0.1}", "localhost: {}").encode(), ["different machine"]),
    ("python object", b"!!python/object:os.system {}\n", ["the tag", "only plain YAML"]),
    ("backup in root", inventory_text(A, more="backup: {directory: /}\n").encode(), ["backup.directory"]),
]


@pytest.mark.parametrize(("text", "parts"), [case[1:] for case in INVENTORIES], ids=[case[0] for case in INVENTORIES])
def test_an_invalid_inventory_is_reported_with_line_and_field(tmp_path: Path, text: bytes, parts: list[str]) -> None:
    file = tmp_path / "bad.yaml"
    file.write_bytes(text)
    result = run(RUNBOOK, f"--inventory={file}", f"--reports={tmp_path / 'reports'}")
    result.assert_output(USAGE, "The inventory is invalid. Nothing was changed.", f"{file}:", "; fix: ", *parts)
    assert not (tmp_path / "reports").exists()


SUBSET = ["A recovery must run every step, in order", "--preconditions"]
NOTHING = ["No step would run, yet all would count as passed", "--collect-only"]
HOSTS = ["The inventory lists the hosts"]
LOCAL = ["Workers must run on the control node", "-n NUMBER"]
COMMAND_LINES: list[tuple[str, list[str]]] = [
    ("-k fence", ["-k is refused", *SUBSET]),
    ("-m slow", ["-m is refused", *SUBSET]),
    ("--deselect=runbook/test_3_remove_members.py", ["--deselect is refused", *SUBSET]),
    ("--ignore=runbook/test_3_remove_members.py", ["--ignore is refused", *SUBSET]),
    ("--ignore-glob=*3*", ["--ignore-glob is refused", *SUBSET]),
    ("--lf", ["--lf is refused", *SUBSET]),
    ("--ff", ["--ff is refused", *SUBSET]),
    ("--nf", ["--nf is refused", *SUBSET]),
    ("--sw", ["--sw is refused", *SUBSET]),
    ("--sw-skip", ["--sw-skip is refused", *SUBSET]),
    ("--sw-reset", ["--sw-reset is refused", *SUBSET]),
    ("--setup-only", ["--setup-only is refused", *NOTHING]),
    ("--setup-plan", ["--setup-plan is refused", *NOTHING]),
    ("--plan --setup-only", ["--setup-only is refused", *NOTHING]),
    ("--preconditions --setup-plan", ["--setup-plan is refused", *NOTHING]),
    ("--cache-show", ["--cache-show is refused", "no pytest cache to show"]),
    ("--cache-show=*", ["--cache-show is refused", "no pytest cache to show"]),
    ("--plan --cache-show", ["--cache-show is refused", "no pytest cache to show"]),
    ("--max-warnings=9", ["--max-warnings is refused", "6"]),
    ("--continue-on-collection-errors", ["--continue-on-collection-errors is refused", *SUBSET]),
    ("--doctest-glob=*.py", ["--doctest-glob is refused", *SUBSET]),
    ("--inversion=x", ["--inversion is refused", *SUBSET]),
    ("--junitxml=/proc/none/x.xml", ["`--junit-xml /proc/none/x.xml` cannot be written", "Choose another file"]),
    ("--log-file=/proc/none/x", ["`--log-file /proc/none/x` cannot be written", "Choose another file"]),
    ("--break-lock=", ["--break-lock needs the name of a run", "--plan"]),
    ("--collect-only --break-lock=r1", ["--break-lock cannot be used with --collect-only, which takes no locks"]),
    ("--setup-show", ["--setup-show is refused", *SUBSET]),
    ("--pdb", ["--pdb is refused", *SUBSET]),
    ("--trace", ["--trace is refused", *SUBSET]),
    ("--keep-duplicates", ["--keep-duplicates is refused", *SUBSET]),
    ("--doctest-modules", ["--doctest-modules is refused", *SUBSET]),
    ("--allure-features=x", ["--allure-features is refused", *SUBSET]),
    ("--allure-ids=x", ["--allure-ids is refused", *SUBSET]),
    ("--hosts=local://", ["--hosts is refused", *HOSTS]),
    ("--connection=ssh", ["--connection is refused", *HOSTS]),
    ("--sudo", ["--sudo is refused", *HOSTS]),
    ("--sudo-user=root", ["--sudo-user is refused", *HOSTS]),
    ("--ansible-inventory=/etc/hosts", ["--ansible-inventory is refused", *HOSTS]),
    ("--force-ansible", ["--force-ansible is refused", *HOSTS]),
    ("--ssh-config=/x", ["--ssh-config is refused", *HOSTS]),
    ("--ssh-identity-file=/x", ["--ssh-identity-file is refused", *HOSTS]),
    ("--nagios", ["--nagios is refused", *HOSTS]),
    ("--confirm=other", ["--confirm other", "cluster, prod", "Nothing was changed"]),
    ("--plan --preconditions", ["cannot be combined", "Give only one of them"]),
    ("--restore=s3://id:password@bucket/x", ["not of the form s3://BUCKET/PREFIX"]),
    ("--identity=AGE-SECRET-KEY-1QQQ", ["needs the path of a file"]),
    ("--restore=", ["--restore is empty", "HOST:PATH"]),
    ("--to-revision=0", ["--to-revision needs a revision", "Nothing was changed"]),
    ("--to-revision=yesterday", ["--to-revision needs a revision", "yesterday"]),
    ("--undelete= --from-revision=1", ["--undelete is empty", "Nothing was changed"]),
    ("--undelete=/a", ["needs `--from-revision N`"]),
    ("--undelete=/a --from-revision=0", ["positive whole number"]),
    ("--undelete=/a --from-revision=1 --to-revision=1", ["--to-revision cannot be combined"]),
    ("--from-revision=1", ["need `--undelete PREFIX`"]),
    ("--reason=", ["--reason is empty"]),
    ("--plan --plan-file=x", ["--plan-file cannot be used with --plan", "only to a recovery"]),
    ("--abort --plan-file=x", ["--plan-file cannot be used with --abort"]),
    ("--pastebin=all", ["--pastebin is refused", "publish"]),
    ("--looponfail", ["--looponfail is refused"]),
    ("--plan --looponfail", ["--looponfail is refused"]),
    ("--dist=load --tx=ssh=elsewhere", ["`--tx ssh=elsewhere` is refused", *LOCAL]),
    ("--dist=load --tx=popen//python=python2", ["is refused", *LOCAL]),
    ("-n2 --px=ssh=elsewhere", ["--px and --rsyncdir are refused", *LOCAL]),
    ("-n x", ["-n"]),
    ("-n -1", ["-n -1 is not a valid number of workers", "omit it"]),
    ("-p no:terminal", ["`-p no:terminal` is refused", "Requorum needs that plugin"]),
    ("-p no:terminalreporter", ["`-p no:terminalreporter` is refused", "Requorum needs that plugin"]),
    ("-p no:capture", ["`-p no:capture` is refused", "Requorum needs that plugin"]),
    ("-p no:capturemanager", ["`-p no:capturemanager` is refused", "Requorum needs that plugin"]),
    ("-p no:funcmanage", ["`-p no:funcmanage` is refused", "Requorum needs that plugin"]),
    ("-p no:assertion", ["`-p no:assertion` is refused", "Requorum needs that plugin"]),
    ("-p no:requorum-steps", ["`-p no:requorum-steps` is refused"]),
    ("-p no:requorum-barriers", ["`-p no:requorum-barriers` is refused"]),
    ("-p no:requorum.plugin.hooks", ["unrecognized arguments: --inventory"]),
    ("--noconftest", ["unrecognized arguments: --inventory"]),
    (
        "-o python_functions=test_verdict",
        ["A recovery must run every step", "would be left out", "Nothing was changed"],
    ),
    ("-o python_files=test_1*", ["A recovery must run every step", "would be left out", "Nothing was changed"]),
    ("--assert=plain", ["--assert=plain", "every precondition could pass"]),
    ("--conf prod", ["unrecognized arguments: --conf"]),  # no abbreviations: --conf could be --confcutdir
    ("--precond", ["unrecognized arguments: --precond"]),
]


@pytest.mark.parametrize(("arguments", "parts"), COMMAND_LINES, ids=[arguments for arguments, _ in COMMAND_LINES])
def test_a_bad_option_is_refused_with_the_reason(good: str, reports: Path, arguments: str, parts: list[str]) -> None:
    run(RUNBOOK, good, f"--reports={reports}", *arguments.split()).assert_output(USAGE, *parts)


@pytest.mark.parametrize(
    ("paths", "parts"),
    [
        (["runbook/test_1_survey.py"], ["is only part of the runbook", "Use `pytest runbook/`"]),
        (["runbook/test_1_survey.py::test_verdict"], ["is only part of the runbook"]),
        (["runbook/no_such_file.py"], ["is only part of the runbook"]),
        (["runbook/", "tests/"], ["runbook/ and checks/ must each be run alone"]),
        (["runbook/", "checks/"], ["runbook/ and checks/ must each be run alone"]),
        (
            ["runbook/", "/tmp"],
            ["runbook/ and checks/ must each be run alone. /tmp is in neither", "--inventory before it"],
        ),
        ([], ["--inventory was given, but no path says what to run", "pytest runbook/"]),
    ],
    ids=lambda value: " ".join(value) if isinstance(value, list) else None,
)
def test_bad_paths_are_refused(good: str, reports: Path, paths: list[str], parts: list[str]) -> None:
    run(*paths, good, f"--reports={reports}").assert_output(USAGE, *parts)
    assert not reports.exists()


def test_no_inventory_says_how_to_get_one() -> None:
    real("runbook/").assert_output(USAGE, "No inventory was given", "--inventory FILE", "inventories/external.yaml")


def test_two_inventories_are_refused(good: str) -> None:
    run(RUNBOOK, good, good).assert_output(USAGE, "--inventory was given more than once")


def test_a_missing_inventory_suggests_a_similar_file(tmp_path: Path, good: str) -> None:
    result = run(RUNBOOK, f"--inventory={tmp_path / 'prd.yaml'}")
    result.assert_output(USAGE, f"did you mean {tmp_path / 'prod.yaml'}?")


@pytest.mark.parametrize("value", ["", "."], ids=["empty", "folder"])
def test_the_inventory_must_be_a_file(value: str) -> None:
    run(RUNBOOK, f"--inventory={value}").assert_output(USAGE, "expected a file, found a directory")


@pytest.mark.parametrize(
    "arguments",
    [
        "--plan",
        "--preconditions",
        "--abort",
        "--confirm=prod",
        "--confirm=",
        "--break-lock=r",
        "--break-lock=",
        "--restore=s",
    ],
)
def test_checks_have_no_modes(good: str, arguments: str) -> None:
    run(CHECKS, good, arguments).assert_output(USAGE, "applies only to runbook/. checks/ never changes anything")


@pytest.mark.parametrize("arguments", ["--cache-show", "--setup-plan", "--setup-only"])
def test_checks_that_would_not_run_do_not_pass(good: str, arguments: str) -> None:
    run(CHECKS, good, arguments).assert_output(USAGE, f"{arguments} is refused")


@pytest.mark.parametrize("name", ["terminalreporter", "capturemanager"])
def test_checks_of_several_clusters_need_the_same_plugins(good: str, name: str) -> None:
    run(CHECKS, good, good, "-p", f"no:{name}").assert_output(USAGE, f"`-p no:{name}` is refused")


@pytest.mark.parametrize(
    ("path", "arguments", "shown"),
    [
        (RUNBOOK, "-k verdict -q", "test_verdict[bastion]"),
        (RUNBOOK, "--abort -k can_roll_back", "90 Check that a rollback is possible control node"),
        (f"{RUNBOOK}/test_1_survey.py", "-v", "10 Check the verdict control node"),
    ],
    ids=["-k", "--abort -k", "a file"],
)
def test_collect_only_may_list_a_subset(good: str, reports: Path, path: str, arguments: str, shown: str) -> None:
    """--collect-only runs nothing, so it cannot run half a recovery."""
    result = run(path, good, f"--reports={reports}", "--collect-only", *arguments.split())
    result.assert_output(0, shown)
    assert not reports.exists()


def test_an_unreadable_inventory_is_reported(tmp_path: Path) -> None:
    file = tmp_path / "prod.yaml"
    file.write_text(GOOD)
    file.chmod(0)
    if os.access(file, os.R_OK):
        pytest.skip(
            "root may read every file, unless `setpriv --bounding-set -dac_override,-dac_read_search` runs pytest"
        )
    run(RUNBOOK, f"--inventory={file}").assert_output(USAGE, "permission denied", "change its permissions")


@pytest.mark.parametrize("args", [(), ("-s",), ("--capture=no", "-q"), ("-x",), ("-v", "--tb=no")], ids=" ".join)
def test_a_closed_ssh_port_makes_the_verdict_unproven(good: str, reports: Path, args: tuple[str, ...]) -> None:
    """This is not a usage error. Harmless pytest options do not change the result."""
    result = run(RUNBOOK, good, f"--reports={reports}", *args)
    result.assert_output(
        REFUSED, "unproven", "127.0.0.1 port 1 refuses connections", "`port:` in an inventory",
        "Nothing was changed", "report.html",
    )  # fmt: skip
    assert len(list(reports.glob("prod/*/summary.json"))) == 1


@pytest.mark.parametrize(
    ("python", "variables"),
    [(("-O",), {}), (("-OO",), {}), ((), {"PYTHONOPTIMIZE": "1"})],
    ids=["-O", "-OO", "PYTHONOPTIMIZE"],
)
def test_optimized_python_is_refused(good: str, python: tuple[str, ...], variables: dict[str, str]) -> None:
    result = real("runbook/", good, python=python, **variables)
    assert result.exit == USAGE, result.output
    assert "python -O, PYTHONOPTIMIZE and --assert=plain" in result.output
    assert "Traceback" not in result.output


def test_the_helpers_find_the_checkout() -> None:
    assert (ROOT / "runbook" / "test_1_survey.py").is_file()
    assert "PYTEST_CURRENT_TEST" not in environment()
