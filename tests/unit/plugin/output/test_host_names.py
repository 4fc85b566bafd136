"""Host names on the screens."""

import pytest

from requorum.plugin.screens.names import HostNames

NAMES = HostNames(["a.example.com", "b.example.com"])


@pytest.mark.parametrize(
    "names", [["a.example.com", "a.example.org"], ["192.0.2.1", "193.0.2.1"], ["a", "b.example.com"]]
)
def test_only_a_shared_domain_is_left_out(names: list[str]):
    assert HostNames(names).shorten(", ".join(names)) == ", ".join(names)


def test_commands_flags_and_paths_keep_the_full_name():
    kept = "Give `--lost a.example.com`, or see a.example.com:/backup and /x/b.example.com:\n  ssh a.example.com"
    assert NAMES.shorten(f"Add a.example.com and b.example.com. {kept}") == f"Add a and b. {kept}"


def test_a_name_within_a_message_may_be_a_value():
    message = "a.example.com, b.example.com: The certificate lacks the name b.example.com."
    assert NAMES.shorten_subject(message) == "a, b: The certificate lacks the name b.example.com."
