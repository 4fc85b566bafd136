"""Unit files are read and edited as systemd reads them. The random files are seeded, and compared with the real systemd."""

import random
import re
from contextlib import suppress
from pathlib import Path

import pytest

from requorum.common.parsing.unit_file import UnitFileError, commands, directives, effective, environment
from requorum.common.parsing.words import Word
from requorum.etcd.config.command import Files
from requorum.etcd.config.systemd import Service
from requorum.etcd.config.traced import plain
from requorum.etcd.config.unit import UnitSource
from tests.unit.common.parsing import real_systemd

pytestmark = pytest.mark.slow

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


def read(text: str) -> tuple[dict[str, str], list[list[str]]]:
    """Return the variables and command lines. The only specifier in the random units is `%%`."""

    def expanded(word: Word) -> str:
        return word.value.replace("%%", "%")

    variables, lines = words_of(text)
    return dict(expanded(word).split("=", 1) for word in variables), [[*map(expanded, line)] for line in lines]


def arguments_of(lines: str) -> list[str]:
    [command] = Service(["u"], {"%": "%", "n": "u"}, Files({"u": HEAD + lines})).commands()
    return [plain(word) for word in command.words[1:]]


def with_name(text: str, name: str) -> str:
    return UnitSource("etcd.service", ("/u",)).edit({"/u": text}, {"name": name})["/u"]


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


def test_random_edit_changes_that_setting_only(tmp_path: Path) -> None:
    chance, program = random.Random(1), tmp_path / "etcd"
    program.symlink_to("/bin/true")

    def word(name: str, value: str) -> str:
        quote = chance.choice(["", "'", '"'])
        return chance.choice([quote + name, name + quote]) + value + quote + chance.choice(GAPS)

    def other(name: str) -> str:
        return word(name, random_value(chance, ["x", "é", "=", "#", "\\\\", '\\"', "\\s", "\\x41", "%%"]))

    texts, names = [], []
    for _ in range(250):
        old = chance.choice(["old", "o\\x6cd", "\\157ld", "ol\\x64"])
        variable, flag = chance.choice([(word("ETCD_NAME=", old), ""), ("", word("--name=", old))])
        texts.append(
            f"{HEAD}Environment={other('A=')}{variable}{other('B=')}\n\n"
            f"ExecStart={program} {other('--cors=')}{flag}{other('--log-level=')}\n"
        )
        names.append(chance.choice(["o", "old", "n"]) + random_value(chance, ["d", "=", ",", "%n", "%", "[::1]", "@"]))
    before = real_systemd.load_units(tmp_path, texts)
    after = real_systemd.load_units(tmp_path, list(map(with_name, texts, names, strict=False)))
    for text, name, old, new in zip(texts, names, before, after, strict=True):
        assert repr(old).count("old'") == 1, text
        assert repr(new) == repr(old).replace("old'", f"{name}'"), (text, name)


def test_random_variable_is_expanded_as_systemd_expands_it() -> None:
    chance = random.Random(2)
    for _ in range(3000):
        argument = random_value(chance, ["$A", "$A", "${A}", "${B}", "$$", "x", "$", " "])
        variables = {"A": random_value(chance, PIECES) + random_value(chance, PIECES)}
        expected = real_systemd.expand_variables(argument, variables)
        escaped = re.sub(r'["\\]', r"\\\g<0>", variables["A"]).replace("%", "%%")
        assert arguments_of(f'Environment="A={escaped}"\nExecStart=/a "{argument}"') == expected, (argument, variables)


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
    assert with_name(text, "b") == text.replace("name a", "name b")


def test_doubled_signs_are_not_expanded() -> None:
    assert arguments_of("Environment=B=y\nExecStart=/a %%n$${B} %n${B}") == ["%n${B}", "uy"]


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
