"""Prose wraps at 80 columns. Commands and paths never do."""

import pytest

from requorum.plugin.output.layout import flatten, labelled, sentence, status_and_number, wrap

PATH = "/var/lib/" + "a-long-directory/" * 6 + "member"


@pytest.mark.parametrize("start", ["Keep", "etcd-1: keep", "etcd is to keep", "Pass --force-new-cluster to keep"])
def test_prose_wraps_below_its_label(start: str) -> None:
    text = f"{start} {'the data safe and ' * 12}sound."
    first, *rest = lines = labelled("next", text).splitlines()
    assert first.startswith(f"next      {start}")
    assert rest
    assert all(line.startswith(" " * 10) and len(line) <= 80 for line in rest)
    assert flatten(" ".join(lines)) == f"next {text}"


@pytest.mark.parametrize(
    "command",
    [
        f"mv {PATH} {PATH}.old",
        f"cp -a {PATH} .",
        f"ETCDCTL_API=3 etcdctl snapshot  status {PATH}",
        f"some-tool --in {PATH} | head",
        f"  some-tool {PATH} {PATH}",
    ],
)
def test_a_command_stays_on_one_line(command: str) -> None:
    assert labelled("next", "Run this:", command).splitlines() == ["next      Run this:", " " * 12 + command.strip()]


def test_paths_and_inline_commands_are_not_broken() -> None:
    inline = "`systemctl show etcd --property=ExecStart`"
    text = wrap(f"The data is in {PATH}, as a number of further words and also {inline} show.")
    assert PATH in text
    assert inline in text


def test_no_full_stop_is_added_to_a_command() -> None:
    assert sentence("It failed") == sentence("It failed.") == "It failed."
    assert sentence("Run this:\nsystemctl stop etcd").endswith("etcd")


def test_step_numbers_end_in_one_column() -> None:
    lines = [status_and_number(*one, 11) for one in (("ok", 51), ("ok", 58.5), ("FAILED", 58.5), ("skipped", 58.5))]
    assert lines == ["ok       51", "ok     58.5", "FAILED 58.5", "skipped 58.5"]


def test_a_path_with_a_space_stays_on_one_line() -> None:
    path = f"/home/ada/My Documents{PATH}/report.html"
    assert labelled("report", path) == f"report    {path}"
    assert "\n" in labelled("next", f"{PATH} is not a directory, so move it aside.")
