"""/etc/sysconfig/flanneld: the effective endpoints are found, and an edit preserves all other bytes.

flanneld_confs/ has golden files: NAME.conf, and NAME.edited.conf with etcd-1 removed and etcd-3 added.
"""

from pathlib import Path

import pytest

from lab import flannel as lab_flannel
from lab.spec import Spec, hosts_of
from requorum.hosts.clients.flannel import config
from requorum.hosts.clients.flannel.config import FlanneldConf, FlanneldConfError

GOLDEN = Path(__file__).parent / "configs"
NAMES = sorted(path.name.partition(".")[0] for path in GOLDEN.glob("*.conf") if ".edited." not in path.name)
NEW = "https://etcd-3.example.com:2379"


def read(name: str) -> str:
    return (GOLDEN / name).read_bytes().decode()  # keeps the line endings


def parsed(text: str) -> FlanneldConf:
    found = config.parse(text)
    assert found is not None
    return found


def edited(conf: FlanneldConf) -> str:
    return conf.edited(lambda url: "etcd-1" not in url, lambda kept: [] if NEW in kept else [NEW])


@pytest.mark.parametrize("name", NAMES)
def test_golden_files(name: str) -> None:
    conf = parsed(read(f"{name}.conf"))
    assert edited(conf) == read(f"{name}.edited.conf")
    again = parsed(edited(conf))
    assert (again.field, again.line, again.prefix) == (conf.field, conf.line, conf.prefix)
    assert not any("etcd-1" in url for url in again.urls)
    assert edited(again) == again.text


def test_golden_files_exist() -> None:
    assert len(NAMES) >= 5


def test_settings_are_parsed() -> None:
    conf = parsed(read("package.conf"))
    assert (conf.field, conf.line, conf.line_of(conf.urls[0])) == ("FLANNEL_ETCD_ENDPOINTS", 2, 2)
    folder = "/etc/origin/node/flannel.etcd"
    assert (conf.prefix, conf.ca) == ("/openshift.com/network", f"{folder}-ca.crt")
    assert (conf.certificate, conf.key) == (f"{folder}-client.crt", f"{folder}-client.key")
    old = parsed(read("old-spelling.conf"))
    assert (old.field, old.prefix, old.ca) == ("FLANNEL_ETCD", "/openshift.com/network", "")
    assert parsed("FLANNEL_ETCD=http://a:2379\n").prefix == "/coreos.com/network"
    both = parsed(read("both-spellings.conf"))
    assert (both.line, both.urls) == (4, ("https://etcd-1.example.com:2379", "https://etcd-0.example.com:2379"))


@pytest.mark.parametrize("index", range(3))
def test_layouts_that_the_lab_uses(index: int) -> None:
    hosts = hosts_of(Spec(flannel=True), 7)
    conf = parsed(lab_flannel.conf(hosts, hosts[index]))
    assert (conf.prefix, len(conf.urls)) == (lab_flannel.PREFIX, 3)
    assert conf.certificate.startswith("/etc/origin/node/")
    assert conf.edited(lambda url: True, lambda kept: []) == conf.text
    back = parsed(conf.edited(lambda url: url == conf.urls[0], lambda kept: []))
    assert back.edited(lambda url: True, lambda kept: conf.urls[1:]) == conf.text


def test_endpoints_never_become_empty() -> None:
    with pytest.raises(FlanneldConfError, match="FLANNEL_ETCD would have no endpoints"):
        parsed("FLANNEL_ETCD=http://a:2379\n").edited(lambda url: False, lambda kept: [])


def test_flannel_without_etcd_is_ignored() -> None:
    assert config.parse('FLANNEL_OPTIONS="--ip-masq --kube-subnet-mgr"\n') is None
    assert config.parse("FLANNEL_OPTIONS=--kube-subnet-mgr=false\nFLANNEL_ETCD=http://a:2379\n") is not None


WHERE = r"/etc/sysconfig/flanneld, line "


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("", WHERE + r"1: expected FLANNEL_ETCD_ENDPOINTS=https://HOST:2379,… .*found none"),
        ("# only\n# comments\n", WHERE + "2: expected FLANNEL_ETCD_ENDPOINTS"),
        ("# one\nFLANNEL_ETCD=\n", WHERE + "2: expected FLANNEL_ETCD_ENDPOINTS"),
        ("\nexport FLANNEL_ETCD=http://a:2379\n", WHERE + "2: expected FLANNEL_ETCD_ENDPOINTS"),
        ("FLANNEL_ETCD='http://a:2379\n", WHERE + "1: expected a closing '"),
        ("FLANNEL_ETCD=a:2379\n", WHERE + "1: expected a URL such as .* in FLANNEL_ETCD, found 'a:2379'"),
        ("FLANNEL_ETCD=http://a:2379 # mine\n", WHERE + "1: expected a URL"),
        ("FLANNEL_ETCD=http://a:2379 http://b:2379\n", WHERE + "1: expected a URL"),
        ("FLANNEL_ETCD=http://a:2379,,http://b:2379\n", WHERE + "1: expected a URL .* found ''"),
        ("FLANNEL_ETCD=http://a:2379\nFLANNEL_OPTIONS=-etcd-endpoints=http://b:2379\n",
         WHERE + "2: expected this setting only in FLANNEL_ETCD_ENDPOINTS"),
        ("FLANNEL_ETCD=http://a:2379\nFLANNEL_OPTIONS='--etcd-prefix /x'\n",
         WHERE + "2: expected this setting only in FLANNEL_ETCD_PREFIX"),
        ("# old \\\nFLANNEL_ETCD=http://a:2379\n", WHERE + "1: the comment ends in a backslash"),
        ("FLANNEL_ETCD=http://a:2379\nFLANNEL_ETCD_KEY='/a;reboot'\n", WHERE + "2: expected an etcd key"),
    ],
)  # fmt: skip
def test_malformed_file_is_reported_with_its_line(text: str, says: str) -> None:
    with pytest.raises(FlanneldConfError, match=says):
        config.parse(text)


def test_continued_list_is_read_and_edited() -> None:
    conf = parsed('export A=1\nFLANNEL_ETCD = "http://a:2379,\\\nhttp://b:2379"\n')
    assert conf.urls == ("http://a:2379", "http://b:2379")
    assert conf.edited(lambda _: True, lambda _: [NEW]) == conf.text.replace("b:2379", f"b:2379,{NEW}")
