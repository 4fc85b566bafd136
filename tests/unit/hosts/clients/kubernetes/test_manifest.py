"""Reading and editing `--etcd-servers`."""

import pytest

from requorum.hosts.clients.kubernetes.manifest import ApiManifest, ManifestError, parse
from tests.unit.hosts.clients.kubernetes.hosts import manifest_text

A, B, C = (f"https://{host}:2379" for host in ("a.example.com", "10.0.0.11", "[fd00::12]"))


def parsed(text: str) -> ApiManifest:
    found = parse(text)
    assert found is not None
    return found


@pytest.mark.parametrize(
    "style",
    [
        "    - --etcd-servers=URLS\n",
        "    - --etcd-servers=URLS\r\n    - --v=2\r\n",
        '    - "--etcd-servers=URLS"  # --etcd-servers=https://old:2379\n',
        "#   - --etcd-servers=https://old:2379\n    - --etcd-servers\n    - 'URLS'\n",
        '{"command": ["kube-apiserver", "--etcd-servers=URLS", "--v=2"]}',
        "command: [kube-apiserver, --etcd-servers, 'URLS', --v=2]",
        "    - exec kube-apiserver --etcd-servers URLS --v=2\n",
        "    - --etcd-servers-overrides=/events#https://e:2379\n    - --etcd-servers=URLS\n",
    ],
)
def test_edit_changes_only_the_list(style: str) -> None:
    manifest = parsed(style.replace("URLS", f"{A},{B}"))
    assert manifest.urls == (A, B)
    assert manifest.edited(lambda url: url == B, lambda kept: [C]) == style.replace("URLS", f"{B},{C}")


def test_lists_that_cannot_be_edited() -> None:
    twice = parsed(manifest_text(A, flags=(f"--etcd-servers={B}",)))
    assert (twice.urls, twice.line_of(B)) == ((A, B), 9)
    with pytest.raises(ManifestError, match="given 2 times"):
        twice.edited(lambda url: url == A, lambda kept: [])
    with pytest.raises(ManifestError, match="no endpoints"):
        parsed(manifest_text(A)).edited(lambda url: False, lambda kept: [])
    assert parse(manifest_text()) is None


def test_other_flags() -> None:
    plain = parsed(manifest_text(A, flags=("--bind-address=0.0.0.0",)))
    assert (plain.address, plain.port, plain.prefix, plain.overrides) == ("127.0.0.1", 6443, "/registry", ())
    flags = (
        "--bind-address=10.0.0.5",
        "--secure-port=443",
        "--etcd-prefix=/k/",
        f"--etcd-servers-overrides=/events#{B}",
    )
    own = parsed(manifest_text(A, flags=flags))
    assert (own.address, own.port, own.prefix, own.overrides) == ("10.0.0.5", 443, "/k", (f"/events#{B}",))
