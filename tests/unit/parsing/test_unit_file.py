"""Unit files are read and edited as systemd reads them. The random files are seeded, and compared with the real systemd."""

from __future__ import annotations

import random
from contextlib import suppress
from pathlib import Path

import pytest

from requorum.parsing import unit_file
from requorum.parsing.unit_file import UnitFileError, commands, directives, effective, environment, replace_word
from requorum.parsing.words import Word
from tests.unit.parsing import real_systemd

HEAD = "[Unit]\nDefaultDependencies=no\nSuccessAction=exit\n[Service]\nType=oneshot\nRemainAfterExit=yes\n"
PIECES = [
    "x",
    "--y=z",
    "é",
    "=",
    " ",
    "\t",
    "#",
    ";",
    "'",
    '"',
    "\\\\",
    '\\"',
    "\\s",
    "\\x41",
    "\\101",
    "\\q",
    "\\;",
    "%%",
    "$A",
]
GAPS = [" ", " ", "\t", " \\\n  ", "\\\n", " \\\r\n", " \\\n# c\n", " \\\n; c \\\n"]
OTHER_LINES = ["", "# c", "# c \\", "Environment=", "ExecStart=", "text", "[X-Other]\nEnvironment=A=no\n[Service]"]


def random_value(chance: random.Random, pieces: list[str]) -> str:
    return "".join(chance.choices(pieces, k=chance.randrange(4)))


def random_unit(chance: random.Random) -> str:
    lines = []
    for _ in range(chance.randint(1, 4)):
        prefix = chance.choice(["", "", "-", "+", "!", "-:"])
        line, names = chance.choice(
            [(" Environment = ", ["A=", "B=", "C=", ""]), (f"ExecStart={prefix}/bin/true ", ["", "-a"])]
        )
        for _ in range(chance.randint(1, 3)):
            quote, name, value = (
                chance.choice(["", "'", '"']),
                chance.choice(names),
                random_value(chance, [*PIECES, "\\\n"]),
            )
            line += chance.choice([quote + name, name + quote]) + value + quote + chance.choice(GAPS)
        lines += [line + chance.choice(["", "B=b"]), chance.choice(OTHER_LINES)]
    return HEAD + chance.choice(["\n", "\r\n"]).join(lines)


def words_of(text: str) -> tuple[list[Word], list[list[Word]]]:
    found = directives(text, "u", real_systemd.version())
    lines = [line for one in effective(found, "ExecStart") for line in commands(one)]
    return (
        [word for one in effective(found, "Environment") for word in environment(one)],
        [[line.executable, *line.arguments] for line in lines],
    )


def read(text: str, changed: Word | None = None, value: str = "") -> tuple[dict[str, str], list[list[str]]]:
    """Return the variables and command lines, as they would be if one word had another value."""

    def expanded(word: Word) -> str:
        return value if word == changed else unit_file.expand_specifiers(word.value, {})

    variables, lines = words_of(text)
    return dict(expanded(word).split("=", 1) for word in variables), [[*map(expanded, line)] for line in lines]


@pytest.fixture(scope="module")
def units() -> list[str]:
    """Random units that systemd loads: every quote of a command is closed, and every executable exists."""
    chance, texts = random.Random(0), []
    for _ in range(900):
        with suppress(UnitFileError):
            found = directives(text := random_unit(chance), "u", real_systemd.version())
            lines = [line for one in found if one.name == "ExecStart" for line in commands(one)]
            if all(line.executable.value == "/bin/true" for line in lines):
                texts.append(text)
    assert len(texts) > 400
    return texts


def test_random_unit_is_read_as_systemd_reads_it(units: list[str], tmp_path: Path) -> None:
    for text, real in zip(units, real_systemd.load_units(tmp_path, units), strict=True):
        assert read(text) == real, repr(text.removeprefix(HEAD))


def test_random_edit_changes_that_word_only(units: list[str], tmp_path: Path) -> None:
    chance, edits = random.Random(1), {}
    for text in units:
        variables, lines = words_of(text)
        if words := [*variables, *(word for line in lines for word in line[1:])]:
            word = chance.choice(words)
            value = (word.value.partition("=")[0] + "=" if word in variables else "-") + random_value(
                chance, [*PIECES, "\\", "%n"]
            )
            new = replace_word(text, "u", word, unit_file.escape(value, is_command=False))
            assert new.startswith(text[: word.start])
            assert new.endswith(text[word.end :])
            edits[new] = read(text, word, value)
    assert len(edits) > 200
    for (new, expected), real in zip(edits.items(), real_systemd.load_units(tmp_path, [*edits]), strict=True):
        assert real == expected, repr(new.removeprefix(HEAD))


def test_random_variable_is_expanded_as_systemd_expands_it() -> None:
    chance = random.Random(2)
    for _ in range(3000):
        argument = random_value(chance, ["$A", "$A", "${A}", "${B}", "$$", "x", "$", " "])
        variables = {"A": random_value(chance, PIECES) + random_value(chance, PIECES)}
        expected = real_systemd.expand_variables(argument, variables)
        assert unit_file.expand_variables(argument, variables) == expected, (argument, variables)


def test_prefixes_and_lines() -> None:
    [directive] = directives("[Service]\nExecStart=-@/bin/etcd name \\\n# --old \\\n  --name a ; /bin/b \\;\n", "u")
    first, second = commands(directive)
    assert (first.prefix, first.executable.value) == ("-@", "/bin/etcd")
    assert [(word.value, word.line) for word in (*first.arguments, *second.arguments)] == [
        ("--name", 4),
        ("a", 4),
        (";", 4),
    ]


def test_drop_in_resets_the_list() -> None:
    found = [*directives("[Service]\nExecStart=/a\n", "u"), *directives("[Service]\nExecStart=\nExecStart=/b\n", "d")]
    assert [(one.value, one.path) for one in effective(found, "ExecStart")] == [("/b", "d")]


def test_edit_keeps_the_line_breaks_of_a_quoted_word() -> None:
    text = "[Service]\nExecStart=/bin/sh -c 'exec etcd \\\n  --name a \\\n  --debug'\n"
    script = commands(directives(text, "u")[0])[0].arguments[1]
    assert replace_word(text, "u", script, script.value.replace("name a", "name b")) == text.replace("name a", "name b")


def test_literal_value_survives_expansion() -> None:
    escaped = unit_file.escape("a%n${B}", is_command=True)
    assert unit_file.expand_variables(unit_file.expand_specifiers(escaped, {"n": "x"}), {"B": "y"}) == ["a%n${B}"]


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("[Service", "expected a section header"),
        ("ExecStart=/a 'b", "a quote in ExecStart= is not closed"),
        (".include /other", "Requorum does not follow"),
        ("# c \\\nExecStart=/a", "the comment ends in a backslash"),
    ],
)
def test_uncertain_line_is_refused(line: str, message: str) -> None:
    with pytest.raises(UnitFileError, match=f"^u, line 2: {message}"):
        commands(directives(f"[Service]\n{line}\n", "u")[0])
