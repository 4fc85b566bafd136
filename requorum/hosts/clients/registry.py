"""The list of platforms. Their fixtures are imported only if a run needs them."""

from __future__ import annotations

from requorum.engine.platform import Platform
from requorum.engine.run import Run
from requorum.inventory import Inventory
from requorum.platforms.flannel.platform import FlannelPlatform
from requorum.platforms.kubernetes.platform import KubernetesPlatform
from requorum.platforms.openshift.platform import OpenShiftPlatform


def platforms_for(inventory: Inventory, *, is_undelete: bool = False) -> tuple[Platform[Run], ...]:
    """Return the platforms for a run, in the order in which they are reported and rolled back."""
    masters = frozenset(inventory.master_names)
    if is_undelete:
        return (KubernetesPlatform(masters),)
    on_hosts = OpenShiftPlatform(masters), KubernetesPlatform(masters), FlannelPlatform()
    if not inventory.ansible_inventory:
        return on_hosts
    from requorum.platforms.ansible.platform import AnsiblePlatform

    return *on_hosts, AnsiblePlatform()
