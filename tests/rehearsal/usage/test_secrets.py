"""A failure must not reveal a secret. The rehearsals of the clients and of approved plans search the runs that succeed."""

from lab import Lab
from tests.rehearsal.helpers.planted_secrets import plant, run_and_search


def test_failed_start_does_not_repeat_the_logged_environment(lab3: Lab) -> None:
    """The failure quotes the service log, in which a start script has printed its environment."""
    secret = plant(lab3)
    lab3.break_hosts(["etcd-1", "etcd-2"], "destroyed")
    failing = '[Service]\nRestart=no\nExecStartPre=/bin/sh -c "env | grep -e COLOUR -e WEATHER; sleep 1; false"\n'
    lab3.run("etcd-0", "cat >> /etc/systemd/system/etcd.service.d/site.conf; systemctl daemon-reload", stdin=failing)
    done = run_and_search(lab3, secret, lab3.inventory_path, exit=1)
    assert "WEATHER=[redacted]" in done.output
