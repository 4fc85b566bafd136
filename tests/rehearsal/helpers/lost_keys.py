"""Prepare a lab for an undelete or a rescue."""

from contextlib import closing

from lab import Lab
from tests import database_damage
from tests.rehearsal.helpers.restores import KEYS, Original, fill, put
from tests.rehearsal.helpers.runbook_runs import chance


def delete_keys(lab: Lab) -> tuple[str, str]:
    """Delete the keys that `fill` wrote, and return the options that bring them back."""
    host = lab.hosts[0]
    with closing(lab.client(host)) as client:
        revision = client.revision()
    lab.etcdctl(host, "del", "--prefix", KEYS.decode())
    return f"--undelete={KEYS.decode()}", f"--from-revision={revision}"


def with_damaged_pages(lab: Lab) -> Original:
    """Fill the cluster, stop it, and zero a page of keys in every member's database. Return what the cluster had."""
    for number in range(20):
        put(lab, lab.hosts[0], b"/large/%02d" % number, b"x" * 500)
    original = fill(lab)
    lab.break_hosts(lab.hosts, "stopped")
    for host in lab.hosts:
        database = lab.data_directory(host) / "member/snap/db"
        database.write_bytes(database_damage.damage("no-branch", database.read_bytes(), chance("damaged page")))
    return original
