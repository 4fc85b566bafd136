"""The list of platforms. Their fixtures are imported only if a run needs them."""

from requorum.hosts.clients.flannel.platform import FlannelPlatform
from requorum.hosts.clients.kubernetes.platform import KubernetesPlatform
from requorum.hosts.clients.openshift.platform import OpenShiftPlatform
from requorum.hosts.platform import Platform
from requorum.hosts.recovery.run import Run
from requorum.inventory import Inventory
lazy from requorum.hosts.clients.ansible.platform import AnsiblePlatform


def platforms_for(inventory: Inventory, *, is_undelete: bool = False) -> tuple[Platform[Run], ...]:
    """Return the platforms for a run, in the order in which they are reported and rolled back."""
    masters = frozenset(inventory.master_names)
    if is_undelete:
        return (KubernetesPlatform(masters),)
    on_hosts = OpenShiftPlatform(masters), KubernetesPlatform(masters), FlannelPlatform()
    if not inventory.ansible_inventory:
        return on_hosts
    return *on_hosts, AnsiblePlatform()
