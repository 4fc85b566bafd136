"""Files that are not inventories, unusable key files, and random input."""

import os
import pickle
import random
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
)

from requorum.inventory import InventoryError, load

HERE = Path(__file__).parent
SEEDS = [path.read_bytes() for path in sorted((HERE / "good").iterdir())]
TOKENS = (
    "cluster",
    "etcd",
    "hosts",
    "ssh",
    "port",
    ": ",
    ":",
    "\n",
    "\n  ",
    "- ",
    "{",
    "}",
    "[",
    "]",
    ", ",
    "&a ",
    "*a",
    "<<: *a",
    "!!str ",
    "!!python/name:os.system ",
    "'",
    '"',
    "? ",
    "~",
    "1",
    "yes",
    "\t",
    "# ",
    "---\n",
    "| \n",
    "> \n",
    "%YAML 1.1\n",
    "a.example.com",
    "=",
    "\\",
    "\x07",
    "é",
    "0x1F",
    "1:30",
    "2024-01-01",
)


def load_error(path: Path) -> InventoryError:
    with pytest.raises(InventoryError) as caught:
        load(path)
    return caught.value


@pytest.mark.parametrize(
    ("data", "line", "found", "fix"),
    [
        (b"", 1, "an empty file", "requorum init"),
        (b" \n\n", 1, "an empty file", "requorum init"),
        (b"cluster: a\n\0\0", 2, "binary data", "right file"),
        ("cluster: x\nuser: größe\n".encode("latin-1"), 2, "a byte that is not UTF-8", "save the file as UTF-8"),
        (b"cluster: a\xed\xa0\x80\n", 1, "a byte that is not UTF-8", "save the file as UTF-8"),
        ("cluster: x\n# Zürich\n".encode("latin-1"), 2, "a byte that is not UTF-8", "save the file as UTF-8"),
        ("cluster: x\n".encode("utf-16-le"), 1, "binary data", "save it as UTF-8"),
        ("cluster: x\n".encode("utf-32"), 1, "binary data", "save it as UTF-8"),
        (b"cluster: a\nuser: \x1b[31m\n", 2, "a control character", "cat -A"),
        (b"[" * 5000, 1, "the limit of 100 levels", "write the fields out"),
        (b"# " + b"x" * (1 << 18), 1, "262146 bytes", "right file"),
    ],
    ids=[
        "empty",
        "blank",
        "binary",
        "latin-1",
        "surrogate",
        "comment",
        "no mark",
        "utf-32",
        "control",
        "deep",
        "large",
    ],
)
def test_a_file_that_is_not_yaml_is_rejected(tmp_path: Path, data: bytes, line: int, found: str, fix: str) -> None:
    path = tmp_path / "prod.yaml"
    path.write_bytes(data)
    (problem,) = load_error(path).problems
    assert (problem.path, problem.line, problem.field) == (path, line, "inventory")
    assert found in problem.found
    assert fix in problem.fix


def test_a_missing_file_suggests_a_similar_name(tmp_path: Path) -> None:
    (tmp_path / "prod.yaml").write_text("cluster: a\n")
    assert str(load_error(tmp_path / "prod.yml")) == (
        f"{tmp_path}/prod.yml:1: inventory: expected a file, found no such file; "
        f"fix: did you mean {tmp_path}/prod.yaml?"
    )
    assert "did you mean" in str(load_error(tmp_path / "pord.yaml"))
    assert "requorum init" in str(load_error(tmp_path / "prod2.yaml"))  # may be another cluster
    assert "cannot be read either" in str(load_error(tmp_path / "no-folder/prod.yaml"))


def test_anything_but_a_regular_file_is_rejected(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe")
    (tmp_path / "circle").symlink_to("circle")
    assert "found a directory" in str(load_error(tmp_path))
    assert "found a pipe or a device" in str(load_error(tmp_path / "pipe"))
    assert "found a pipe or a device" in str(load_error(Path("/dev/zero")))
    assert "symbolic links" in str(load_error(tmp_path / "circle"))
    assert "File name too long" in str(load_error(tmp_path / ("x" * 300)))
    assert "null" in str(load_error(Path("a\0b")))
    (tmp_path / "prod.yaml").write_text("cluster: a\n")
    assert "Not a directory" in str(load_error(tmp_path / "prod.yaml/prod.yaml"))


def test_an_unreadable_file_is_rejected(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path = tmp_path / "prod.yaml"
    path.write_text("cluster: a\n")

    def refuse(_: Path) -> bytes:
        raise PermissionError(13, "Permission denied")

    monkeypatch.setattr(Path, "read_bytes", refuse)  # root may read everything
    assert "found permission denied; fix: run as a user who can read it" in str(load_error(path))


def login(directory: Path, field: str, data: bytes) -> Path:
    """Return an inventory whose `ssh.<field>` points to a file that contains `data`."""
    (directory / "file").write_bytes(data)
    path = directory / "prod.yaml"
    path.write_text(f"cluster: a\nssh: {{{field}: file}}\netcd: {{hosts: {{a: {{}}}}}}\n")
    return path


KEY = Ed25519PrivateKey.generate()
OPENSSH = KEY.private_bytes(Encoding.PEM, PrivateFormat.OpenSSH, NoEncryption())
PUBLIC = KEY.public_key().public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH)


@pytest.mark.parametrize(
    ("data", "found", "fix"),
    [
        (PUBLIC + b" ops\n", "a public key", "use the private key"),
        (b"", "which is empty", "a key that the hosts accept"),
        (b" \n", "which is empty", "a key that the hosts accept"),
        (b"garbage\n", "no private key", "a key that the hosts accept"),
        (bytes(range(256)), "no private key", "a key that the hosts accept"),
        (OPENSSH[:150], "or is damaged", "a key that the hosts accept"),
        (b"PuTTY-User-Key-File-3: ssh-ed25519\n", "a PuTTY key", "-O private-openssh"),
    ],
    ids=["public", "empty", "blank", "garbage", "binary", "truncated", "putty"],
)
def test_an_identity_file_without_a_private_key(tmp_path: Path, data: bytes, found: str, fix: str) -> None:
    (problem,) = load_error(login(tmp_path, "identity_file", data)).problems
    assert (problem.line, problem.field) == (2, "ssh.identity_file")
    assert found in problem.found
    assert str(tmp_path / "file") in problem.found
    assert fix in problem.fix


@pytest.mark.parametrize(
    "data",
    [
        OPENSSH,
        KEY.private_bytes(Encoding.PEM, PrivateFormat.OpenSSH, BestAvailableEncryption(b"secret")),
        KEY.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, BestAvailableEncryption(b"secret")),
    ],
    ids=["unencrypted", "encrypted", "encrypted PEM"],
)
def test_a_private_key_is_accepted_with_or_without_a_passphrase(tmp_path: Path, data: bytes) -> None:
    assert load(login(tmp_path, "identity_file", data)).host("a").ssh.identity_file == tmp_path / "file"


@pytest.mark.parametrize("data", [b"garbage\n", b"a ssh-ed25519 AAAA!\n", bytes(range(256)), b"a ssh-rsa AAAA\n# no\n"])
def test_a_known_hosts_file_without_a_key_is_rejected(tmp_path: Path, data: bytes) -> None:
    (problem,) = load_error(login(tmp_path, "known_hosts", data)).problems
    assert (problem.line, problem.field) == (2, "ssh.known_hosts")
    assert "contains no host key" in problem.found


@pytest.mark.parametrize(
    "data",
    [b"", b"# nobody yet\n\n", b"garbage\na,b " + PUBLIC, b"|1|x=|y= " + PUBLIC + b" ops\n", b"@revoked * " + PUBLIC],
    ids=["empty", "comment", "one line is right", "hashed", "revoked"],
)
def test_a_known_hosts_file_may_be_empty_or_damaged_in_part(tmp_path: Path, data: bytes) -> None:
    assert load(login(tmp_path, "known_hosts", data)).host("a").ssh.known_hosts == tmp_path / "file"


def test_messages_contain_no_control_characters(tmp_path: Path) -> None:
    path = tmp_path / "pr\x1b[31mod.yaml"
    path.write_text('"clu\\e[2Jster": 1\n"x\\ny": "\\u202e"\ncluster: "\\e]0;x\\a"\netcd: {hosts: {"a\\eb": {}}}\n')
    error = load_error(path)
    assert all(line.isprintable() for line in str(error).split("\n"))
    assert len(str(error).split("\n")) == len(error.problems) == 4


def test_invisible_characters_in_names_are_listed(tmp_path: Path) -> None:
    """The name looks valid, so advice about letters and digits would not help."""
    path = tmp_path / "prod.yaml"
    path.write_text(
        'cluster: a\n"back\u200bup": {}\netcd: {hosts: {"a\u202eb": {}, "c\\ud800": {}, "\\a\\b\\u200b\\e": {}}}\n'
    )
    field, *names = load_error(path).problems
    assert field.fix.startswith("remove the invisible characters: U+200B (ZERO WIDTH SPACE);")
    assert [name.expected for name in names] == ["a host name without invisible characters"] * 3
    assert [name.fix.partition(": ")[2].partition(";")[0] for name in names] == [
        "U+202E (RIGHT-TO-LEFT OVERRIDE)",
        "U+D800 (a lone surrogate)",
        "U+0007 (a control character), U+0008 (a control character), U+200B (ZERO WIDTH SPACE) and 1 more",
    ]


def test_an_error_survives_pickling(tmp_path: Path) -> None:
    error = load_error(tmp_path / "prod.yaml")
    assert str(pickle.loads(pickle.dumps(error))) == str(error)


def test_deeply_nested_merges_are_rejected_quickly(tmp_path: Path) -> None:
    path = tmp_path / "bomb.yaml"
    levels = ["    h0: &h0 {lost: no, address: a0}"]
    levels += [f"    h{n}: &h{n} {{<<: [{', '.join([f'*h{n - 1}'] * 200)}], address: a{n}}}" for n in range(1, 50)]
    path.write_text("cluster: a\netcd:\n  hosts:\n" + "\n".join(levels) + "\n")
    (problem,) = load_error(path).problems
    assert "the limit of 50,000 values" in problem.found


@pytest.mark.parametrize("seed", range(40))
def test_random_bytes_give_an_inventory_error_or_an_inventory(tmp_path: Path, seed: int) -> None:
    rng = random.Random(seed)
    path = tmp_path / "x.yaml"
    for _ in range(15):
        path.write_bytes(some_bytes(rng))
        message = "fine"
        try:
            load(path)
        except InventoryError as error:
            message = str(error)
        assert all(line and line.isprintable() for line in message.split("\n"))


def some_bytes(rng: random.Random) -> bytes:
    """Return random bytes, random YAML tokens, or a valid inventory with a few mutations."""
    kind = rng.randrange(3)
    if kind == 0:
        return rng.randbytes(rng.randrange(200))
    if kind == 1:
        return "".join(rng.choices(TOKENS, k=rng.randrange(60))).encode()
    data = bytearray(rng.choice(SEEDS))
    for _ in range(rng.randrange(1, 6)):
        at = rng.randrange(len(data))
        data[at : at + rng.randrange(4)] = rng.choice(TOKENS).encode()
    return bytes(data)
