"""Flannel as a `Platform`."""

from typing import ClassVar

from requorum.common.shell import sh
from requorum.common.wording import Lasting
from requorum.hosts.clients.flannel import operations
from requorum.hosts.clients.flannel.facts import COMMAND, RESTART, SUBNET, Flannel, flannel_of, parse
from requorum.hosts.facts.client_host import AnyFacts
from requorum.hosts.facts.clients import ClientState
from requorum.hosts.platform import Platform
from requorum.hosts.recovery.run import Run
from requorum.remote import Output
from requorum.run.change import Change


class FlannelPlatform(Platform[Run]):
    """Flannel needs no entry in the inventory: every host is checked for it."""

    name: ClassVar[str] = Flannel.name
    is_quick: ClassVar[bool] = True

    def command(self, host: str, *, again: bool) -> str:
        """Return the same command for every host. It prints nothing if Flannel is not installed."""
        return COMMAND

    def may_have_api_server(self, output: Output) -> bool:
        return False

    def parse(self, output: str, known: ClientState | None) -> Flannel | None:
        return parse(output)

    def planned_changes(self, run: Run) -> list[tuple[str, str]]:
        hosts = () if run.mode == "abort" else run.hosts(Flannel.role)
        text = (
            f"{', '.join(hosts)}: The endpoints will be edited, and flanneld restarted, one host at a time. "
            "Docker will be restarted only if its subnet changes."
        )
        if hosts and run.marker.restore:
            text = (
                f"{', '.join(hosts)}: The endpoints will be edited. A snapshot has no v2 data, so Flannel's network and "
                "leases will be lost. You have to write the network again, and then restart flanneld."
            )
        return [("Flannel", text)] if hosts else []

    def manual_tasks(self, run: Run) -> list[str]:
        """After a restore, return how to recreate Flannel's data, which was in the v2 store."""
        hosts = run.hosts(Flannel.role) if run.marker.restore else ()
        configs = {flannel_of(run.all_reached[name]).config.prefix: run.all_reached[name] for name in hosts}
        return [Lasting(_describe_lost_network(flannel_of(facts))) for facts in configs.values()]

    def roll_back(self, facts: AnyFacts, *, restarts: bool) -> list[Change]:
        return operations.roll_back(facts, restarts=restarts)


def _describe_lost_network(flannel: Flannel) -> str:
    conf = flannel.config
    files = (("--cacert", conf.ca), ("--cert", conf.certificate), ("--key", conf.key))
    tls = "".join(sh(t" {flag:raw} {path}") for flag, path in files if path)
    url = f"{conf.urls[0].rstrip('/')}/v2/keys{conf.prefix}/config"
    write = sh(t"curl{tls:raw} -X PUT {url} --data-urlencode value@network.json")
    return (
        "Flannel's network and leases were in the v2 store, which a snapshot does not contain. flanneld cannot start "
        f"without the network. Write it again with its original backend; FLANNEL_NETWORK in {SUBNET} has the range:\n"
        f"  {write}\n"
        f"Then restart flanneld on every node, one at a time:\n  {RESTART}\n"
        f"If FLANNEL_SUBNET in {SUBNET} changes on a node, restart Docker there too."
    )
