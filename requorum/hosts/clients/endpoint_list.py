"""Edit and restore a client's list of endpoints. The operations of the platforms are built from these functions."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace

from requorum.common.parsing.diff import merge_edits
from requorum.hosts.changes.base import ClientChange, atomic_copy
from requorum.hosts.changes.files import RemoveFile, WriteFile
from requorum.hosts.diagnosis.endpoints import HostAddresses, host_of_url, text_as_recovery_wrote, text_listing
from requorum.hosts.facts.client_host import Facts, with_clients
from requorum.hosts.facts.clients import ClientState
from requorum.run.change import Change


@dataclass(frozen=True)
class SaveOriginal(ClientChange):
    """Save a client's configuration, with its owner and mode, until it lists every member again."""

    client: type[ClientState]
    source: str

    def describe(self) -> str:
        return f"cp -a {self.source} {self.client.original_path}"

    def test(self) -> str:
        """Succeed if there is a copy, which is never replaced."""
        return f"[ -f {self.client.original_path} ]"

    def act(self) -> str:
        return atomic_copy(self.source, self.client.original_path)

    def after(self, facts: Facts) -> Facts:
        state = self.client.of(facts)
        return with_clients(facts, replace(state, original=state.config)) if state and not state.original else facts


def text_with_endpoints(
    host: str, client: ClientState, wanted: Collection[str], urls: Mapping[str, str], known: HostAddresses
) -> str:
    """Return a client's configuration, edited to list exactly the etcd hosts `wanted`.

    The edit starts from the saved original, so that the endpoints get their original order and spelling back. Edits made
    outside Requorum since then are kept. `urls` has the endpoint to write for a host that the file has never listed.
    """
    config, original = client.config, client.original
    if original is None:
        return text_listing(host, config, wanted, urls, known)
    urls = {**urls, **{host_of_url(url, host, known): url for url in original.urls}}
    text = text_listing(host, original, wanted, urls, known)
    ours = text_as_recovery_wrote(host, config, original, urls, known)
    if config.text == ours:
        return text
    merged = merge_edits(ours, text, config.text)
    if merged is not None and _listed_hosts(host, client, merged, known) == set(wanted):
        return merged
    return text_listing(host, config, wanted, urls, known)  # the endpoint lists themselves were edited by hand


def _listed_hosts(host: str, client: ClientState, text: str, known: HostAddresses) -> set[str] | None:
    """Return the hosts that every endpoint list in a text refers to; None if the lists differ or cannot be parsed."""
    try:
        config = client.parse_config(text)
    except ValueError:
        return None
    if config is None:
        return None
    first, *others = ({host_of_url(url, host, known) for url in url_list.urls} for url_list in config.lists)
    return first if all(hosts == first for hosts in others) else None


def edit_config(host: str, client: ClientState, text: str) -> list[ClientChange]:
    return [] if text == client.config.text else [WriteFile(host, client.path, text, client.config.text)]


def record_pending_restart(host: str, client: ClientState, process: str, text: str) -> ClientChange:
    """Return the change that records a pending restart. `text` explains the file to anyone who finds it."""
    return WriteFile(host, client.restart_files[process], text, mode="0600", is_generated=True)


def remove_saved_original(host: str, client: ClientState) -> list[Change]:
    return [RemoveFile(host, client.original_path)] if client.original else []


def restore_client(host: str, client: ClientState, restarts: Mapping[str, Change], text: str) -> list[Change]:
    """Return the changes that restore a client's configuration and clear its pending restarts. Saved files stay.

    `restarts` has the change that restarts each process that may be restarted. It is used only if the process may be running
    with the edited configuration. `text` is as for `record_pending_restart`.
    """
    changes: list[Change] = [*edit_config(host, client, (client.original or client.config).text)]
    # If the file is already restored while its copy is still there, an earlier abort was interrupted during the restarts.
    is_restored = client.original is not None and not client.is_edited
    for process, path in client.restart_files.items():
        is_pending = process in client.pending_restarts
        if process in restarts and (is_restored or client.may_have_restarted(process)):
            changes += [] if is_pending else [record_pending_restart(host, client, process, text)]
            changes.append(restarts[process])
        elif is_pending:
            changes.append(RemoveFile(host, path))
    return changes
