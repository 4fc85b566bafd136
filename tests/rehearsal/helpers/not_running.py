"""Ways to keep a member that has its data from running, for `hazards/test_loss.py`."""

from collections.abc import Callable
from datetime import timedelta

from lab import Lab, wait
from tests.rehearsal.helpers.hazards import reissue_certificates, remove_ca_key, stop, take_port, write_conf

PAST = timedelta(days=-1)


def _disabled(lab: Lab) -> None:
    lab.run("etcd-1", "systemctl disable --now etcd")


def _owned_by_root(lab: Lab) -> None:
    stop(lab, ["etcd-1"])
    lab.run("etcd-1", f"chown -R root:root {lab.record.spec.data_dir}/member; systemctl start etcd || true")


def _no_permissions(lab: Lab) -> None:
    stop(lab, ["etcd-1"])
    lab.run("etcd-1", f"chmod 0000 {lab.record.spec.data_dir}; systemctl start etcd || true")


def _full_disk(lab: Lab) -> None:
    stop(lab, ["etcd-1"])
    data = lab.record.spec.data_dir
    lab.run(
        "etcd-1",
        f"cp -a {data}/member /root/member && rm -f /root/member/wal/*.tmp && mount -t tmpfs -o size=80m tmpfs {data} && "
        f"mv /root/member {data}/ && chown etcd:etcd {data} && chmod 700 {data}; "
        f"cat /dev/zero > {data}/fill 2>/dev/null; chown etcd:etcd {data}/fill; systemctl start etcd || true",
    )

    def has_failed() -> bool:
        """Write a large value so that the data grows. Early writes may fail while there is no leader yet."""
        lab.etcdctl("etcd-0", "put big $(head -c 100000 /dev/zero | tr '\\0' x)", check=False)
        return lab.run("etcd-1", "systemctl is-failed etcd", check=False).returncode == 0

    wait.until(has_failed, "etcd on etcd-1 has failed", 60)


def _expired_server(lab: Lab) -> None:
    remove_ca_key(lab)
    for host in lab.hosts:  # etcd rereads the certificate for each connection
        reissue_certificates(lab, host.short, ["server"], ends=PAST)


def _expired_peer(lab: Lab) -> None:
    remove_ca_key(lab)
    reissue_certificates(lab, "etcd-1", ["peer"], ends=PAST)
    lab.run("etcd-1", "systemctl restart --no-block etcd")


def _expired_ca(lab: Lab) -> None:
    reissue_certificates(lab, "etcd-1", ["ca"], ends=PAST)
    lab.run("etcd-1", "systemctl restart --no-block etcd")


def _not_valid_yet(lab: Lab) -> None:
    reissue_certificates(lab, "etcd-1", begins=timedelta(hours=1))
    lab.run("etcd-1", "systemctl restart --no-block etcd")


def _not_valid_yet_without_ca(lab: Lab) -> None:
    remove_ca_key(lab)
    _not_valid_yet(lab)


def _port_taken(lab: Lab) -> None:
    stop(lab, ["etcd-1"])
    take_port(lab, "etcd-1", 2380)
    lab.run("etcd-1", "systemctl start etcd || true")


def _wrong_peer_url(lab: Lab) -> None:
    stop(lab, ["etcd-1"])
    for variable in ("ETCD_LISTEN_PEER_URLS", "ETCD_INITIAL_ADVERTISE_PEER_URLS"):
        write_conf(lab, "etcd-1", variable, "https://10.9.9.9:2380")
    lab.run("etcd-1", "systemctl start etcd || true")


def _no_binary(lab: Lab) -> None:
    stop(lab, ["etcd-1"])
    lab.run("etcd-1", "mv /usr/bin/etcd /root/; systemctl start etcd || true")


HOST = "etcd-1.example.com"
REPAIRED: dict[str, tuple[Callable[[Lab], None], list[str]]] = {
    "disabled": (_disabled, [f"{HOST}. The unit etcd is disabled there and will be enabled"]),
    "foreign-data": (_owned_by_root, [f"Owner: {HOST}"]),
    "not-valid-yet": (_not_valid_yet, ["/etc/etcd/peer.crt is not valid before"]),
    "closed-data": (_no_permissions, [f"Owner: {HOST}"]),
}
"""As `CAUSES`, for those that a run corrects."""
CAUSES: dict[str, tuple[Callable[[Lab], None], list[str]]] = {
    "full-disk": (
        _full_disk,
        [f"{HOST}: There is too little free space. The data directory /var/lib/etcd has 0 bytes free", "at least"],
    ),
    "expired-server-certificate": (_expired_server, [f"{HOST}: /etc/etcd/server.crt expired on"]),
    "expired-peer-certificate": (_expired_peer, [f"{HOST}: /etc/etcd/peer.crt expired on"]),
    "expired-ca": (_expired_ca, [f"{HOST}: The CA in /etc/etcd/ca.crt expired on"]),
    "not-valid-yet": (_not_valid_yet_without_ca, [f"{HOST}: /etc/etcd/peer.crt is not valid before", "or wait until"]),
    "port-taken": (_port_taken, [f"{HOST}: Another process listens on port 2380"]),
    "wrong-peer-url": (
        _wrong_peer_url,
        [f"{HOST}: /etc/etcd/etcd.conf advertises https://10.9.9.9:2380", "set `ETCD_INITIAL_ADVERTISE_PEER_URLS="],
    ),
    "no-binary": (_no_binary, [f"{HOST}: etcd is not installed, or `etcd --version` fails"]),
}
"""For each cause: how to produce it on etcd-1 while etcd-2 is stopped, and the phrases that must report it."""
