"""Values reach a script as they are, and its comments stay behind."""

import subprocess
from pathlib import PurePosixPath

import pytest

from requorum.common.shell import assign, call, sh, shell_script

ODD = "it's $(echo run) * \\ \n`x` ~"


@pytest.mark.parametrize(("value", "text"), [(ODD, ODD), ("", ""), (0, "0"), (True, "yes"), (False, "")])
def test_a_value_stays_one_word(value, text):
    script = assign(variable=value) + call("printf", "<%s>", value) + ' "$variable"'
    assert subprocess.check_output(["bash", "-c", script], text=True) == f"<{text}>" * 2


def words_of(command: str) -> list[str]:
    """Return the words into which Bash splits the rest of a command line."""
    output = subprocess.check_output(["bash", "-c", f"printf '%s\\0' {command}"], text=True)
    return output.split("\0")[:-1]


@pytest.mark.parametrize("value", [ODD, "", "a; echo b", '"$HOME"', "{a,b}", "#", "-n", 7, 0.5, PurePosixPath("/a b")])
def test_a_value_in_a_template_stays_one_word(value):
    assert words_of(sh(t"first {value} {value}/db")) == ["first", str(value), f"{value}/db"]


@pytest.mark.parametrize("values", [[], [ODD, "", "a b"]])
def test_each_item_becomes_one_word(values):
    assert words_of(sh(t"first {values:words} last")) == ["first", *values, "last"]


def test_raw_text_is_shell_code():
    code = "$((1 + 1)) 'a b'"
    assert words_of(sh(t"{code:raw}")) == ["2", "a b"]


@pytest.mark.parametrize("value", [None, ["a"], b"a"])
def test_a_value_of_another_type_is_refused(value):
    with pytest.raises(TypeError, match=type(value).__name__):
        sh(t"rm -r {value}")


def test_an_unknown_format_is_refused():
    with pytest.raises(ValueError, match="found 'x'"):
        sh(t"member remove {255:x}")


def test_only_whole_lines_of_comment_are_left_out(tmp_path):
    file = tmp_path / "script.sh"
    file.write_text("#: heading\n# why\n#\n  # indented\necho ' # text' $#\n")
    assert shell_script(str(file)) == "#: heading\necho ' # text' $#\n"
