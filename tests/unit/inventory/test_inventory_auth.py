"""The key `etcd.auth:`."""

from pathlib import Path

import pytest

from requorum.inventory import EtcdAuth, InventoryError, load


def load_auth(directory: Path, auth: str) -> EtcdAuth | None:
    path = directory / "prod.yaml"
    path.write_text(f"cluster: prod\netcd:\n  hosts: [a]\n  auth: {auth}\n")
    return load(path).etcd.auth


def test_each_form(tmp_path: Path) -> None:
    assert load_auth(tmp_path, "{user: Admin, password_env: Pw_1}") == EtcdAuth("Admin", password_env="Pw_1")
    assert load_auth(tmp_path, "{password_file: pw}") == EtcdAuth("root", password_file=tmp_path / "pw")
    assert load_auth(tmp_path, "{cert: /a.crt, key: /a.key}") == EtcdAuth(cert="/a.crt", key="/a.key")
    assert load_auth(tmp_path, "{password_env: A, cert: /a, key: /b}") == EtcdAuth("root", "A", None, "/a", "/b")


@pytest.mark.parametrize(
    ("auth", "message"),
    [
        ("{}", "found nothing"),
        ("root:hunter2", "write `auth: {user: root, password_env: NAME}`"),
        ("{user: root}", "found none of them"),
        ("{user: root, password: hunter2}", "write `password_env: NAME` or `password_file: PATH`"),
        ("{user: 'root:hunter2', password_env: A}", "no password in an inventory"),
        ("{password_env: hunter2!}", "the name of an environment variable"),
        ("{password_env: $A}", "without `$`"),
        ("{password_env: A, password_file: b}", "remove one of them"),
        ("{cert: /a.crt}", "add `key: PATH`"),
        ("{cert: a.crt, key: /a.key}", "an absolute path on the etcd hosts"),
        ("{user: root, cert: /a, key: /b}", "common name is the user"),
    ],
)
def test_mistakes_are_explained_without_the_password(tmp_path: Path, auth: str, message: str) -> None:
    with pytest.raises(InventoryError) as caught:
        load_auth(tmp_path, auth)
    (problem,) = caught.value.problems
    assert (problem.line, message in str(problem), "hunter2" in str(problem)) == (4, True, False), problem
