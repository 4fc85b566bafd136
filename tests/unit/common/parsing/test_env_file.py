"""Environment files are read and edited as systemd, Docker and bash read them.

The random files are seeded, and compared with the real systemd and the real bash.
"""

import random
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

import pytest

from requorum.common.parsing.env_file import Dialect, EnvFileError, assignments, edit, variables
from tests.unit.common.parsing import real_systemd

SYSTEMD, DOCKER, SHELL = Dialect.SYSTEMD, Dialect.DOCKER, Dialect.SHELL
NAMES = ("KA", "KB", "KC")
# A random line may run as a command. These pieces have no redirection or pattern, and bash gets an empty PATH.
PIECES = [
    "x",
    "y,z",
    "https://h:1",
    "é",
    "=",
    " ",
    "\t",
    "#",
    ";",
    "'",
    '"',
    "\\",
    "\\\n",
    "\n",
    "\r\n",
    "$KA",
    "${KB}",
    "${KB:-x}",
    "$",
]
STARTS = ["{}=", "{}=", "{}=", "{}=", " {} = ", "export {}=", "#{}=", "; ", "[member]", "", "{}"]


def random_value(chance: random.Random) -> str:
    return "".join(chance.choices(PIECES, k=chance.randrange(4)))


def random_file(chance: random.Random) -> str:
    lines = []
    for _ in range(chance.randint(1, 4)):
        quotes = chance.choices(["", "", "'", '"'], k=chance.randint(1, 2))
        value = "".join(quote + random_value(chance) + quote for quote in quotes)
        lines.append(chance.choice(STARTS).format(chance.choice(NAMES)) + value)
    return "\n".join(lines) + chance.choice(["\n", "\n", "\r\n", ""])


def values(text: str, dialect: Dialect, version: int | None = None) -> dict[str, str]:
    return {key: one.value for key, one in variables(text, "f", dialect, systemd_version=version).items()}


def readable_files(dialect: Dialect, version: int | None, attempts: int) -> Iterator[str]:
    chance = random.Random(attempts)
    for _ in range(attempts):
        with suppress(EnvFileError):
            values(text := random_file(chance), dialect, version)
            yield text


def really_read(texts: Sequence[str], dialect: Dialect, directory: Path) -> list[dict[str, str]]:
    paths = [directory / str(index) for index in range(len(texts))]
    for path, text in zip(paths, texts, strict=True):
        path.write_bytes(text.encode())
    if dialect is SYSTEMD:
        return [real_systemd.load_env_file(path) for path in paths]
    script = r"""PATH=/nonexistent
    for file; do unset "${!K@}"; source "$file"
      for name in "${!K@}"; do printf '%s=%s\1' "$name" "${!name}"; done; printf '\0'; done
    """
    done = subprocess.run(
        ["/bin/bash", "-c", script, "bash", *paths], env={}, cwd=directory, capture_output=True, timeout=60, check=True
    )
    return [
        dict(pair.split("=", 1) for pair in file.split("\1")[:-1]) for file in done.stdout.decode().split("\0")[:-1]
    ]


def ours(found: dict[str, str]) -> dict[str, str]:
    return {name: value for name, value in found.items() if name in NAMES}


@pytest.mark.parametrize(("dialect", "knows_version"), [(SYSTEMD, True), (SYSTEMD, False), (SHELL, False)])
def test_random_file_is_read_as_the_real_program_reads_it(
    dialect: Dialect, knows_version: bool, tmp_path: Path
) -> None:
    version = real_systemd.version() if knows_version else None
    texts = list(readable_files(dialect, version, 2500))
    assert sum(bool(values(text, dialect, version)) for text in texts) > 200
    for text, real in zip(texts, really_read(texts, dialect, tmp_path), strict=True):
        assert ours(values(text, dialect, version)) == ours(real), repr(text)


@pytest.mark.parametrize("dialect", [SYSTEMD, SHELL])
def test_random_edit_changes_that_variable_only(dialect: Dialect, tmp_path: Path) -> None:
    chance, version = random.Random(1), real_systemd.version()
    texts, edits = list(readable_files(dialect, version, 1500)), []
    for text in texts:
        name, value = chance.choice(NAMES), random_value(chance)
        with suppress(EnvFileError):
            new = edit(text, "f", {name: value}, dialect, systemd_version=version)
            old = variables(text, "f", dialect, systemd_version=version).get(name)
            assert new.startswith(text[: old.start]) and new.endswith(text[old.end :]) if old else new.startswith(text)
            edits.append((text, new, {name: value}))
    assert len(edits) > 0.95 * len(texts) > 150
    before, after = (really_read([one[side] for one in edits], dialect, tmp_path) for side in (0, 1))
    for (text, new, change), old_values, new_values in zip(edits, before, after, strict=True):
        assert new_values == old_values | change, (text, new)


@pytest.mark.parametrize(
    ("dialect", "text", "expected"),
    [
        (SYSTEMD, "[member]\nexport A=1\nB = 2 \r\nC= 3\n", {"B": "2", "C": "3"}),
        (SYSTEMD, 'A="a,\\\nb"\nB=/a\\ b\nC="/a""/b"\n', {"A": "a,b", "B": "/a b", "C": "/a/b"}),
        (
            SHELL,
            "set -a\n[member]\nexport A=1 B=2 # c\nC = 3\nD=${A}x; E='a'\"b\"\n",
            {"A": "1", "B": "2", "D": "1x", "E": "ab"},
        ),
        (DOCKER, "\ufeffA='a' \r\n # c \\\n\n\tB= b\\\n#C\nD=#\n", {"A": "'a' ", "B": " b\\", "D": "#"}),
    ],
)
def test_ordinary_file(dialect: Dialect, text: str, expected: dict[str, str]) -> None:
    assert values(text, dialect) == expected


@pytest.mark.parametrize(
    ("dialect", "line", "message"),
    [
        (SYSTEMD, "A='a", "expected a closing '"),
        (SYSTEMD, "# c \\\nA=b", "the comment ends in a backslash"),
        (SYSTEMD, "A='a,\\\nb'", "depends on the version of systemd"),
        (DOCKER, "export A=1", "as Docker requires"),
        (DOCKER, "A", "from outside this file"),
        (SHELL, "A=$(hostname)", "from outside this file"),
        (SHELL, "A=~/a", "from outside this file"),
        (SHELL, "A=$((1 + 1))", "only a shell can evaluate"),
        (SHELL, "A=a b", "a shell sources this file"),
        (SHELL, ". /etc/other", "a shell sources this file"),
        (SHELL, "B=1 && A=2", "a shell sources this file"),
    ],
)
def test_uncertain_line_is_refused(dialect: Dialect, line: str, message: str) -> None:
    with pytest.raises(EnvFileError, match=f"^f, line 2: .*{message}"):
        values(f"A=0\n{line}\n", dialect)


def test_version_of_systemd_settles_a_continued_comment() -> None:
    assert [values("A=a\n# c \\\nA=b\n", SYSTEMD, version)["A"] for version in (219, 253, 254)] == ["a", "a", "b"]


@pytest.mark.parametrize(("dialect", "line"), [(SYSTEMD, "# c \\\nB=b"), (SHELL, "B=$(hostname)"), (DOCKER, "B")])
def test_variable_that_is_not_needed_may_be_uncertain(dialect: Dialect, line: str) -> None:
    assert variables(f"{line}\nA=a\n", "f", dialect, is_needed="A".__eq__)["A"].value == "a"


@pytest.mark.parametrize(
    ("dialect", "old", "value", "new"),
    [
        (SYSTEMD, "A=0\n A = 'a' \r\n", "b", "A=0\n A = 'b' \r\n"),
        (SYSTEMD, 'A="a,\\\nb,\\\nc"\n', "a,b", 'A="a,\\\nb"\n'),
        (SYSTEMD, 'A=""\n', "b", 'A="b"\n'),
        (SYSTEMD, "B=b\r\n", "a", "B=b\r\nA=a\r\n"),
        (SYSTEMD, "# c \\", "a", "# c \\\n\nA=a\n"),
        (SHELL, "export B=b", "a b", "export B=b\nexport A='a b'\n"),
        (SHELL, "B=b\nA=$B:1 # c\n", "b:2", "B=b\nA=$B:2 # c\n"),
        (DOCKER, "A='a'\r\n", "b c", "A=b c\r\n"),
    ],
)
def test_edit_keeps_the_style(dialect: Dialect, old: str, value: str, new: str) -> None:
    assert edit(old, "f", {"A": value}, dialect) == new


@pytest.mark.parametrize(("dialect", "text", "value"), [(SHELL, "A=a\nB=$A\n", "b"), (DOCKER, "A=a\n", "b\nB=c")])
def test_edit_that_would_change_another_variable_is_refused(dialect: Dialect, text: str, value: str) -> None:
    with pytest.raises(EnvFileError, match="f: A cannot be written"):
        edit(text, "f", {"A": value}, dialect)


def test_positions() -> None:
    text = "# a\n  A='x y' \r\nB=\"\"\nC= z\t\n; c\nD=\n"
    found = [(one.key, text[one.start : one.end], one.line) for one in assignments(text, "f")]
    assert found == [("A", "'x y'", 2), ("B", '""', 3), ("C", "z", 4), ("D", "", 6)]
