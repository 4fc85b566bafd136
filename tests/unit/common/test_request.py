"""The table of options, and the request that holds their values."""

import shlex
from dataclasses import fields, replace

import pytest

from requorum.cli.commands import build_parser
from requorum.common.decisions import Decisions
from requorum.common.options import DECISIONS, MODE_FLAGS, OPTIONS
from requorum.common.request import COMMAND, UNDELETE_OPTIONS, Request, UndeleteRequest


def test_every_option_has_a_place_in_the_request() -> None:
    elsewhere = {*UNDELETE_OPTIONS, *MODE_FLAGS.values(), "identity", "rescue", *(one.name for one in DECISIONS)}
    plain = {option.attribute for name, option in OPTIONS.items() if name not in elsewhere}
    assert plain <= {field.name for field in fields(Request)}


@pytest.mark.parametrize("option", DECISIONS, ids=lambda option: option.name)
def test_every_decision_is_parsed_merged_and_printed(option) -> None:
    flag = f"{option.flag} 8GiB" if option.value else option.flag
    decided = Decisions.parse([flag, "--from-a-later-release 1"])
    assert decided.flags == (decided | Decisions()).flags == (Decisions() | decided).flags == (flag,)


def test_a_request_prints_a_command_that_the_parser_accepts() -> None:
    request = Request(
        Decisions(lost=("b",)),
        undelete=UndeleteRequest(("-odd prefix",), revision=7),
        identities=("/dev/fd/63",),
        inventory="my site.yaml",
        reports="out",
        confirm="prod",
        ask_pass=True,
        typed=COMMAND,
    )
    cluster = "'my site.yaml' --reports out --ask-pass"
    work = "'--undelete=-odd prefix' --from-revision 7 --identity KEY_FILE --lost b"
    assert request.command("plan") == f"requorum plan -i {cluster} {work}"
    assert request.command("abort") == f"requorum abort -i {cluster} --lost b"
    assert replace(request, typed=()).command("checks") == f"pytest checks/ --inventory {cluster}"
    assert build_parser().parse_args(shlex.split(request.command("recovery"))[1:]).undelete == ["-odd prefix"]
