"""Damage a page of a member's database."""

from lab import Lab, wait
from tests.rehearsal.helpers.hazards import start, stop

DB = "/var/lib/etcd/member/snap/db"


def zero_pages(text: str) -> str:
    """Return a script that wipes every page of the database that contains a text."""
    return f"""for at in $(grep -abo '{text}' {DB} | cut -d: -f1); do
  dd if=/dev/zero of={DB} bs=4096 seek=$((at / 4096)) count=1 conv=notrunc status=none
done"""


def wait_for_log(lab: Lab, host: str, text: str, log: str = "journalctl -u etcd") -> None:
    wait.until(lambda: text in lab.run(host, f"{log} | grep -a '{text}' || true").stdout, f"etcd logs {text}", 90, 0.5)


def tear_a_page(lab: Lab, host: str) -> None:
    stop(lab, [host])
    lab.run(host, zero_pages("value 7 "))
    start(lab, [host])
    wait_for_log(lab, host, "panic: ")
