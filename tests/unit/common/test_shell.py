"""Values reach a script as they are, and its comments stay behind."""

import subprocess

import pytest

from requorum.common.shell import assign, call, shell_script

ODD = "it's $(echo run) * \\ \n`x` ~"


@pytest.mark.parametrize(("value", "text"), [(ODD, ODD), ("", ""), (0, "0"), (True, "yes"), (False, "")])
def test_a_value_stays_one_word(value, text):
    script = assign(variable=value) + call("printf", "<%s>", value) + ' "$variable"'
    assert subprocess.check_output(["bash", "-c", script], text=True) == f"<{text}>" * 2


def test_only_whole_lines_of_comment_are_left_out(tmp_path):
    file = tmp_path / "script.sh"
    file.write_text("#: heading\n# why\n#\n  # indented\necho ' # text' $#\n")
    assert shell_script(str(file)) == "#: heading\necho ' # text' $#\n"
